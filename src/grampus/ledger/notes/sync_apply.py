"""Applies the changes that programs have made in a working copy."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.note_path import folder_of
from grampus.domain.note_sync import Outcome
from grampus.ledger.notes import history, rows
from grampus.ledger.notes.commands import MISSING, ChangeNotes, NoteEdit
from grampus.ledger.notes.events import NoteChanged
from grampus.ledger.notes.rows import FOLDER, NoteRow
from grampus.ledger.runs.apply.rows.blob_rows import release
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal

#: Programs leave a tenth of the notes to people.
MAX_NOTES_OF_PROGRAMS = rows.MAX_NOTES * 9 // 10


class _Result(NamedTuple):
    outcome: Outcome
    revision: int = 0
    version: int = 0
    reason: str = ""


def change_notes(tx: RunTransaction, command: ChangeNotes) -> list[tuple[str, int, int, str]]:
    """Applies the edits in order."""
    editor = _Editor(tx, command)
    results = [editor.apply(edit) for edit in command.edits]
    if any(edit.action == "delete" for edit in command.edits):
        history.limit_deleted(tx, command.at)
    history.trim_released(tx, command.at)
    return [(*result,) for result in results]


class _Editor:
    """Applies the edits of one command."""

    def __init__(self, tx: RunTransaction, command: ChangeNotes) -> None:
        self._tx = tx
        self._command = command
        #: Number of notes and folders. They are counted at most once, because that reads them all.
        self._count: int | None = None

    def apply(self, edit: NoteEdit) -> _Result:
        note = rows.find(self._tx, edit.path)
        if edit.action == "delete":
            return self._delete(edit, note)
        if edit.action == "folder":
            return self._make_folder(edit, note)
        result = self._save(edit, note)
        if result.outcome != "done" and not history.is_stored(self._tx, edit.hash):
            release(self._tx, self._command.at, edit.hash)
        return result

    def _save(self, edit: NoteEdit, note: NoteRow | None) -> _Result:
        tx, command = self._tx, self._command
        if note is not None and note.kind == FOLDER:
            return _Result("blocked", reason=f"{edit.path} is a folder")
        if note is not None and note.hash == edit.hash:
            if edit.seen == note.revision and self._set_executable(note, edit):
                self._emit(edit.path, "saved", note)
            return _Result("done", note.revision, note.version)
        if not self._has_seen(edit, note):
            return _conflict(edit, note)
        grows = edit.size > 0 and not history.is_stored(tx, edit.hash)
        if grows and history.total_size(tx) + edit.size > command.limit:
            return _Result("full")
        if note is None:
            if refused := self._take_place(edit.path):
                return refused
            rows.make_folders(tx, command.at, folder_of(edit.path), command.by)
            note = rows.create(tx, command.at, edit.path, command.by)
        self._set_executable(note, edit)
        origin = history.RUN if command.by_run else history.COPY
        content = history.Content(edit.hash, edit.size, command.by, origin=origin)
        version, revision = history.add_version(tx, command.at, edit.path, note, content)
        return _Result("done", revision, version)

    def _delete(self, edit: NoteEdit, note: NoteRow | None) -> _Result:
        if note is None:
            return _Result("done")
        if note.kind != FOLDER and not self._has_seen(edit, note):
            return _conflict(edit, note)
        if note.kind == FOLDER and self._tx.db.one(
            "SELECT 1 FROM note WHERE folder = ? AND deleted IS NULL LIMIT 1", (edit.path,)
        ):
            return _Result("blocked", reason=f"the folder {edit.path} is not empty")
        self._tx.db.execute("UPDATE note SET deleted = ? WHERE id = ?", (self._command.at, note.id))
        self._emit(edit.path, "deleted", note)
        if self._count is not None:
            self._count -= 1
        return _Result("done")

    def _make_folder(self, edit: NoteEdit, note: NoteRow | None) -> _Result:
        if note is None:
            if refused := self._take_place(edit.path):
                return refused
            rows.make_folders(self._tx, self._command.at, edit.path, self._command.by)
            return _Result("done", self._tx.batch.revision)
        if note.kind != FOLDER:
            return _Result("blocked", reason=f"{edit.path} is a file")
        return _Result("done", note.revision)

    def _has_seen(self, edit: NoteEdit, note: NoteRow | None) -> bool:
        """Returns True if the edit may replace the newest save of the note."""
        if edit.seen == (MISSING if note is None else note.revision):
            return True
        if note is None or not self._command.by_run:
            return False
        origin: int = self._tx.db.value("SELECT origin FROM note WHERE id = ?", (note.id,))
        return origin == history.RUN

    def _take_place(self, path: str) -> _Result | None:
        """Counts a new note with the folders above it, or returns why it cannot be created."""
        missing = rows.count_missing(self._tx, path)
        if isinstance(missing, Refusal):
            return _Result("blocked", reason=missing.reason)
        if self._count is None:
            self._count = rows.count(self._tx)
        if self._count + missing > MAX_NOTES_OF_PROGRAMS:
            text = f"programs cannot create more than {MAX_NOTES_OF_PROGRAMS} notes: delete some"
            return _Result("full", reason=text)
        self._count += missing
        return None

    def _set_executable(self, note: NoteRow, edit: NoteEdit) -> bool:
        """Returns True if the bit has changed."""
        db, bit = self._tx.db, int(edit.executable)
        if db.value("SELECT executable FROM note WHERE id = ?", (note.id,)) == bit:
            return False
        db.execute("UPDATE note SET executable = ? WHERE id = ?", (bit, note.id))
        return True

    def _emit(self, path: str, change: str, note: NoteRow) -> None:
        at, by = self._command.at, self._command.by
        self._tx.emit(NoteChanged, at=at, path=path, change=change, version=note.version, by=by)


def _conflict(edit: NoteEdit, note: NoteRow | None) -> _Result:
    if note is None:
        return _Result("conflict", reason=f"{edit.path} was deleted or moved meanwhile")
    return _Result("conflict", note.revision, note.version, f"{edit.path} was changed meanwhile")
