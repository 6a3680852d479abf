"""Hides a node's files from its attempts, with mounts in the namespace of each shim.

Each launch without a team has the list, and the warden replaces its shims when that has changed.
Warm attempts inherit the mounts of their fork server's shim.

A folder is covered as a whole, and what attempts need is mounted back into it. Covering only its
secret files would not last: the kernel drops such a mount when the node replaces the file. Attempts
can't undo the mounts, unless they run as root.
"""

from __future__ import annotations

import os
import stat
from contextlib import suppress

from grampus.worker.process.isolation.walls import HiddenPaths, Mount

_MS_RDONLY, _MS_REMOUNT, _MS_BIND, _MS_REC = 1, 32, 0x1000, 0x4000


def hide_paths(paths: HiddenPaths, mount: Mount) -> None:
    """Called in a new shim, which exits if this raises OSError."""
    for folder in paths.created:
        with suppress(OSError):
            os.makedirs(folder, 0o700, exist_ok=True)
    hidden = {*paths.hidden, *map(os.path.realpath, paths.created)}
    kept = {path: os.open(path, os.O_PATH) for path in paths.kept if os.path.exists(path)}
    covered = []
    # A folder sorts before its contents.
    for path in sorted({*hidden, *kept}):
        target = os.fsencode(path)
        if path not in hidden:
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
