"""The handlers of schedules that start after other workflows."""

from __future__ import annotations

from typing import Any

from grampus.ledger.commands import Refusal
from grampus.ledger.following.apply import ask_for_tasks, fire_follower, follow_workflows
from grampus.ledger.following.commands import FireFollower
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.trials import stored_version
from grampus.ledger.runs.commands import ApplyWorkflow, ApplyWorkflow2, DeleteWorkflow, SubmitTrial
from grampus.ledger.subject import Subject, after


def ask_for_trial(tx: RunTransaction, command: SubmitTrial, answer: object) -> None:
    """Makes the ledger record the successes of the tasks for which a trial waits, as for published
    workflows."""
    version = stored_version(tx, command)
    if not isinstance(answer, Refusal) and version is not None:
        ask_for_tasks(tx, command.at, tx.graph(command.workflow, version).workflow)


def update_followed(tx: RunTransaction, command: Any, answer: object) -> None:
    """Updates which workflows the schedules of the changed workflow follow."""
    if not isinstance(answer, Refusal):
        follow_workflows(tx, command.at, command.name)


FOLLOWING = Subject(
    commands={FireFollower: fire_follower},
    wraps=[
        after(update_followed, ApplyWorkflow, ApplyWorkflow2, DeleteWorkflow),
        after(ask_for_trial, SubmitTrial),
    ],
)
