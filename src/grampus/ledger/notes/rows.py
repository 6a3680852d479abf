"""Reads and writes the rows of notes and folders, for the handlers of commands."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.note_path import folder_of, is_notebook
from grampus.ledger.notes.events import NoteChanged
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal

#: Maximum number of notes and folders.
MAX_NOTES = 50_000
#: Maximum number of notes and folders that one command moves, deletes or forgets, because all later
#: entries of the log wait for it.
MAX_NOTES_PER_COMMAND = 1_000
#: The same for a folder that is moved or deleted. Programs fill folders with thousands of files.
MAX_NOTES_IN_FOLDER = 10_000
FOLDER = "folder"


class NoteRow(NamedTuple):
    id: int
    kind: str
    version: int
    revision: int
    hash: str
    tag: str


def find(tx: RunTransaction, path: str) -> NoteRow | None:
    return _read(tx, "path = ? AND deleted IS NULL", path)


def find_deleted(tx: RunTransaction, path: str) -> NoteRow | None:
    """Returns the note at this path that was deleted most recently."""
    where = "path = ? AND deleted IS NOT NULL AND kind != 'folder' ORDER BY deleted DESC, id DESC"
    return _read(tx, where, path)


def _read(tx: RunTransaction, where: str, path: str) -> NoteRow | None:
    row = tx.db.one(
        f"SELECT id, kind, version, revision, hash, tag FROM note WHERE {where} LIMIT 1", (path,)
    )
    return None if row is None else NoteRow(*row)


def inside(tx: RunTransaction, folder: str) -> list[tuple[int, str]]:
    """Returns id and path of all notes and folders in a folder, up to the limit of a command."""
    found: list[tuple[int, str]] = tx.db.query(
        # "0" is the character that follows "/".
        "SELECT id, path FROM note WHERE path > ? AND path < ? AND deleted IS NULL"
        " ORDER BY path LIMIT ?",
        (f"{folder}/", f"{folder}0", MAX_NOTES_IN_FOLDER),
    )
    return found


def check_place(tx: RunTransaction, path: str) -> Refusal | None:
    """Returns why nothing can be created at this path, or None."""
    missing = count_missing(tx, path)
    if isinstance(missing, Refusal):
        return missing
    if count(tx) + missing > MAX_NOTES:
        text = f"there are {MAX_NOTES} notes and folders, which is the limit: delete some"
        return Refusal("too-many", text)
    return None


def count_missing(tx: RunTransaction, path: str) -> int | Refusal:
    """Returns how many rows a new note at this path adds, with the folders above it."""
    missing, above = 1, folder_of(path)
    while above:
        found = find(tx, above)
        if found is not None:
            if found.kind != FOLDER:
                return Refusal("conflict", f"{above} is no folder, so nothing can be in it")
            break
        missing, above = missing + 1, folder_of(above)
    return missing


def count(tx: RunTransaction) -> int:
    """Returns the number of notes and folders."""
    found: int = tx.db.value("SELECT count(*) FROM note WHERE deleted IS NULL")
    return found


def make_folders(tx: RunTransaction, at: int, path: str, by: str) -> None:
    """Creates the folder `path` and those above it that do not exist."""
    missing = []
    while path and find(tx, path) is None:
        missing.append(path)
        path = folder_of(path)
    for each in reversed(missing):
        event = tx.emit(NoteChanged, at=at, path=each, change="created", by=by)
        _insert(tx, at, each, FOLDER, event.revision, by)


def create(tx: RunTransaction, at: int, path: str, by: str) -> NoteRow:
    """Creates a note without a version. If a note was deleted at this path, the new one continues
    its versions."""
    before = find_deleted(tx, path)
    if before is None:
        _insert(tx, at, path, kind_of(path), 0, by)
    else:
        tx.db.execute("UPDATE note SET deleted = NULL WHERE id = ?", (before.id,))
        tx.db.execute("UPDATE note SET is_earlier = 0 WHERE id = ?", (before.id,))
    note = find(tx, path)
    assert note is not None
    return note


def _insert(tx: RunTransaction, at: int, path: str, kind: str, revision: int, by: str) -> None:
    tx.db.execute(
        "INSERT INTO note (path, folder, kind, version, revision, hash, size, created, saved,"
        " author, tag, deleted) VALUES (?, ?, ?, 0, ?, '', 0, ?, ?, ?, '', NULL)",
        (path, folder_of(path), kind, revision, at, at, by),
    )


def kind_of(path: str) -> str:
    return "notebook" if is_notebook(path) else "file"
