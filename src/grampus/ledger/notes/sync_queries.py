"""Queries for working copies, for `RunReaders.query`: what has changed, and how much room is left.

A cursor names the newest change of any note by its revision and its time, and the history of the
cluster. So a request that finds nothing new reads one row. And a ledger that was put back to an
earlier state is noticed even after it has reached that revision again.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import msgspec

from grampus.domain.note_path import is_within
from grampus.domain.note_sync import Entry, FolderChanges, Move
from grampus.ledger.notes.events import NoteChanged
from grampus.ledger.notes.history import OF_PEOPLE, PERSON
from grampus.ledger.notes.queries import newest_revision
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: With more changes than this, the whole folder is listed. It also limits the moves of an answer.
MAX_CHANGES = 5_000
_CHANGES = msgspec.json.Decoder(NoteChanged)
_EVENTS = "FROM event WHERE run = '' AND kind = 'note.changed'"
_ENTRIES = (
    "SELECT path, revision, hash, size, executable, author, version, origin, saved FROM note"
    " WHERE deleted IS NULL"
)


def folder_changes(
    queries: RunQueries, folder: str, cursor: str, history: str, is_whole: bool = False
) -> FolderChanges:
    """Returns what has changed below a folder since the answer with this cursor.
    `history` names the history of the cluster. `is_whole` lists everything."""
    db = queries.database
    with db.transaction():
        ((newest, at),) = db.query("SELECT revision, at FROM note_state")
        answer = FolderChanges(f"{history}.{newest}.{at}", newest_revision(queries))
        if cursor == answer.cursor and not is_whole:
            return answer
        after, is_restored = _position(db, cursor, history, newest)
        moves: tuple[Move, ...] = ()
        if after is not None:
            moves = _moves(db, folder, after)
            paths = None if moves or is_whole else _changed_paths(db, folder, after)
            if paths is not None:
                found = {path: db.one(f"{_ENTRIES} AND path = ?", (path,)) for path in paths}
                entries = _entries(row for row in found.values() if row is not None)
                gone = tuple(path for path, row in found.items() if row is None)
                return msgspec.structs.replace(answer, entries=entries, gone=gone)
        return msgspec.structs.replace(
            answer, whole=True, restored=is_restored, moves=moves, entries=_list_all(db, folder)
        )


def _position(db: Database, cursor: str, history: str, newest: int) -> tuple[int | None, bool]:
    """Returns the revision of a cursor if all later changes are stored, else None; and whether the
    cursor is of other notes than these."""
    if not cursor:
        return None, False
    named, *numbers = cursor.rsplit(".", 2)
    is_readable = len(numbers) == 2 and all(n.isdecimal() and len(n) < 19 for n in numbers)
    if named != history or not is_readable or int(numbers[0]) > newest:
        return None, True
    revision, at = map(int, numbers)
    found = db.one(
        f"SELECT revision, at {_EVENTS} AND revision <= ? ORDER BY revision DESC LIMIT 1",
        (revision,),
    )
    if found is None:  # Old events are deleted.
        return None, False
    return (revision, False) if tuple(found) == (revision, at) else (None, True)


def _moves(db: Database, folder: str, after: int) -> tuple[Move, ...]:
    """Returns the moves that concern a folder, with the further moves of what has left it."""
    found = db.query(
        f"SELECT data {_EVENTS} AND revision > ?"
        " AND json_extract(CAST(data AS TEXT), '$.change') = 'moved' ORDER BY revision LIMIT ?",
        (after, MAX_CHANGES),
    )
    moves, followed = list[Move](), {folder}
    for (data,) in found:
        change = _CHANGES.decode(data)
        if any(_overlap(change.was, each) or _overlap(change.path, each) for each in followed):
            moves.append(Move(change.was, change.path))
            if not is_within(change.path, folder):
                followed.add(change.path)
    return tuple(moves)


def _changed_paths(db: Database, folder: str, after: int) -> list[str] | None:
    """Returns the changed paths in order, or None if the whole folder has to be listed."""
    found = db.query(
        f"SELECT data {_EVENTS} AND revision > ? ORDER BY revision LIMIT ?", (after, MAX_CHANGES)
    )
    if len(found) == MAX_CHANGES:
        return None
    paths = set[str]()
    for (data,) in found:
        change = _CHANGES.decode(data)
        # The event of a deleted folder does not name what was in it.
        if change.change == "deleted" and not change.version and _overlap(change.path, folder):
            return None
        if is_within(change.path, folder):
            paths.add(change.path)
    return sorted(paths)


def _overlap(one: str, other: str) -> bool:
    return is_within(one, other) or is_within(other, one)


def _list_all(db: Database, folder: str) -> tuple[Entry, ...]:
    if not folder:
        return _entries(db.query(f"{_ENTRIES} ORDER BY path"))
    itself = db.query(f"{_ENTRIES} AND path = ?", (folder,))
    # "0" is the character that follows "/".
    below = db.query(
        f"{_ENTRIES} AND path > ? AND path < ? ORDER BY path", (f"{folder}/", f"{folder}0")
    )
    return _entries([*itself, *below])


def _entries(
    found: Iterable[tuple[str, int, str, int, int, str, int, int, int]],
) -> tuple[Entry, ...]:
    return tuple(
        Entry(path, revision, hash, size, bool(executable), author, version, origin != PERSON, at)
        for path, revision, hash, size, executable, author, version, origin, at in found
    )


def sizes_of_versions(queries: RunQueries, hashes: Sequence[str]) -> dict[str, int]:
    """Returns the sizes of those of these blobs that are versions of notes."""
    marks = ", ".join("?" * len(hashes))
    sql = f"SELECT hash, max(size) FROM note_version WHERE hash IN ({marks}) GROUP BY hash"
    return dict(queries.database.query(sql, tuple(hashes)))


def notes_size(queries: RunQueries) -> int:
    """Returns the bytes of all notes with their versions."""
    size: int = queries.database.value("SELECT size FROM note_state")
    return size


def removable_size(queries: RunQueries, of_people: bool) -> int:
    """Returns at least the number of bytes that `FreeNoteSpace` can free."""
    only = "" if of_people else f"AND NOT {OF_PEOPLE}"
    size: int = queries.database.value(
        "SELECT coalesce(sum(size), 0) FROM note_version"
        f" WHERE note IN (SELECT id FROM note WHERE deleted IS NOT NULL {only})"
    )
    return size
