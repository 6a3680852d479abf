"""Finds damage in the secrets of a single node, where any text would be a valid one.

Users may replace these files. So damage is a change of the content that leaves inode and time.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from grampus.errors import FolderError
from grampus.server.repair.files import read_record, write_record
from grampus.storage.sqlite.errors import StorageFailed
from grampus.storage.wal.disk import Disk

_FILE = "secret-sums"


class _Sum(Struct, frozen=True):
    inode_and_time: tuple[int, int]
    hash: bytes


def check_secrets(data: Path, names: Iterable[str]) -> None:
    """Compares the files with what the last call has seen. Raises FolderError."""
    known, found = read_record(data / _FILE, dict[str, _Sum]) or {}, {}
    for name in names:
        with suppress(OSError), (data / name).open("rb") as file:
            hash, status = hashlib.sha256(file.read()).digest(), os.fstat(file.fileno())
            found[name] = _Sum((status.st_ino, status.st_mtime_ns), hash)
    for name, now in found.items():
        before = known.get(name, now)
        if now.inode_and_time == before.inode_and_time and now.hash != before.hash:
            raise FolderError(
                f"{data / name} is damaged: check its disk. Then write the secret into it again, or"
                " delete the file to get a new one"
            )
    if found != known:
        with suppress(StorageFailed):  # A full disk mustn't prevent the start.
            write_record(data / _FILE, found, Disk())
