"""Tells the real `backup_dir` from the empty mount point that its disk leaves behind.

A server puts a marker beside its backups, and notes in its data folder that it has. The functions
block.
"""

from __future__ import annotations

import shlex
from contextlib import suppress
from pathlib import Path

import msgspec

from grampus.errors import FolderError
from grampus.server.backups.shelf import DAMAGED, Shelf
from grampus.storage import damage_notes, secret_file

MARKER = ".grampus-backups"
#: A file in the data folder. It has the mount point of each folder that got a marker.
NOTES = "backup-folders.json"
_MAX_FOLDERS = 20


def explain_missing_disk(shelf: Shelf) -> str:
    """Returns why no backup may go to `backup_dir` now, or ""."""
    if not shelf.named or not _is_missing(shelf):
        return ""
    folder = shlex.quote(shelf.named)
    return (
        f"{shelf.named} doesn't have the earlier backups. Mount its disk again or, to start afresh"
        f" there, run as the server's account: mkdir -p {folder} && touch {folder}/{MARKER}"
    )


def mark(shelf: Shelf) -> None:
    """Marks `backup_dir` if it has the last backup, which an earlier release may have taken."""
    if not (last := _find_last(shelf)):
        return
    before = _read_notes(shelf)
    notes = dict(before or {})
    with suppress(OSError, FolderError):  # A full disk mustn't fail a backup on another one.
        if shelf.named and Path(last).parent == shelf.destination:
            if not (marker := shelf.destination / MARKER).exists():
                secret_file.write(marker, b"Grampus stores backups here. Keep this file.\n")
            notes[shelf.named] = str(_mount_point(shelf.destination))
        if notes != before:
            newest = dict(list(notes.items())[-_MAX_FOLDERS:])
            secret_file.write(Path(shelf.data, NOTES), msgspec.json.encode(newest))


def _is_missing(shelf: Shelf) -> bool:
    folder = shelf.destination
    try:
        if (folder / MARKER).exists() or Path(_find_last(shelf)).parent == folder:
            return False
        exists = folder.exists()
    except OSError:  # Writing the next backup reports it.
        return False
    notes, point = _read_notes(shelf), _mount_point(folder)
    if notes is None:  # An earlier release has left only the number of its last backup.
        is_local = point in (Path("/"), _mount_point(Path(shelf.data)))
        return is_local and not exists and shelf.last_number() > 0 and not _find_last(shelf)
    if shelf.named not in notes:
        return False
    # It may only have been emptied, or its disk may have been mounted after the first backup.
    noted = Path(notes[shelf.named])
    return not ((exists and noted == point) or noted in point.parents)


def _find_last(shelf: Shelf) -> str:
    """Returns the location of the last backup that this server took, or "" if that is gone."""
    number = shelf.last_number()
    found = (*shelf.in_folders(), *shelf.in_bucket(), *shelf.in_folders(DAMAGED))
    return next((each.location for each in found if each.number == number), "")


def _mount_point(folder: Path) -> Path:
    return Path(damage_notes.find_mount(folder).point)


def _read_notes(shelf: Shelf) -> dict[str, str] | None:
    try:
        return msgspec.json.decode(Path(shelf.data, NOTES).read_bytes(), type=dict[str, str])
    except (OSError, msgspec.MsgspecError):
        return None
