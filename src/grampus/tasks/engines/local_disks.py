"""Keeps a helper's executors from writing results to disks that member 0 doesn't see."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Collection
from contextlib import suppress
from itertools import islice
from pathlib import Path

from grampus.domain.training.engines import LOCAL_PATHS_VARIABLE
from grampus.system import landlock
from grampus.system.mount_table import list_mounts
from grampus.tasks.engines.mounts import bind, remount_read_only
from grampus.tasks.failure import TaskFailure

#: These hold no results.
_KERNEL_FOLDERS = ("/dev", "/proc", "/sys")
#: The kernel lists these file systems together with those of the network.
_LOCAL_WITHOUT_DEVICE = ("tmpfs", "ramfs", "rootfs", "overlay", "fuse.fuse-overlayfs", "zfs")
#: Their marks have to fit into one message.
_MAX_DISKS = 2_000
_MAX_LOCKS = 2_000


def identity(folder: str) -> str:
    """It is equal for two workers of one machine that see the same folder."""
    status, boot = os.stat(folder), Path("/proc/sys/kernel/random/boot_id").read_text()
    return f"{boot.strip()} {status.st_dev} {status.st_ino}"


def describe_disks() -> tuple[str, ...]:
    """Returns marks by which a helper on the same machine recognizes this process's disks."""
    return tuple(_mark_local_disks().values())[:_MAX_DISKS]


def _mark_local_disks() -> dict[str, str]:
    """Returns a mark for each mount point."""
    lines = Path("/proc/filesystems").read_text().splitlines()
    local = {*_LOCAL_WITHOUT_DEVICE, *(x.strip() for x in lines if not x.startswith("nodev"))}
    marks = {}
    for point, kind in {each.point: each.kind for each in list_mounts()}.items():
        if kind in local:
            with suppress(OSError):
                text = os.fsencode(f"{point} {identity(point)}")
                marks[point] = hashlib.sha256(text).hexdigest()[:16]
    return marks


class LocalDisks:
    """Its methods change this process, which must have one thread. They raise OSError."""

    def __init__(self, scratch: str, of_member_0: Collection[str]) -> None:
        """`of_member_0` is its result of `describe_disks`. Raises TaskFailure."""
        self._scratch, self._home = scratch, os.path.realpath(os.path.expanduser("~"))
        #: The paths that stay writable.
        self._open = [os.path.realpath(x) for x in self._list_open() if os.path.exists(x)]
        self._unshared = [
            point
            for point, mark in _mark_local_disks().items()
            if mark not in of_member_0 and not _is_below(point, (*_KERNEL_FOLDERS, *self._open))
        ]

    def _list_open(self) -> list[str]:
        cache = os.environ.get("XDG_CACHE_HOME") or f"{self._home}/.cache"
        metrics = os.path.dirname(os.environ.get("GRAMPUS_METRICS", ""))
        paths = [self._scratch, metrics, cache, *_create_declared_paths()]
        with suppress(OSError):
            os.makedirs(cache, exist_ok=True)
        with suppress(OSError):  # Libraries keep their caches and settings in hidden folders.
            paths += map(str, Path(self._home).glob(".*"))
        for path in islice(Path("/tmp").glob("*"), _MAX_LOCKS):
            with suppress(OSError):  # An empty file, such as a lock.
                if not path.lstat().st_size and path.is_file():
                    paths.append(str(path))
        return paths

    def protect_with_mounts(self) -> list[str]:
        """Returns which of /tmp and the home it has made read-only."""
        writable = [x for x in dict.fromkeys(("/tmp", self._home)) if os.access(x, os.W_OK)]
        for path in self._open:
            if _is_below(path, self._unshared):
                with suppress(FileNotFoundError):
                    bind(path, path)
        for point in self._unshared:
            with suppress(OSError):  # A mount on one of its parents hides it.
                remount_read_only(point)
        os.chdir(self._scratch)
        if not os.access(os.environ.get("TMPDIR", "/tmp"), os.W_OK):
            self._move_temporary_files()
        return [each for each in writable if each != "/" and not os.access(each, os.W_OK)]

    def protect_with_landlock(self) -> bool:
        """Returns False if the kernel can't."""
        if not self._unshared:
            return True
        if landlock.abi_version() < 2:
            return False
        shared = {each.point for each in list_mounts()}.difference(self._unshared)
        writing = landlock.WRITE_FILE | landlock.MAKE_FILE
        rules = [(path, writing) for path in (*shared, *self._open)]
        landlock.enforce([("/", landlock.MOVE), *rules], writing | landlock.MOVE)
        self._move_temporary_files()
        return True

    def _move_temporary_files(self) -> None:
        """The scratch folder's own path would leave no room for a socket's name."""
        os.makedirs(f"{self._scratch}/tmp", exist_ok=True)
        os.environ["TMPDIR"] = f"/proc/{os.getpid()}/cwd/tmp"


def _create_declared_paths() -> list[str]:
    listed = os.environ.get(LOCAL_PATHS_VARIABLE, "").split(":")
    paths = [os.path.expanduser(each) for each in listed if each]
    for path in paths:
        if not os.path.isabs(path):
            raise TaskFailure(f"env.{LOCAL_PATHS_VARIABLE} has {path!r}: use absolute paths")
        if not os.path.exists(path):
            os.makedirs(path, exist_ok=True)
    return paths


def _is_below(path: str, folders: Collection[str]) -> bool:
    return any(map(Path(path).is_relative_to, folders))
