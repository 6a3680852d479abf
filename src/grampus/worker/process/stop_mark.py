"""The file by which worker and warden say that they have stopped in order (`worker/power_cuts`).

It is not synced on purpose. The kernel writes files roughly in the order of their age, so a mark
that has survived a reboot shows that the files of the last tasks have too. If the power fails right
after a stop, the mark is missing or empty, like those files.
"""

from __future__ import annotations

import os
from contextlib import suppress

import msgspec
from msgspec import Struct

from grampus.storage.machine_id import boot_id

STOP_FILE = "stopped"


class StopMark(Struct, frozen=True):
    boot: str
    #: Wall time in ms.
    at: int
    #: True if attempts keep running. Their warden replaces the mark when it exits.
    left_attempts: bool


def write_stop_mark(folder: str | os.PathLike[str], now: int, *, left_attempts: bool) -> None:
    # ext4 would write a file that is truncated or replaced ahead of older ones.
    remove_stop_mark(folder)
    with suppress(OSError), open(os.path.join(folder, STOP_FILE), "xb") as file:
        file.write(msgspec.json.encode(StopMark(boot_id(), now, left_attempts)))


def remove_stop_mark(folder: str | os.PathLike[str]) -> None:
    with suppress(OSError):
        os.unlink(os.path.join(folder, STOP_FILE))
