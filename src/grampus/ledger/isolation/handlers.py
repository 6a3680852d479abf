"""Turns isolation on and off."""

from __future__ import annotations

from grampus.domain.access.caller import NODE_USER
from grampus.ledger import meta_rows
from grampus.ledger.access import author_rows
from grampus.ledger.access.rows import has_users
from grampus.ledger.commands import Refusal
from grampus.ledger.isolation.commands import SetIsolation
from grampus.ledger.isolation.events import IsolationChanged
from grampus.ledger.isolation.queries import find_trusted, team_of_run
from grampus.ledger.runs.apply.rows import run_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.team_rows import isolated_after

_UNFINISHED = """
SELECT id FROM run WHERE workflow = ? AND state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')
ORDER BY id
"""


def set_isolation(tx: RunTransaction, command: SetIsolation) -> str | Refusal:
    if command.mode == "off":
        meta_rows.delete(tx.db, "isolated_after")
    elif not has_users(tx.db):
        return Refusal("conflict", "there are no teams until you add a user: grampus user add")
    else:
        turn_on(tx)
        for name, team in find_trusted(tx.db).items():
            if team:
                _join_team(tx, name, team)
    meta_rows.set_value(tx.db, "requires_isolation", command.mode == "required")
    tx.emit(IsolationChanged, at=command.at, keep=False)
    return command.mode


def turn_on(tx: RunTransaction) -> None:
    """Runs keep their folders until they end. Their retries are isolated."""
    if isolated_after(tx.db) is None:
        meta_rows.set_value(
            tx.db, "isolated_after", tx.db.value("SELECT coalesce(max(seq), 0) FROM run")
        )
        run_rows.open_all_retried(tx.db)


def _join_team(tx: RunTransaction, workflow: str, team: str) -> None:
    """Here too, unfinished runs keep their folders, and count as not isolated until they end."""
    for (run,) in tx.db.query(_UNFINISHED, (workflow,)):
        if not team_of_run(tx.db, run):
            run_rows.open_rounds(tx.db, run)
    author_rows.move_to_team(tx.db, workflow, team, NODE_USER)
