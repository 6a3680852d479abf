"""The body that says what a user can do about a wait or a problem."""

from __future__ import annotations

from pydantic import Field

from grampus.api.schemas.base import Answer
from grampus.domain.user_action import Kind, UserAction


class UserActionAnswer(Answer):
    kind: Kind = Field(description="Later releases may add kinds.")
    subject: str = Field(description="The run, worker or schedule that it applies to.")
    task: str = Field(description="The run's task, or empty.")


def action_answer(action: UserAction | None) -> UserActionAnswer | None:
    return None if action is None else UserActionAnswer.of(action)
