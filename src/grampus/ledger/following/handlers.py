"""Lets trials wait for the tasks of other workflows."""

from __future__ import annotations

from grampus.ledger.following.apply import ask_for_tasks
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.trials import stored_version
from grampus.ledger.runs.commands import SubmitTrial


def ask_for_trial(tx: RunTransaction, command: SubmitTrial) -> None:
    """Makes the ledger record the successes of the tasks for which a trial waits, as for published
    workflows."""
    version = stored_version(tx, command)
    if version is not None:
        ask_for_tasks(tx, command.at, tx.graph(command.workflow, version).workflow)
