"""Turns isolation on and off."""

from __future__ import annotations

from grampus.domain.access.caller import NODE_USER
from grampus.ledger.access.rows import has_users
from grampus.ledger.commands import Refusal
from grampus.ledger.isolation.commands import SetIsolation
from grampus.ledger.isolation.events import IsolationChanged
from grampus.ledger.isolation.queries import find_trusted, team_of_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.team_rows import isolated_after

_TURN_ON = """
INSERT INTO meta (key, value) SELECT 'isolated_after', coalesce(max(seq), 0) FROM run
"""
_UNFINISHED = """
SELECT id FROM run WHERE workflow = ? AND state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')
ORDER BY id
"""
_JOIN_TEAM = """
INSERT INTO version_scope (workflow, version, pattern, user)
SELECT name, version, ?2, ?3 FROM workflow_version WHERE name = ?1 ORDER BY version
ON CONFLICT (workflow, version) DO UPDATE SET pattern = ?2, is_trusted = 0 WHERE is_trusted
"""


def set_isolation(tx: RunTransaction, command: SetIsolation) -> str | Refusal:
    if command.mode == "off":
        tx.db.execute("DELETE FROM meta WHERE key = 'isolated_after'")
    elif not has_users(tx.db):
        return Refusal("conflict", "there are no teams until you add a user: grampus user add")
    else:
        turn_on(tx)
        for name, team in find_trusted(tx.db).items():
            if team:
                _join_team(tx, name, team)
    tx.db.execute(
        "INSERT OR REPLACE INTO meta (key, value) VALUES ('requires_isolation', ?)",
        (command.mode == "required",),
    )
    tx.emit(IsolationChanged, at=command.at, keep=False)
    return command.mode


def turn_on(tx: RunTransaction) -> None:
    """Runs keep their folders until they end. Their retries are isolated."""
    if isolated_after(tx.db) is None:
        tx.db.execute(_TURN_ON)
        tx.db.execute("UPDATE run SET open_rounds = round WHERE round > 1")


def _join_team(tx: RunTransaction, workflow: str, team: str) -> None:
    """Here too, unfinished runs keep their folders, and count as not isolated until they end."""
    for (run,) in tx.db.query(_UNFINISHED, (workflow,)):
        if not team_of_run(tx.db, run):
            tx.db.execute("UPDATE run SET open_rounds = round WHERE id = ?", (run,))
    tx.db.execute(_JOIN_TEAM, (workflow, team, NODE_USER))
