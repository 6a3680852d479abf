"""Rearranges the folders that a helper's executors see. The caller has mounts of its own."""

from __future__ import annotations

import os
import tempfile
from contextlib import suppress
from pathlib import Path

from grampus.system import syscalls

_MS_RDONLY, _MS_REMOUNT, _MS_BIND, _MS_MOVE, _MS_REC = 1, 32, 0x1000, 0x2000, 0x4000
#: nosuid, nodev and noexec. In a user namespace, a remount has to repeat them.
_LOCKED_FLAGS = 2 | 4 | 8
#: Each entry takes a mount, so a more crowded folder stays read-only.
_MAX_ENTRIES = 2000


def bind(source: str, path: str) -> None:
    syscalls.mount(source, path, "", _MS_BIND | _MS_REC)


def remount_read_only(point: str) -> None:
    locked = os.statvfs(point).f_flag & _LOCKED_FLAGS
    syscalls.mount("none", point, "", _MS_REMOUNT | _MS_BIND | _MS_RDONLY | locked)


def bind_read_only(source: str, path: str) -> None:
    bind(source, path)
    remount_read_only(path)


def divert_new_entries(folder: Path, scratch: str, *, in_memory: bool = False) -> None:
    """`folder` keeps its entries, but those that are added from now on go to `scratch`."""
    stand_in = tempfile.mkdtemp(dir=scratch)
    if in_memory:
        size = os.statvfs(folder)
        syscalls.mount("none", stand_in, "tmpfs", 0, f"size={size.f_blocks * size.f_frsize}")
    else:
        syscalls.mount(stand_in, stand_in, "", _MS_BIND)
    # The entry that holds `scratch` comes first, or it would repeat the mounts of the others.
    entries = list(folder.iterdir()) if os.access(folder, os.R_OK | os.X_OK) else []
    for entry in sorted(entries, key=lambda each: not Path(scratch).is_relative_to(each)):
        twin = f"{stand_in}/{entry.name}"
        with suppress(FileNotFoundError, PermissionError):
            if entry.is_symlink():
                os.symlink(entry.readlink(), twin)
                continue
            (os.mkdir if entry.is_dir() else os.mknod)(twin)
            bind(str(entry), twin)
    if folder == folder.parent:
        os.chroot(stand_in)  # A mount on top of the root would stay out of sight.
    else:
        # Whoever empties `scratch` must not find the real entries there.
        syscalls.mount(stand_in, str(folder), "", _MS_MOVE)
    os.chdir(scratch)


def make_mount_point(path: str, scratch: str) -> None:
    """Creates a path of another machine, without changing this one's folders."""
    if not os.path.isdir(path):
        nearest = next(each for each in Path(path).parents if os.path.isdir(each))
        was_writable = os.access(nearest, os.W_OK)
        divert_new_entries(nearest.resolve(), scratch)
        os.makedirs(path)
        if not was_writable:
            remount_read_only(str(nearest))


def count_sshfs_mounts() -> int:
    """Unlike `ismount`, it doesn't wait for member 0."""
    return Path("/proc/self/mountinfo").read_bytes().count(b" - fuse.sshfs grampus ")


class NewEntries:
    """Lets executors add files to a read-only folder such as /tmp, and finds them. `tempfile` and
    its kin get another folder, so these have a fixed path, or one that the driver has chosen."""

    def __init__(self, folder: str, scratch: str, *, in_memory: bool = False) -> None:
        self._folder, self._in_memory = folder, in_memory
        self._known: set[str] | None = None
        with suppress(OSError):
            if len(os.listdir(folder)) <= _MAX_ENTRIES:
                divert_new_entries(Path(folder), scratch, in_memory=in_memory)
                self._known = set(os.listdir(folder))

    def _may_be_result(self, name: str) -> bool:
        if self._in_memory:  # Its plain files are segments of shared memory.
            return Path(self._folder, name).is_dir()
        return self._folder == "/tmp" or not name.startswith(".")

    def find_file(self) -> str:
        """Empty files, such as locks, hold no result."""
        if self._known is None:
            return ""
        added = set(os.listdir(self._folder)) - self._known
        for name in sorted(filter(self._may_be_result, added)):
            with suppress(OSError):
                top = Path(self._folder, name)
                for path in top.rglob("*") if top.is_dir() else [top]:
                    if path.is_file() and path.stat().st_size:
                        return os.fsencode(top).decode(errors="replace")
        return ""
