"""Remembers what a scan has read, so that the next one needn't read the same files again.

A record is a set of tokens. Each is a hash of a file's inode, size and times together with its
chunks, and of the machine's boot. So a record that is old, cut short or from another folder only
costs time.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from hashlib import sha256
from time import sleep, time_ns

from msgspec import Struct

from grampus.system.portable import IS_LINUX, IS_WINDOWS

_TOKEN_BYTES = 16
#: These set a file's change time when a process first writes to a page that it has mapped. Others,
#: such as tmpfs, may not, and an overlay may lie on one of those.
_RELIABLE_FILE_SYSTEMS = frozenset((b"ext3", b"ext4", b"xfs", b"btrfs", b"f2fs"))
#: Within this time, in ns, a second change may get the same change time as the first. The kernel's
#: clock for files ticks at least every 10 ms, but some disks store whole seconds.
_TICK, _COARSE_TICK = 30_000_000, 2_000_000_000
#: Waiting for a tick is quicker than reading so many bytes again. A file counts as `_FILE_COST`.
_WORTH_WAITING, _FILE_COST = 8 * 1024**2, 16 * 1024


class Stamp(Struct, frozen=True, gc=False):
    """What changes when a file does."""

    inode: int
    size: int
    ctime_ns: int
    mtime_ns: int

    @staticmethod
    def of(status: os.stat_result) -> Stamp:
        ctime = 0 if IS_WINDOWS else status.st_ctime_ns  # There, it depends on how you ask.
        return Stamp(status.st_ino, status.st_size, ctime, status.st_mtime_ns)


class Scan:
    """The last record of a folder, and the next one."""

    def __init__(self, folder: bytes, record: bytes) -> None:
        self._boot = _boot_and_disk(folder)
        starts = range(0, len(record), _TOKEN_BYTES)
        self._last = {record[at : at + _TOKEN_BYTES] for at in starts}
        self._next: list[bytes] = []
        self._now = 0

    def knows(self, stamp: Stamp, digests: bytes) -> bool:
        """Returns True if the last scan found these chunks in the file, and it hasn't changed."""
        return bool(self._last) and self._token(stamp, digests) in self._last

    def settle(self, stamps: Iterable[Stamp]) -> None:
        """Fixes the moment from which `add` vouches for files. If many of them have only just
        changed, it first waits until another change would show."""
        now = time_ns()
        fresh = sum(s.size + _FILE_COST for s in stamps if s.ctime_ns + _TICK >= now)
        if self._boot and fresh >= _WORTH_WAITING:
            sleep(_TICK / 1e9)
        self._now = time_ns()

    def add(self, stamp: Stamp, digests: bytes) -> None:
        """Notes that the file had these chunks at the moment of `settle`, or later."""
        tick = _TICK if stamp.ctime_ns % 10**9 else _COARSE_TICK
        if self._boot and stamp.ctime_ns + tick < self._now:
            self._next.append(self._token(stamp, digests))

    def record(self) -> bytes:
        return b"".join(self._next)

    def _token(self, stamp: Stamp, digests: bytes) -> bytes:
        numbers = b" %d %d %d %d " % (stamp.inode, stamp.size, stamp.ctime_ns, stamp.mtime_ns)
        return sha256(self._boot + numbers + digests).digest()[:_TOKEN_BYTES]


def _boot_and_disk(folder: bytes) -> bytes:
    """Returns b"" if change times can't be trusted in the folder. After a power cut, a file may
    have its times without its bytes, so a record lasts for one boot."""
    if not IS_LINUX:
        return b""
    try:
        with open("/proc/self/mounts", "rb") as mounts:
            if file_system_of(os.path.realpath(folder), mounts) not in _RELIABLE_FILE_SYSTEMS:
                return b""
        with open("/proc/sys/kernel/random/boot_id", "rb") as boot:
            return boot.read() + b"%d" % os.stat(folder).st_dev
    except OSError:
        return b""


def file_system_of(path: bytes, mounts: Iterable[bytes]) -> bytes:
    """Returns the type of the last mount that covers `path`, given the lines of /proc/mounts."""
    found = b""
    for line in mounts:
        _, escaped, kind, *_ = line.split(b" ")
        point = re.sub(rb"\\([0-7]{3})", lambda code: bytes([int(code[1], 8)]), escaped)
        if (path + b"/").startswith(point.rstrip(b"/") + b"/"):
            found = kind
    return found
