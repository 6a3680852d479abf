"""Queries about notes, for `RunReaders.query`."""

from __future__ import annotations

import msgspec
from msgspec import Struct

from grampus.domain.run import Value
from grampus.errors import Compacted
from grampus.ledger.notes.events import NoteChanged
from grampus.ledger.runs.queries.queries import RunQueries

_CHANGES = msgspec.json.Decoder(NoteChanged)
_COLUMNS = (
    "path, kind, version, revision, hash, size, created, saved, author, origin != 0, executable"
)


class NoteView(Struct, frozen=True):
    """A note or a folder. Times are wall ms."""

    path: str
    #: `notebook`, `file` or `folder`.
    kind: str
    #: Number of the newest version; 0 for a folder.
    version: int
    #: Revision of the newest save.
    revision: int
    #: Hash of the blob with its bytes; "" for a folder.
    hash: str
    size: int
    created: int
    saved: int
    #: Author of the newest version.
    author: str
    #: 1 if a program has saved the newest version, else 0.
    by_program: int = 0
    #: 1 or 0.
    executable: int = 0


class NoteVersionView(Struct, frozen=True):
    version: int
    hash: str
    size: int
    saved: int
    author: str
    #: 1 if a program has saved it, else 0.
    by_program: int = 0


class NoteChanges(Struct, frozen=True):
    """A list of changes in order. It contains all changes up to the revision `until`."""

    until: int
    changes: tuple[NoteChanged, ...]


def find_note(queries: RunQueries, path: str) -> NoteView | None:
    """Returns the note or folder at `path`, or None."""
    row = queries.database.one(
        f"SELECT {_COLUMNS} FROM note WHERE path = ? AND deleted IS NULL", (path,)
    )
    return None if row is None else NoteView(*row)


def list_notes(queries: RunQueries, folder: str, limit: int, after: str = "") -> list[NoteView]:
    """Returns the notes and folders directly in a folder, in the order of their paths, beginning
    after `after`."""
    rows = queries.database.query(
        f"SELECT {_COLUMNS} FROM note WHERE folder = ? AND path > ? AND deleted IS NULL"
        " ORDER BY path LIMIT ?",
        (folder, after, limit),
    )
    return [NoteView(*row) for row in rows]


def list_deleted(queries: RunQueries, limit: int) -> list[tuple[NoteView, int]]:
    """Returns notes that can be restored, with the time of their deletion, newest first."""
    rows = queries.database.query(
        f"SELECT {_COLUMNS}, deleted FROM note WHERE deleted IS NOT NULL"
        " AND kind != 'folder' ORDER BY deleted DESC, id DESC LIMIT ?",
        (limit,),
    )
    return [(NoteView(*row[:-1]), row[-1]) for row in rows]


def note_history(queries: RunQueries, path: str) -> list[NoteVersionView]:
    """Returns the kept versions of a note, newest first. If no note exists at the path, returns
    those of the deleted one."""
    rows = queries.database.query(
        "SELECT version, hash, size, saved, author, origin != 0 FROM note_version WHERE note ="
        " (SELECT id FROM note WHERE path = ? AND kind != 'folder'"
        " ORDER BY deleted IS NOT NULL, deleted DESC, id DESC LIMIT 1) ORDER BY version DESC",
        (path,),
    )
    return [NoteVersionView(*row) for row in rows]


def newest_revision(queries: RunQueries) -> int:
    """Returns the newest revision of the ledger."""
    revision: int = queries.database.value("SELECT value FROM meta WHERE key = 'revision'")
    return revision


def note_changes(queries: RunQueries, after: int, limit: int) -> NoteChanges:
    """Returns at most `limit` changes after the revision `after`. Raises Compacted when some of
    them are deleted, because events are kept as long as finished runs."""
    db = queries.database
    with db.transaction():
        newest = newest_revision(queries)
        first = db.value("SELECT revision FROM event WHERE run = '' ORDER BY revision LIMIT 1")
        if after and first is not None and after + 1 < first:
            raise Compacted("changes after that revision are deleted: read the notes again", first)
        rows = db.query(
            "SELECT revision, data FROM event WHERE run = '' AND revision > ?"
            " AND kind = 'note.changed' ORDER BY revision LIMIT ?",
            (after, limit),
        )
    until = rows[-1][0] if len(rows) == limit else max(newest, after)
    return NoteChanges(until, tuple(_CHANGES.decode(data) for _, data in rows))


def has_notes_deleted_before(queries: RunQueries, before: int) -> bool:
    """Returns True if notes were deleted before that time and can still be restored."""
    found = queries.database.one("SELECT 1 FROM note WHERE deleted < ? LIMIT 1", (before,))
    return found is not None


def run_note(queries: RunQueries, run: str, index: int) -> Value | None:
    """Returns the content of the note that a task of a run executes, or None if the note did not
    exist when the run was created."""
    row = queries.database.one(
        "SELECT hash, size FROM run_note WHERE run = ? AND task = ?", (run, index)
    )
    return None if row is None else Value("json", None, *row)
