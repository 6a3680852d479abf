"""Announces changes of users, grants and tokens, so that every server reads them again."""

from __future__ import annotations

from grampus.ledger import meta_rows
from grampus.ledger.access.events import AccessChanged
from grampus.ledger.runs.apply.transaction import RunTransaction


def announce(
    tx: RunTransaction, at: int, who: str, kind: type[AccessChanged] = AccessChanged, **more: object
) -> int:
    """Emits the event of a change that concerns the user or group `who`. Returns its revision."""
    revision = tx.emit(kind, at=at, keep=False, who=who, **more).revision
    meta_rows.set_value(tx.db, "access_revision", revision)
    return revision


def actor_name(tx: RunTransaction) -> str:
    """Returns who has asked for the present command."""
    return "system" if tx.actor is None else tx.actor.name
