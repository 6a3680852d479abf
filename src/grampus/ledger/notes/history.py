"""Adds and removes the versions of notes, and counts their bytes.

Rule: what programs save never removes what people have saved. Their versions are counted apart, and
their deleted notes are removed first.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.ledger.notes import rows
from grampus.ledger.notes.commands import FreeNoteSpace
from grampus.ledger.notes.events import NoteChanged
from grampus.ledger.notes.rows import NoteRow
from grampus.ledger.notes.versions_kept import obsolete_program_versions, obsolete_versions
from grampus.ledger.runs.apply.rows.blob_rows import delete_released, release
from grampus.ledger.runs.apply.transaction import RunTransaction

#: Maximum number of deleted notes and folders that can still be restored.
MAX_DELETED = 10_000
#: Values of the column `origin`.
PERSON, COPY, RUN = 0, 1, 2
#: How long a released blob is listed, in ms. A server that misses it removes it like any other.
KEEP_RELEASED_MS = 3_600_000
#: SQL condition: a person has saved a version of the row `note`.
OF_PEOPLE = "EXISTS (SELECT 1 FROM note_version p WHERE p.note = note.id AND p.origin = 0)"


class Content(NamedTuple):
    """A new version."""

    hash: str
    size: int
    by: str
    tag: str = ""
    origin: int = PERSON


def add_version(
    tx: RunTransaction, at: int, path: str, note: NoteRow, content: Content, change: str = "saved"
) -> tuple[int, int]:
    """Adds a version, and removes old ones; see `versions_kept`. Returns its number and its
    revision."""
    hash, size, by, tag, origin = content
    version = note.version + 1
    event = tx.emit(NoteChanged, at=at, path=path, change=change, version=version, by=by)
    if not is_stored(tx, hash):
        tx.db.execute("UPDATE note_state SET size = size + ?", (size,))
    tx.db.execute(
        "UPDATE note SET version = ?, revision = ?, hash = ?, size = ?, saved = ?, author = ?,"
        " tag = ? WHERE id = ?",
        (version, event.revision, hash, size, at, by, tag, note.id),
    )
    tx.db.execute(
        "INSERT INTO note_version (note, version, hash, size, saved, author)"
        " VALUES (?, ?, ?, ?, ?, ?)",
        (note.id, version, hash, size, at, by),
    )
    tx.db.execute("UPDATE note SET origin = ? WHERE id = ?", (origin, note.id))
    tx.db.execute(
        "UPDATE note_version SET origin = ? WHERE note = ? AND version = ?",
        (origin, note.id, version),
    )
    for old in _obsolete(tx, note.id):
        _remove_versions(tx, at, "note = ? AND version = ?", (note.id, old))
    return version, event.revision


def _obsolete(tx: RunTransaction, note: int) -> list[int]:
    """Returns the numbers of the versions of a note that are not kept."""
    found = tx.db.query(
        "SELECT version, saved, author, origin FROM note_version WHERE note = ?"
        " ORDER BY version DESC",
        (note,),
    )
    people = [(version, saved) for version, saved, _, origin in found if origin == PERSON]
    # Each run has a name of its own, so all runs count as one author.
    programs = [
        (version, "" if origin == RUN else author)
        for version, _, author, origin in found
        if origin != PERSON
    ]
    return obsolete_versions(people) + obsolete_program_versions(programs)


def is_stored(tx: RunTransaction, hash: str) -> bool:
    """Returns True if a version of any note has these bytes."""
    return tx.db.one("SELECT 1 FROM note_version WHERE hash = ? LIMIT 1", (hash,)) is not None


def total_size(tx: RunTransaction) -> int:
    """Returns the bytes of all notes with their versions."""
    size: int = tx.db.value("SELECT size FROM note_state")
    return size


def trim_released(tx: RunTransaction, at: int) -> None:
    delete_released(tx.db, at - KEEP_RELEASED_MS, rows.MAX_NOTES_PER_COMMAND)


def limit_deleted(tx: RunTransaction, at: int) -> None:
    """Removes deleted notes beyond MAX_DELETED."""
    deleted: int = tx.db.value("SELECT count(*) FROM note WHERE deleted IS NOT NULL")
    if deleted <= MAX_DELETED:
        return
    for (id,) in tx.db.query(
        f"SELECT id FROM note WHERE deleted IS NOT NULL ORDER BY {OF_PEOPLE}, deleted, id LIMIT ?",
        (deleted - MAX_DELETED,),
    ):
        _forget(tx, at, id)


def forget_deleted_before(tx: RunTransaction, at: int, before: int) -> int:
    """Removes a limited number of notes that were deleted before that time, the oldest first.
    Returns their number."""
    old = tx.db.query(
        "SELECT id FROM note WHERE deleted < ? ORDER BY deleted, id LIMIT ?",
        (before, rows.MAX_NOTES_PER_COMMAND),
    )
    for (id,) in old:
        _forget(tx, at, id)
    return len(old)


def free_space(tx: RunTransaction, command: FreeNoteSpace) -> bool:
    """Removes deleted notes to make room."""
    only = "" if command.of_people else f"AND NOT {OF_PEOPLE}"
    candidates = tx.db.query(
        f"SELECT id FROM note WHERE deleted IS NOT NULL AND kind != 'folder' {only}"
        f" ORDER BY {OF_PEOPLE}, deleted, id",
    )
    with tx.savepoint() as undo:
        for (id,) in candidates:
            if total_size(tx) <= command.size:
                break
            _forget(tx, command.at, id, release_all=True)
        is_reached = total_size(tx) <= command.size
        if not is_reached:
            undo()
    return is_reached


def _forget(tx: RunTransaction, at: int, note: int, release_all: bool = False) -> None:
    """Removes a deleted note with its versions."""
    _remove_versions(tx, at, "note = ?", (note,), release_all)
    tx.db.execute("DELETE FROM note WHERE id = ?", (note,))


def _remove_versions(
    tx: RunTransaction, at: int, where: str, values: tuple[int, ...], release_all: bool = False
) -> None:
    """Removes versions, and releases the blobs of programs, or with `release_all` all blobs."""
    blobs = tx.db.query(
        f"SELECT hash, max(size), min(origin) FROM note_version WHERE {where}"
        " GROUP BY hash ORDER BY hash",
        values,
    )
    tx.db.execute(f"DELETE FROM note_version WHERE {where}", values)
    for hash, size, origin in blobs:
        if not is_stored(tx, hash):
            tx.db.execute("UPDATE note_state SET size = size - ?", (size,))
            if release_all or origin != PERSON:
                release(tx, at, hash)
