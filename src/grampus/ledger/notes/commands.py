"""Commands that change notes. The rules of `ledger.runs.commands` apply.

Paths are canonical (`domain.note_path`). `by` is the name of the person, as text.
"""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.note_sync import Action
from grampus.ledger.commands import Command

#: Values of `SaveNote.seen`: the save has no condition; the note must exist; it must not exist.
ANY, EXISTS, MISSING = -1, -2, 0
#: Numbers of the pieces of an upload, as in Jupyter.
FIRST_PIECE, LAST_PIECE = 1, -1


class SaveNote(Command, frozen=True, tag="save-note"):
    """Makes stored bytes the newest version of a note. Creates the note, and missing folders above
    it.

    Accepted only if `seen` is the revision of the newest save, or if that save had the same `tag`.
    So no user overwrites a save that they have not seen, and a page can save repeatedly with the
    tag that it got when it read the note. If the newest version has the same bytes, nothing
    changes. Answer: the newest version, and the revision of its save."""

    at: int
    path: str
    hash: str
    size: int
    #: Revision of a save, or ANY, EXISTS or MISSING.
    seen: int
    #: Random text that only one reader of the note has, or "".
    tag: str
    by: str


class MakeFolder(Command, frozen=True, tag="make-folder"):
    """Creates a folder, and missing folders above it. Answer: "created", or "exists"."""

    at: int
    path: str
    by: str


class MoveNote(Command, frozen=True, tag="move-note"):
    """Moves a note, or a folder with its content, to another path, where nothing may exist. Its
    versions and tags stay valid. Answer: the number of moved notes and folders."""

    at: int
    path: str
    to: str
    by: str


class DeleteNote(Command, frozen=True, tag="delete-note"):
    """Deletes a note or a folder. Its versions are kept for some time, so that it can be restored.
    Answer: the number of deleted notes and folders."""

    at: int
    path: str
    #: As in SaveNote.
    seen: int
    #: True if a folder is deleted even if it is not empty.
    all: bool
    by: str


class RestoreNote(Command, frozen=True, tag="restore-note"):
    """Makes an earlier version of a note the newest one, even if the note is deleted. Answers like
    SaveNote."""

    at: int
    path: str
    version: int
    #: As in SaveNote. Not checked for a deleted note.
    seen: int
    by: str


class ForgetNotes(Command, frozen=True, tag="forget-notes"):
    """Removes notes that were deleted before `before` (wall ms), with all their versions. Removes
    the oldest first, and a limited number. Answer: the number of removed notes."""

    at: int
    before: int


class NoteEdit(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A part of `ChangeNotes`, with the fields of `domain.note_sync.Edit`."""

    path: str
    action: Action
    seen: int
    hash: str
    size: int
    executable: bool


class ChangeNotes(Command, frozen=True, tag="change-notes"):
    """Applies what programs have changed in a working copy, in order. Each edit is accepted or
    refused by itself. Answer: for each edit its outcome, the revision and version of the note, and
    a reason, as in `domain.note_sync.EditResult`."""

    at: int
    edits: tuple[NoteEdit, ...]
    by: str
    #: True if a run has made the edits. They replace the saves of other runs.
    by_run: bool
    #: No edit makes all notes with their versions larger than this, in bytes.
    limit: int


class FreeNoteSpace(Command, frozen=True, tag="free-note-space"):
    """Removes deleted notes until all notes with their versions have at most `size` bytes: first
    those that only programs have saved, the oldest first. If that cannot be reached, nothing is
    removed. Answer: True if it is reached."""

    at: int
    size: int
    #: True if deleted notes that people have saved may be removed too.
    of_people: bool


class AddNotePiece(Command, frozen=True, tag="add-note-piece"):
    """Adds a stored blob to the pieces of an upload. The first piece begins the upload anew, and
    the newest one can be repeated. Answer: hash and size of all its pieces, in order."""

    at: int
    upload: str
    #: From FIRST_PIECE on, or LAST_PIECE.
    number: int
    hash: str
    size: int
