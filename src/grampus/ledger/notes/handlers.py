"""The handlers of notes."""

from __future__ import annotations

from typing import Any

from grampus.ledger.notes import apply, history, pieces, sync_apply
from grampus.ledger.notes.commands import (
    AddNotePiece,
    ChangeNotes,
    DeleteNote,
    ForgetNotes,
    FreeNoteSpace,
    MakeFolder,
    MoveNote,
    RestoreNote,
    SaveNote,
)
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.subject import Handler, Subject, around

_HANDLERS: dict[type[Any], Handler] = {
    SaveNote: apply.save_note,
    MakeFolder: apply.make_folder,
    MoveNote: apply.move_note,
    DeleteNote: apply.delete_note,
    RestoreNote: apply.restore_note,
    ForgetNotes: apply.forget_notes,
    ChangeNotes: sync_apply.change_notes,
    FreeNoteSpace: history.free_space,
    AddNotePiece: pieces.add_piece,
}


def mark_newest(handler: Handler, tx: RunTransaction, command: Any) -> object:
    """Stores which change of notes is the newest."""
    before = tx.batch.revision
    answer = handler(tx, command)
    if tx.batch.revision != before:
        tx.db.execute("UPDATE note_state SET revision = ?, at = ?", (tx.batch.revision, command.at))
    return answer


NOTES = Subject(commands=_HANDLERS, wraps=[around(mark_newest, *_HANDLERS)])
