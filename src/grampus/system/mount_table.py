"""Reads which file systems a process sees."""

from __future__ import annotations

import os
import re
from typing import NamedTuple


class MountPoint(NamedTuple):
    device: str
    #: The folder of that device which appears at `point`.
    root: str
    point: str
    source: str
    #: The type of its file system.
    kind: str = ""


def list_mounts(process: str = "self") -> list[MountPoint]:
    def decode(field: bytes) -> str:
        return os.fsdecode(re.sub(rb"\\(\d{3})", lambda match: bytes([int(match[1], 8)]), field))

    with open(f"/proc/{process}/mountinfo", "rb") as file:
        rows = [line.split(b" ") for line in file]
    mounts = []
    for row in rows:
        kind, source, *_ = row[row.index(b"-") + 1 :]
        mounts.append(MountPoint(*map(decode, (*row[2:5], source, kind))))
    return mounts
