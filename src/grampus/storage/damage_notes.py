"""Keeps a node's list of the damage that it has found, in DIR/damage.json.

It is a plain file, so it can be written without a ledger, and outlasts the repair of one.
"""

from __future__ import annotations

import logging
import os
import threading
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import msgspec

from grampus.clock import SystemClock
from grampus.domain.health.damage import MAX_NOTES, Damage
from grampus.errors import FolderError
from grampus.storage import secret_file

log = logging.getLogger("grampus.storage")

FILE = "damage.json"
_writing = threading.Lock()


def record_damage(path: Path | str, *, is_repaired: bool, data: Path | None = None) -> None:
    """Notes a damaged file durably, in place of an earlier note about it. It never raises.

    `data` is the node's data folder, by default the one that contains `path`."""
    path = Path(path)
    data = data or next((x for x in path.parents if os.path.exists(x / "node.toml")), None)
    if data is None:
        return
    note = Damage(SystemClock().now(), str(path), str(find_mount(path)), is_repaired)
    with _writing:
        _write(data, [*(each for each in read_damage(data) if each.path != note.path), note])


def record_repair(data: Path, path: Path | str) -> None:
    """Marks the damage at or below `path` as repaired, if there is any. It never raises."""
    with _writing:
        before = read_damage(data)
        after = [
            msgspec.structs.replace(x, is_repaired=True) if Path(x.path).is_relative_to(path) else x
            for x in before
        ]
        if after != before:
            _write(data, after)


def read_damage(data: Path) -> list[Damage]:
    """Returns the notes, oldest first. If their own file is damaged, that is the only note."""
    file = data / FILE
    try:
        content, status = file.read_bytes(), file.stat()
    except OSError:
        return []
    try:
        return msgspec.json.decode(content, type=list[Damage])
    except msgspec.MsgspecError:
        return [Damage(int(status.st_mtime * 1000), str(file), str(find_mount(file)), True)]


class Mount(NamedTuple):
    device: str
    point: str
    #: The type of its file system.
    kind: str

    def __str__(self) -> str:
        return f"{self.device} at {self.point}".strip()


def find_mount(path: Path) -> Mount:
    import psutil

    real, mounts = Path(os.path.realpath(path)), {}
    with suppress(OSError):
        for each in psutil.disk_partitions(all=True):
            mounts[Path(each.mountpoint)] = Mount(each.device, each.mountpoint, each.fstype)
    found = (mounts[each] for each in (real, *real.parents) if each in mounts)
    return next(found, Mount("", str(real.parent), ""))


def _write(data: Path, notes: list[Damage]) -> None:
    kept = sorted(notes, key=lambda each: not each.is_repaired)[-MAX_NOTES:]
    kept.sort(key=notes.index)
    try:
        secret_file.write(data / FILE, msgspec.json.encode(kept))
    except (FolderError, UnicodeEncodeError) as error:
        log.error("the damage can't be noted: %s", error)
