"""Reads and writes when the pause of a schedule or a workflow ends."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, NamedTuple

from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import PauseEndSet

#: What is paused. It is also the name of its table.
Kind = Literal["schedule", "workflow"]
_READ = {
    "schedule": "paused_until, with_project, paused_by FROM schedule WHERE workflow = ?",
    "workflow": "paused_until, 0, '' FROM workflow WHERE name = ?",
}
_WRITE = {
    "schedule": "schedule SET paused_until = ?2, with_project = ?3"
    " WHERE workflow = ?1 AND (paused_until, with_project) IS NOT (?2, ?3)",
    "workflow": "workflow SET paused_until = ?2"
    " WHERE name = ?1 AND (paused_until, 0) IS NOT (?2, ?3)",
}


class Pause(NamedTuple):
    #: None if it doesn't end by itself.
    until: int | None = None
    #: True if resuming the schedule's project ends it.
    with_project: bool = False
    by: str = ""


def read_pause(tx: RunTransaction, kind: Kind, name: str) -> Pause | None:
    """Returns None unless it is paused."""
    row = tx.db.one(f"SELECT {_READ[kind]} AND paused", (name,))
    return None if row is None else Pause(row[0], bool(row[1]), row[2])


def longest_pause(tx: RunTransaction, schedules: Sequence[str]) -> Pause:
    """Returns the pause for a schedule that replaces these. It ends when all of theirs would."""
    pauses = [read_pause(tx, "schedule", name) or Pause() for name in schedules] or [Pause()]
    ends = [pause.until for pause in pauses if pause.until is not None]
    until = max(ends) if len(ends) == len(pauses) else None
    return Pause(until, all(pause.with_project for pause in pauses))


def set_end(tx: RunTransaction, at: int, kind: Kind, name: str, pause: Pause) -> None:
    if tx.db.query(f"UPDATE {_WRITE[kind]} RETURNING 1", (name, pause.until, pause.with_project)):
        tx.emit(PauseEndSet, at=at, keep=False)
