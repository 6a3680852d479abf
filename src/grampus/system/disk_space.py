"""Says how much room a disk has, and how much of it is reserved for the log and the ledger."""

from __future__ import annotations

import errno
import os

from grampus.system.portable import disk_bytes

#: Bytes of the disk that are not spare; on a small disk a tenth of it.
RESERVE_BYTES = 2 << 30
#: The error numbers of a full disk.
FULL_DISK = (errno.ENOSPC, errno.EDQUOT)
#: How long the output of a finished task waits for room on its worker, in seconds.
ROOM_TIMEOUT_S = 24 * 3600.0


def free_and_reserve(path: str | os.PathLike[str]) -> tuple[int, int]:
    """Returns the free bytes of the disk that holds `path`, and its reserve."""
    total, free = disk_bytes(path)
    return free, min(RESERVE_BYTES, total // 10)


def has_room(path: str | os.PathLike[str], size: int) -> bool:
    """Returns True if `size` more bytes leave at least half of the reserve."""
    free, reserve = free_and_reserve(path)
    return size <= free - reserve // 2


def require_room(path: str | os.PathLike[str], size: int) -> None:
    """Raises the error of a full disk unless it `has_room`."""
    if not has_room(path, size):
        raise OSError(errno.ENOSPC, f"the disk has no room for {size:,} more bytes")
