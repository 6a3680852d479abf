"""The files that repairs need: small records with a hash, and DIR/damaged."""

from __future__ import annotations

import hashlib
import logging
import os
import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import TypeVar

import msgspec

from grampus.storage.damage_notes import record_damage
from grampus.storage.sqlite.errors import StorageFailed, storage_failed
from grampus.storage.wal.disk import Disk

log = logging.getLogger("grampus.repair")
T = TypeVar("T")

#: A server repairs itself so many times within so many ms.
MAX_REPAIRS, REPAIRS_WINDOW_MS = 3, 24 * 3_600_000
FACTS_FILE, SPARE_FILE = "members", "spare-keys"
_ASIDE, _TIMES = "damaged", "times"
_HASH_BYTES = 32


def write_record(path: Path, value: object, disk: Disk) -> None:
    """Replaces a file durably. Raises StorageFailed."""
    data, new = msgspec.msgpack.encode(value), path.with_suffix(".new")
    fd = disk.open(new, create=True)
    try:
        disk.write(fd, hashlib.sha256(data).digest() + data, 0)
        disk.sync(fd)
    finally:
        disk.close(fd)
    disk.rename(new, path)
    disk.sync_folder(path.parent)


def read_record(path: Path, kind: type[T]) -> T | None:
    """Returns None if the file is missing or damaged."""
    try:
        content = path.read_bytes()
    except OSError:
        return None
    hash, data = content[:_HASH_BYTES], content[_HASH_BYTES:]
    if hashlib.sha256(data).digest() != hash:
        record_damage(path, is_repaired=True)  # Its owner writes it again.
        return None
    return msgspec.msgpack.decode(data, type=kind)


def link_or_copy(source: Path, target: Path) -> None:
    try:
        os.link(source, target)
    except OSError:  # Some file systems have no hard links.
        shutil.copy(source, target)


def begin_repair(data: Path, reason: str, files: Iterable[Path], now: int, disk: Disk) -> None:
    """Counts a repair, and keeps `files` in place of those of the last one. Raises StorageFailed
    if there have been too many."""
    aside = data / _ASIDE
    times = read_record(aside / _TIMES, list[int]) or []
    recent = [at for at in times if abs(now - at) < REPAIRS_WINDOW_MS]
    if len(recent) >= MAX_REPAIRS:
        raise StorageFailed(
            f"{reason}. This server has already repaired itself {len(recent)} times within a day,"
            f" so its disk or memory is failing. Fix that, delete {aside}, and start it again"
        )
    try:
        aside.mkdir(mode=0o700, exist_ok=True)
    except OSError as error:
        raise storage_failed("make", aside, error) from error
    write_record(aside / _TIMES, [*recent, now], disk)
    try:
        for old in aside.iterdir():
            if old.name != _TIMES:
                old.unlink()
        for file in files:
            link_or_copy(file, aside / file.name)
    except OSError as error:
        log.warning("the damaged file could not be kept in %s: %s", aside, error)
