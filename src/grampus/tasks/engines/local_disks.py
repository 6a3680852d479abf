"""Keeps a helper's executors from writing results to disks that member 0 doesn't see."""

from __future__ import annotations

import fnmatch
import hashlib
import os
from collections.abc import Collection
from contextlib import suppress
from itertools import islice
from pathlib import Path

from grampus.domain.training.engines import CACHE_VARIABLES, LOCAL_PATHS_VARIABLE
from grampus.system import landlock
from grampus.system.mount_table import list_mounts
from grampus.tasks.engines.mounts import bind, remount_read_only
from grampus.tasks.failure import TaskFailure

SHARED_MEMORY = "/dev/shm"
#: Programs have to write to these.
_KERNEL_FOLDERS = ("/dev", "/proc", "/sys")
#: The kernel lists these file systems together with network file systems.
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
        self._locks = _list_locks()
        #: The paths that stay writable.
        self._open = [os.path.realpath(x) for x in self._list_open() if os.path.exists(x)]
        unshared = [
            point
            for point, mark in _mark_local_disks().items()
            if mark not in of_member_0 and not _is_below(point, self._open)
        ]
        self.has_own_memory = SHARED_MEMORY in unshared
        self.unshared = [each for each in unshared if not _is_below(each, _KERNEL_FOLDERS)]
        if not _is_below("/tmp", self.unshared) or _is_below("/tmp", self._open):
            self._locks = []

    def _list_open(self) -> list[str]:
        names = (x for each in CACHE_VARIABLES.split() for x in fnmatch.filter(os.environ, each))
        caches = [os.path.expanduser(os.environ[name]) for name in names]
        paths = [f"{self._home}/.cache", *filter(os.path.isabs, caches)]
        for path in paths:
            with suppress(OSError):  # Then executors couldn't create it either.
                os.makedirs(path)
        for path in read_local_paths():
            try:
                os.makedirs(path)
            except FileExistsError:
                pass
            except OSError as error:
                text = f"{path} from env.{LOCAL_PATHS_VARIABLE} can't be created: {error.strerror}"
                raise TaskFailure(text) from None
            paths.append(path)
        with suppress(OSError):  # Libraries keep their caches and settings in hidden folders.
            paths += map(str, Path(self._home).glob(".*"))
        metrics = os.path.dirname(os.environ.get("GRAMPUS_METRICS", ""))
        return [self._scratch, metrics, *paths, *self._locks]

    def find_file(self) -> str:
        """Returns a file that stayed writable because it was empty, and no longer is."""
        for path in self._locks:
            with suppress(OSError):
                if os.path.getsize(path):
                    return os.fsencode(path).decode(errors="replace")
        return ""

    def protect_with_mounts(self) -> list[str]:
        """Returns which of /tmp and the home folder it has made read-only."""
        writable = [x for x in dict.fromkeys(("/tmp", self._home)) if os.access(x, os.W_OK)]
        for path in self._open:
            if _is_below(path, self.unshared):
                with suppress(FileNotFoundError):
                    bind(path, path)
        for point in self.unshared:
            with suppress(OSError):  # A mount on one of its parents hides it.
                remount_read_only(point)
        os.chdir(self._scratch)
        if not os.access(os.environ.get("TMPDIR", "/tmp"), os.W_OK):
            self._move_temporary_files()
        return [each for each in writable if each != "/" and not os.access(each, os.W_OK)]

    def protect_with_landlock(self) -> bool:
        """Returns False if the kernel can't."""
        if not self.unshared:
            return True
        if landlock.abi_version() < 2:
            return False
        handled = landlock.WRITE_FILE | landlock.MAKE_FILE | landlock.MAKE_DIR | landlock.MOVE
        wanted = {each.point: handled for each in list_mounts()}
        wanted |= dict.fromkeys(self.unshared, landlock.MOVE) | dict.fromkeys(self._open, handled)
        if self.has_own_memory:
            wanted[SHARED_MEMORY] = handled & ~landlock.MAKE_DIR
        landlock.enforce(landlock.find_rules("/", handled, wanted), handled)
        self._move_temporary_files()
        return True

    def _move_temporary_files(self) -> None:
        """The scratch folder's own path would leave no room for a socket's name."""
        os.makedirs(f"{self._scratch}/tmp", exist_ok=True)
        os.environ["TMPDIR"] = f"/proc/{os.getpid()}/cwd/tmp"


def _list_locks() -> list[str]:
    """Returns the empty files in /tmp."""
    found = []
    for path in islice(Path("/tmp").glob("*"), _MAX_LOCKS):
        with suppress(OSError):
            if not path.lstat().st_size and path.is_file() and os.access(path, os.W_OK):
                found.append(str(path))
    return found


def read_local_paths() -> list[str]:
    """Raises TaskFailure."""
    listed = os.environ.get(LOCAL_PATHS_VARIABLE, "").split(":")
    paths = [os.path.expanduser(each) for each in listed if each]
    for path in paths:
        if not os.path.isabs(path):
            raise TaskFailure(f"env.{LOCAL_PATHS_VARIABLE} has {path!r}: use absolute paths")
    return paths


def _is_below(path: str, folders: Collection[str]) -> bool:
    return any(map(Path(path).is_relative_to, folders))
