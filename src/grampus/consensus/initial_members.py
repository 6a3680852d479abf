"""Reads and writes DIR/introduction, the list of members that a new server gets when it joins.

The server needs the list to answer the leader before it has a ledger. From the first snapshot on,
the ledger contains the members, and this file is not used any more.
"""

from __future__ import annotations

from pathlib import Path

import msgspec

from grampus.consensus.members import Members
from grampus.errors import FolderError
from grampus.storage.wal.disk import Disk

_FILE = "introduction"


def write_initial_members(folder: Path, members: Members, disk: Disk) -> None:
    """Writes the file durably. Raises StorageFailed."""
    new = folder / (_FILE + ".new")
    fd = disk.open(new, create=True)
    try:
        disk.write(fd, members.encode(), 0)
        disk.sync(fd)
    finally:
        disk.close(fd)
    disk.rename(new, folder / _FILE)
    disk.sync_folder(folder)


def read_initial_members(folder: Path) -> Members:
    """Returns the members in the file, or none if there is no such file. Raises FolderError."""
    try:
        return Members.decode((folder / _FILE).read_bytes())
    except FileNotFoundError:
        return Members()
    except (OSError, msgspec.DecodeError) as error:
        raise FolderError(
            f"{folder / _FILE} cannot be used ({error}): join again with a new folder"
        ) from error
