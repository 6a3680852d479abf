"""Handlers that change notes. Each one first checks everything that could refuse the command."""

from __future__ import annotations

from grampus.domain.note_path import folder_of
from grampus.ledger.access.rows import has_users
from grampus.ledger.notes import history, rows
from grampus.ledger.notes.commands import (
    ANY,
    EXISTS,
    MISSING,
    DeleteNote,
    ForgetNotes,
    MakeFolder,
    MoveNote,
    RestoreNote,
    SaveNote,
)
from grampus.ledger.notes.events import NoteChanged
from grampus.ledger.notes.rows import FOLDER, NoteRow
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal


def save_note(tx: RunTransaction, command: SaveNote) -> tuple[int, int] | Refusal:
    """Saves a note."""
    note = rows.find(tx, command.path)
    if refusal := _check_file(command.path, note):
        return refusal
    if note is not None and note.hash == command.hash:
        # The note has these bytes already, so a save whose answer was lost can be repeated.
        return note.version, note.revision
    if refusal := _check_seen(command, note, command.tag):
        return refusal
    if note is None and (refusal := rows.check_place(tx, command.path)):
        return refusal
    if note is None:
        rows.make_folders(tx, command.at, folder_of(command.path), command.by)
        note = rows.create(tx, command.at, command.path, command.by)
    content = history.Content(command.hash, command.size, command.by, tag=command.tag)
    return history.add_version(tx, command.at, command.path, note, content)


def make_folder(tx: RunTransaction, command: MakeFolder) -> str | Refusal:
    """Creates a folder."""
    found = rows.find(tx, command.path)
    if found is not None:
        if found.kind == FOLDER:
            return "exists"
        return Refusal("conflict", f"{command.path} exists, and is no folder")
    if refusal := rows.check_place(tx, command.path):
        return refusal
    rows.make_folders(tx, command.at, command.path, command.by)
    return "created"


def move_note(tx: RunTransaction, command: MoveNote) -> int | Refusal:
    """Moves a note or a folder."""
    old, new = command.path, command.to
    note = rows.find(tx, old)
    if note is None:
        return _not_found(old)
    if old == new:
        return 0
    if f"{new}/".startswith(f"{old}/"):
        return Refusal("conflict", f"{old} cannot be moved into itself")
    if rows.find(tx, new) is not None:
        return Refusal("conflict", f"{new} exists already")
    if refusal := rows.check_place(tx, new):
        return refusal
    inside = rows.inside(tx, old)
    if len(inside) >= rows.MAX_NOTES_IN_FOLDER:
        return _too_many(old, "move")
    rows.make_folders(tx, command.at, folder_of(new), command.by)
    for id, path in [(note.id, old), *inside]:
        moved = new + path[len(old) :]
        tx.db.execute(
            "UPDATE note SET path = ?, folder = ?, kind = CASE kind WHEN 'folder' THEN kind"
            " ELSE ? END WHERE id = ?",
            (moved, folder_of(moved), rows.kind_of(moved), id),
        )
    tx.emit(
        NoteChanged, at=command.at, path=new, change="moved", version=note.version,
        by=command.by, was=old,
    )  # fmt: skip
    return 1 + len(inside)


def delete_note(tx: RunTransaction, command: DeleteNote) -> int | Refusal:
    """Deletes a note or a folder."""
    note = rows.find(tx, command.path)
    if note is None:
        return _not_found(command.path)
    if refusal := _check_seen(command, note):
        return refusal
    inside = rows.inside(tx, command.path)
    if inside and not command.all:
        return Refusal("conflict", f"the folder {command.path} is not empty")
    if len(inside) >= rows.MAX_NOTES_IN_FOLDER:
        return _too_many(command.path, "delete")
    ids = [note.id, *(id for id, _ in inside)]
    tx.db.executemany("UPDATE note SET deleted = ? WHERE id = ?", [(command.at, id) for id in ids])
    history.limit_deleted(tx, command.at)
    tx.emit(
        NoteChanged, at=command.at, path=command.path, change="deleted", version=note.version,
        by=command.by,
    )  # fmt: skip
    return len(ids)


def _adopts(tx: RunTransaction, note: NoteRow, by: str) -> bool:
    """Returns True if a user restores the newest version of somebody else. It then becomes theirs,
    so that their workflows may run it."""
    if not has_users(tx.db):
        return False
    return bool(tx.db.value("SELECT author != ? FROM note WHERE id = ?", (by, note.id)))


def restore_note(tx: RunTransaction, command: RestoreNote) -> tuple[int, int] | Refusal:
    """Saves an earlier version again."""
    note = rows.find(tx, command.path)
    if refusal := _check_file(command.path, note):
        return refusal
    if note is not None and (refusal := _check_seen(command, note)):
        return refusal
    known = note or rows.find_deleted(tx, command.path)
    if known is None:
        return _not_found(command.path)
    found = tx.db.one(
        "SELECT hash, size FROM note_version WHERE note = ? AND version = ?",
        (known.id, command.version),
    )
    if found is None:
        return Refusal("not-found", f"{command.path} has no version {command.version}")
    if note is None:
        if refusal := rows.check_place(tx, command.path):
            return refusal
        rows.make_folders(tx, command.at, folder_of(command.path), command.by)
        known = rows.create(tx, command.at, command.path, command.by)
    elif note.hash == found[0] and not _adopts(tx, note, command.by):
        return note.version, note.revision
    content = history.Content(found[0], found[1], command.by)
    return history.add_version(tx, command.at, command.path, known, content, "restored")


def forget_notes(tx: RunTransaction, command: ForgetNotes) -> int:
    """Removes notes that were deleted long ago."""
    return history.forget_deleted_before(tx, command.at, command.before)


def _check_file(path: str, note: NoteRow | None) -> Refusal | None:
    if note is not None and note.kind == FOLDER:
        return Refusal("conflict", f"{path} is a folder")
    return None


def _check_seen(
    command: SaveNote | DeleteNote | RestoreNote, note: NoteRow | None, tag: str = ""
) -> Refusal | None:
    """Returns a Refusal if the newest save of the note is one that the client has not seen."""
    if note is None:
        accepted = command.seen in (ANY, MISSING)
    elif command.seen in (ANY, EXISTS):
        accepted = True
    else:
        accepted = command.seen == note.revision or (tag != "" and tag == note.tag)
    return None if accepted else Refusal("condition", f"{command.path} was changed meanwhile")


def _not_found(path: str) -> Refusal:
    return Refusal("not-found", f"there is no note {path}")


def _too_many(path: str, verb: str) -> Refusal:
    text = (
        f"{path} contains {rows.MAX_NOTES_IN_FOLDER} notes or more: {verb} its folders one by one"
    )
    return Refusal("too-many", text)
