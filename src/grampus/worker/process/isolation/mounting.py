"""Builds a team's walls in the mount namespace of a new process.

Everything is first restricted at the machine's own paths, where the team can't have put a link.
Later mounts only copy those, so they open nothing. They stay within the folders that hide the
machine's, so that they can't replace `/proc` or a library under this process.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable
from contextlib import ExitStack, suppress

from grampus.system.mount_table import MountPoint, list_mounts
from grampus.worker.process.isolation.walls import Mount, Walls, is_within

#: The source of the empty mount over a closed folder.
COVER = "grampus"
_MS_RDONLY, _MS_REMOUNT, _MS_BIND, _MS_REC, _MS_PRIVATE = 1, 32, 0x1000, 0x4000, 0x40000
#: Through these, a task could freeze or kill the attempts of other teams.
_CGROUPS = "/sys/fs/cgroup"
#: A user namespace can't drop these. They have the same values in `statvfs` and in `mount`.
_LOCKED_FLAGS = os.ST_NOSUID | os.ST_NODEV | os.ST_NOEXEC


def mount_walls(walls: Walls, mount: Mount) -> None:
    """Raises OSError."""
    with ExitStack() as stack:

        def pin(path: str) -> str:
            stack.callback(os.close, fd := os.open(path, os.O_PATH))
            return f"/proc/self/fd/{fd}"

        named = filter(os.path.exists, (*walls.read_only, *walls.writable, _CGROUPS))
        real = {path: os.path.realpath(path) for path in named}
        in_place = set(real.values())
        real |= {path: os.path.realpath(x) for x, path in walls.moved if os.path.exists(x)}
        sources = {path: pin(path) for path in real.values()}
        replaced = {os.path.realpath(path): pin(_own(own)) for own, path in walls.replacing}
        writable = {real.get(path) for path in walls.writable}
        for path in sources.keys() - writable:
            os.statvfs(path)  # An automounter mounts it now, so that it becomes read-only too.
            sources[path] = pin(path)
        mounts = list_mounts()
        for path in sorted(sources):
            _bind(sources[path], path, mount)
            if path not in writable:
                _make_read_only(path, mounts, mount)
            sources[path] = pin(path)

        covers, closed = [], set(map(os.path.realpath, walls.closed))
        for path in sorted(closed, reverse=True):
            if os.path.isdir(path):
                mount(COVER.encode(), os.fsencode(path), b"tmpfs", 0, b"mode=0700,size=1m")
                covers.append(pin(path))
            elif os.path.exists(path):
                _bind(os.devnull, path, mount)

        outermost = [x for x in replaced if not _is_below(x, replaced) and x not in sources]
        shown = [(path, replaced[path]) for path in sorted(outermost)]
        shown += sorted((replaced | {path: sources[path] for path in in_place}).items())
        shown += sorted((path, sources[target]) for path, target in real.items() if path != target)
        for path, source in shown:
            if os.path.exists(path) and os.path.samefile(source, path):
                continue
            own = [] if _is_below(path, in_place) else list(replaced)
            _make_mount_point(path, own, is_folder=os.path.isdir(source))
            found = os.readlink(point := pin(path))
            if found != path and not _is_below(found, (*replaced, *closed)):
                raise PermissionError(f"{path} has become a link to {found}")
            _bind(source, point, mount)
        # Otherwise a task could write a file there, succeed, and lose it.
        for cover in covers:
            mount(b"none", os.fsencode(cover), None, _MS_REMOUNT | _MS_RDONLY, None)
    if os.path.isdir("/dev/pts"):  # All terminals of the account could be read and written there.
        mount(b"grampus", b"/dev/pts", b"devpts", 0, b"newinstance,ptmxmode=0666,mode=0600")
        _bind("/dev/pts/ptmx", "/dev/ptmx", mount)


def _own(folder: str) -> str:
    """Creates a folder. In `/dev/shm`, another user may have been there first."""
    with suppress(FileExistsError):
        os.mkdir(folder, 0o700)
    status = os.lstat(folder)
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid():
        raise PermissionError(f"{folder} isn't a folder of the worker's account: remove it")
    return folder


def _bind(source: str, path: str, mount: Mount) -> None:
    mount(os.fsencode(source), os.fsencode(path), None, _MS_BIND | _MS_REC, None)


def find_automounts(mounts: Iterable[MountPoint]) -> set[str]:
    """Returns the points at or below which an automounter is waiting to mount something."""
    topmost = {each.point: each.kind for each in mounts}
    return {point for point, kind in topmost.items() if kind == "autofs"}


def _make_read_only(folder: str, mounts: list[MountPoint], mount: Mount) -> None:
    """A later mount of the machine would arrive writable, so none arrives. Only an automounter's
    folder still gets them, because nothing in it could be read otherwise."""
    automounts = find_automounts(mounts)
    for point in {folder, *(each.point for each in mounts)}:
        if is_within(point, folder) and os.path.exists(point):
            flags = _MS_REMOUNT | _MS_BIND | _MS_RDONLY | os.statvfs(point).f_flag & _LOCKED_FLAGS
            mount(b"none", os.fsencode(point), None, flags, None)
            if point not in automounts:
                mount(b"none", os.fsencode(point), None, _MS_PRIVATE, None)


def _is_below(path: str, folders: Iterable[str]) -> bool:
    return any(path != each and is_within(path, each) for each in folders)


def _make_mount_point(path: str, own: list[str], *, is_folder: bool) -> None:
    """Renames whatever the team has put in the way in its `own` folders."""
    if (parent := os.path.dirname(path)) != "/":
        _make_mount_point(parent, own, is_folder=True)
    if _is_below(path, own) and os.path.lexists(path):
        if os.path.islink(path) or os.path.isdir(path) != is_folder:
            with suppress(OSError):  # Another shim was faster.
                os.rename(path, f"{path}.moved-{os.urandom(4).hex()}")
    with suppress(FileExistsError):
        (os.mkdir if is_folder else os.mknod)(path)
