"""Measures what attempts and teams have on a disk. Its functions block."""

from __future__ import annotations

import os
import stat
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import NamedTuple

from grampus.worker.process.process_tree import descendants


class Usage(NamedTuple):
    """In bytes."""

    size: int = 0
    #: Of the files that were written recently.
    recent: int = 0


def measure(
    folders: Iterable[str], device: int, seconds: float, since: float = 0, shim: int = 0
) -> Usage:
    """Adds up the files on `device` that it finds within `seconds`. `since` is the wall time from
    which on they are recent. With `shim`, it includes the files that the processes below that one
    have open for writing, wherever they are, and even if they have no name."""
    deadline, sizes, recent = time.monotonic() + seconds, dict[int, int](), 0
    found = [_open_files(shim)] if shim else []
    for files in (*found, *(_files_in(folder, device) for folder in folders)):
        for status in files:
            if status.st_dev == device and status.st_ino not in sizes:
                sizes[status.st_ino] = size = status.st_blocks * 512
                recent += size if status.st_mtime >= since else 0
            if time.monotonic() > deadline:
                break
    return Usage(sum(sizes.values()), recent)


def _files_in(top: str, device: int) -> Iterator[os.stat_result]:
    todo = [top]
    while todo:
        with suppress(OSError), os.scandir(todo.pop()) as entries:
            for entry in entries:
                with suppress(OSError):
                    yield (status := entry.stat(follow_symlinks=False))
                    if stat.S_ISDIR(status.st_mode) and status.st_dev == device:
                        todo.append(entry.path)


def _open_files(shim: int) -> Iterator[os.stat_result]:
    for pid in descendants(shim):
        with suppress(OSError), os.scandir(f"/proc/{pid}/fd") as links:
            for link in links:
                with suppress(OSError):
                    is_written = link.stat(follow_symlinks=False).st_mode & stat.S_IWUSR
                    if is_written and stat.S_ISREG((status := link.stat()).st_mode):
                        yield status
