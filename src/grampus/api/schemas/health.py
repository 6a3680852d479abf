"""Bodies with health conditions."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, Time
from grampus.api.schemas.user_actions import UserActionAnswer


class ConditionAnswer(Answer):
    kind: str = Field(description="Later releases may add kinds.", examples=["server_down"])
    subject: str = Field(
        description="The server, worker, group or schedule; empty for the whole cluster."
    )
    severity: Literal["error", "warning"]
    since: Time
    cause: str
    remedy: str
    action: UserActionAnswer | None = Field(None, description="What you can do about it.")


class ConditionList(Answer):
    conditions: list[ConditionAnswer] = Field(description="Errors first, then warnings.")
