"""Starts a new copy from one that another attempt has. Everything here blocks."""

from __future__ import annotations

import fcntl
import os
import stat
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryFile

from grampus.datasets.index import Index
from grampus.datasets.progress import Meter, Progress

_PIECE_BYTES = 8 * 1024 * 1024
#: Makes a file share the blocks of another until either changes, as XFS and Btrfs can.
_FICLONE = 0x40049409


def shares_blocks(folder: Path) -> bool:
    """Returns True if a clone on this disk writes no data."""
    with suppress(OSError), TemporaryFile(dir=folder) as one, TemporaryFile(dir=folder) as other:
        return _share_blocks(one.fileno(), other.fileno())
    return False


def clone(source: int, target: Path, index: Index, progress: Progress) -> None:
    """Copies what it can of a version's files from an open folder into a new one. A task may be
    changing `source`, so the result is only a starting point for `restore`."""
    meter = Meter(progress, "fetching", index.content.size)
    target.mkdir()
    for entry in index.entries.values():
        name = os.fsdecode(entry.path)
        with suppress(OSError):
            if entry.kind == "folder":
                (target / name).mkdir()
            elif entry.kind == "file" and not (entry.same_as or entry.holes):
                _copy_file(source, name, target / name, entry.size, meter)


def _copy_file(source: int, name: str, target: Path, size: int, meter: Meter) -> None:
    with ExitStack() as stack:
        read = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=source)
        stack.callback(os.close, read)
        status = os.fstat(read)
        if not stat.S_ISREG(status.st_mode):
            return
        write = stack.enter_context(open(target, "xb")).fileno()
        if _share_blocks(read, write):
            meter.add(size)
            return
        if os.lseek(read, 0, os.SEEK_HOLE) < status.st_size:
            return  # `restore` keeps a sparse file's holes.
        os.lseek(read, 0, os.SEEK_SET)
        while size and (copied := os.sendfile(write, read, None, min(size, _PIECE_BYTES))):
            size -= copied
            meter.add(copied)


def _share_blocks(read: int, write: int) -> bool:
    try:
        fcntl.ioctl(write, _FICLONE, read)
    except OSError:
        return False
    return True
