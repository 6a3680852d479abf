"""The observer of notes."""

from __future__ import annotations

from grampus.ledger.notes.events import NoteChanged
from grampus.ledger.runs.apply.transaction import RunTransaction


def mark_newest_note(tx: RunTransaction, events: list[object]) -> None:
    """Stores which change of notes is the newest. Their commands have no other events."""
    if type(last := events[-1]) is NoteChanged:
        tx.db.execute("UPDATE note_state SET revision = ?, at = ?", (last.revision, last.at))
