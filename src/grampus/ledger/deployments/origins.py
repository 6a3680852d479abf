"""Stores where versions come from, and rolls workflows back."""

from __future__ import annotations

from typing import Any

from grampus.domain.definition.origin import Checkout
from grampus.ledger.commands import Refusal
from grampus.ledger.dates.pruning import reveal
from grampus.ledger.deployments.commands import RecordOrigin, RollBackWorkflow
from grampus.ledger.deployments.members import apply_member
from grampus.ledger.runs.apply.rows.callee_rows import restore_callees
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.succeeded_ticks.forgetting import is_hidden

_COPIED = "source, file, commit_id, branch, author, message, committed_at, dirty"
_INSERT = f"INSERT OR IGNORE INTO version_origin (workflow, version, {_COPIED}, restored)"


def store_origin(
    tx: RunTransaction, name: str, version: int, source: str, file: str, checkout: Checkout
) -> None:
    """Does nothing if the version does not exist, or has an origin."""
    tx.db.execute(
        f"{_INSERT} SELECT name, version, ?, ?, ?, ?, ?, ?, ?, ?, NULL FROM workflow_version"
        " WHERE name = ? AND version = ?",
        (
            source, file, checkout.commit, checkout.branch, checkout.author, checkout.message,
            checkout.committed_at, int(checkout.dirty), name, version,
        ),
    )  # fmt: skip


def record_origin(tx: RunTransaction, command: RecordOrigin) -> str:
    store_origin(tx, command.workflow, command.version, "", command.file, command.checkout)
    return "recorded"


def copy_origin(tx: RunTransaction, name: str, version: int, restored: int) -> None:
    store = f"{_INSERT} SELECT ?1, ?2, {_COPIED}, ?3 FROM version_origin"
    tx.db.execute(f"{store} WHERE workflow = ?1 AND version = ?3", (name, version, restored))
    unknown = f"{_INSERT} VALUES (?, ?, '', '', '', '', '', '', NULL, 0, ?)"
    tx.db.execute(unknown, (name, version, restored))


def roll_back_workflow(tx: RunTransaction, command: RollBackWorkflow) -> object:
    name, restored = command.workflow, command.restored
    with tx.savepoint() as undo:
        if was_pruned := is_hidden(tx, name):
            reveal(tx, name)
        answer: Any = apply_member(tx, command.member)
        if was_pruned and isinstance(answer, Refusal):
            undo()
    if not isinstance(answer, Refusal) and answer[1]:
        copy_origin(tx, name, answer[0], restored)
    if not isinstance(answer, Refusal):
        restore_callees(tx, name, answer[0], restored)
        # A pruned workflow rejoins its source, or no deployment would ever remove it again.
        tx.db.execute(
            "INSERT OR IGNORE INTO source_member (workflow, source, file, paused)"
            " SELECT workflow, source, file, 0 FROM version_origin"
            " WHERE workflow = ? AND version = ? AND source != ''",
            (name, restored),
        )
    return answer
