"""Hides a node's files from its attempts, with mounts in the namespace of each shim.

The node lists the paths in a file beside the worker's folder, which attempts can't see. The warden
looks at that file before each launch, and replaces its shims when it has changed. Warm attempts
inherit the mounts of their fork server's shim.

A folder is covered as a whole, and what attempts need is mounted back into it. Covering only its
secret files would not last: the kernel drops such a mount when the node replaces the file. Attempts
can't undo the mounts, unless they run as root.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable
from contextlib import suppress

import msgspec
from msgspec import Struct

#: In the data folder: the `HiddenPaths` as JSON. Without this file, nothing is hidden.
PATHS_FILE = "hidden-paths.json"
#: In the worker's folder: exists if its warden can hide paths.
SUPPORT_FILE = "can-hide-paths"
_MS_RDONLY, _MS_REMOUNT, _MS_BIND, _MS_REC = 1, 32, 0x1000, 0x4000

#: Takes the source, the target, the type of file system, flags and options.
Mount = Callable[[bytes, bytes, bytes | None, int, bytes | None], None]


class HiddenPaths(Struct, frozen=True):
    """Absolute paths. Those that don't exist need no mount."""

    hidden: tuple[str, ...] = ()
    #: What stays visible within the hidden folders.
    kept: tuple[str, ...] = ()


class PathsFile:
    """The warden's view of PATHS_FILE."""

    def __init__(self, folder: str, can_hide: bool) -> None:
        """`folder` is the worker's. Records there whether this warden can hide paths."""
        self._path = os.path.join(os.path.dirname(folder), PATHS_FILE)
        self._content = b""
        support = os.path.join(folder, SUPPORT_FILE)
        with suppress(OSError):  # Only `grampus doctor` reads it, and warns if it is missing.
            if can_hide:
                os.close(os.open(support, os.O_WRONLY | os.O_CREAT, 0o600))
            else:
                os.unlink(support)

    def read_change(self) -> HiddenPaths | None:
        """Returns the paths if they have changed since the last call. Raises OSError and
        DecodeError."""
        content = b""
        if os.access(self._path, os.F_OK):
            with open(self._path, "rb", buffering=0) as file:
                content = file.read()
        if content == self._content:
            return None
        paths = msgspec.json.decode(content or b"{}", type=HiddenPaths)
        self._content = content
        return paths


def hide_paths(paths: HiddenPaths, mount: Mount) -> None:
    """Called in a new shim, which exits if this raises OSError."""
    kept = {path: os.open(path, os.O_PATH) for path in paths.kept if os.path.exists(path)}
    covered = []
    # A folder sorts before its contents.
    for path in sorted({*paths.hidden, *kept}):
        target = os.fsencode(path)
        if path not in paths.hidden:
            bring_back(path, kept[path], mount)
        elif os.path.isdir(path):
            mount(b"grampus", target, b"tmpfs", 0, b"mode=0700,size=1m")
            covered.append(target)
        elif os.path.exists(path):
            mount(b"/dev/null", target, None, _MS_BIND, None)
    # Otherwise a task could write a file there, succeed, and lose it.
    for target in covered:
        mount(b"none", target, None, _MS_REMOUNT | _MS_BIND | _MS_RDONLY, None)
    for fd in kept.values():
        os.close(fd)


def bring_back(path: str, fd: int, mount: Mount) -> None:
    """Mounts what `fd` refers to at its old path, if that has been covered."""
    if os.path.exists(path):
        return
    os.makedirs(os.path.dirname(path), exist_ok=True)
    if stat.S_ISDIR(os.fstat(fd).st_mode):
        os.mkdir(path)
    else:
        os.mknod(path)
    mount(b"/proc/self/fd/%d" % fd, os.fsencode(path), None, _MS_BIND | _MS_REC, None)
