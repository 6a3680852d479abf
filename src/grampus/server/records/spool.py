"""The files in which the gateway leaves its records. Everything here blocks."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

import msgspec

from grampus.datasets.records.listing import Segment
from grampus.datasets.records.segments import Spooled, split_segment
from grampus.ids import content_hash

#: The most that one version adds.
MAX_FILES, MAX_BYTES = 200, 32 << 20
#: After this time, a file that is still being written belongs to a gateway that has died.
_UNFINISHED_MS = 3_600_000


def list_files(folder: Path, now: int) -> dict[str, list[Spooled]]:
    """Returns the files by service, the oldest first. It empties those that have expired, which
    then count as dropped."""
    found: dict[str, list[Spooled]] = {}
    for path in sorted(folder.glob("*")):
        if (file := Spooled.parse(path.name.removeprefix("."))) is None:
            continue
        if path.name.startswith("."):
            if now < file.last + _UNFINISHED_MS:
                continue
            path.rename(folder / str(file))
        if file.expires <= now:
            os.truncate(folder / str(file), 0)
        found.setdefault(file.service, []).append(file)
    return found


def read_files(folder: Path, files: list[Spooled]) -> tuple[list[Spooled], dict[Segment, bytes]]:
    """Returns the first of the files, and the segments of those among them that are whole."""
    taken, segments, size = [], {}, 0
    for file in files[:MAX_FILES]:
        data = (folder / str(file)).read_bytes()
        taken.append(file)
        if file.records and _count(data) == file.records:
            hash = content_hash(data)
            segments[Segment(hash, len(data), file.records, file.first, file.last)] = data
        if (size := size + len(data)) > MAX_BYTES:
            break
    return taken, segments


def _count(data: bytes) -> int:
    try:
        return len(split_segment(data))
    except msgspec.DecodeError:
        return 0


def remove_files(folder: Path, files: Iterable[Spooled]) -> None:
    """Syncs the folder, because a file that came back after a power cut would be added again."""
    for file in files:
        (folder / str(file)).unlink(missing_ok=True)
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
