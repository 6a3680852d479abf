"""Starts the runs that score versions, and records their outcome.

Rule: nobody has chosen to run this code, so it gets no more rights than any author of the model.
"""

from __future__ import annotations

from grampus.domain.access.caller import NODE_USER
from grampus.domain.definition.workflow_pattern import best_pattern
from grampus.ledger.access import author_rows
from grampus.ledger.access.rows import has_users
from grampus.ledger.holdouts.commands import RecordScore, SubmitHoldoutRun
from grampus.ledger.models.apply import add_score
from grampus.ledger.runs.apply.rows import workflow_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import SubmitTrial
from grampus.ledger.team_rows import author_patterns


def submit_run(tx: RunTransaction, command: SubmitHoldoutRun) -> object:
    answer = tx.handle(SubmitTrial, command)
    if answer != "created":
        return answer
    # Otherwise, it would take the place of the training as the `last` run.
    workflow_rows.set_has_endpoint(tx.db, command.workflow, True)
    if has_users(tx.db):
        team = best_pattern(author_patterns(tx.db), command.model) or command.model
        author_rows.add_scope_of_run(tx.db, team, NODE_USER, command.run)
    return answer


def record_score(tx: RunTransaction, command: RecordScore) -> str:
    add_score(tx, command.at, command.model, command.version, dict(command.metrics), command.note)
    return "done"
