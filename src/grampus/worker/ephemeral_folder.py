"""Makes the data folder of an ephemeral worker, and removes those that dead workers have left.

The worker holds a `flock` on its folder. That keeps systemd from cleaning it up, and tells the next
worker that it is in use. Locks may not reach other machines that share TMPDIR, so the folder's name
includes the host, and a worker removes only folders of its own host. A pod keeps its host name and
its `emptyDir` when its container restarts.
"""

from __future__ import annotations

import contextlib
import fcntl
import logging
import os
import socket
import tempfile
import zlib
from collections.abc import Iterator
from pathlib import Path

import psutil

from grampus.errors import FolderError
from grampus.worker.process import file_tree

log = logging.getLogger("grampus.worker")

_ON_DISK = "/var/tmp"
#: Its warden holds this lock, and may still run tasks after the worker's death.
_WARDEN_LOCK = "worker/warden.lock"


@contextlib.contextmanager
def ephemeral_folder() -> Iterator[str]:
    """Yields a new folder, and removes it afterwards. Raises FolderError."""
    prefix = f"grampus-worker-{zlib.crc32(socket.gethostname().encode()):08x}-"
    with contextlib.ExitStack() as stack:
        try:
            parent = _choose_parent()
            for path in Path(parent).glob(f"{prefix}*"):
                _remove_if_dead(path)
            folder = tempfile.mkdtemp(prefix=prefix, dir=parent)
        except OSError as error:
            raise FolderError(f"--ephemeral needs a writable folder in TMPDIR: {error}") from error
        with contextlib.suppress(OSError):  # Some network file systems have no locks.
            stack.enter_context(_locked(Path(folder), wait=True))
        stack.callback(file_tree.remove, folder)
        yield folder


def _choose_parent() -> str:
    """Prefers a disk, because environments and results would take the memory of tasks."""
    default = tempfile.gettempdir()
    if os.environ.get("TMPDIR") or not _is_in_memory(default):
        return default
    is_better = os.access(_ON_DISK, os.W_OK | os.X_OK) and not _is_in_memory(_ON_DISK)
    return _ON_DISK if is_better else default


def _is_in_memory(folder: str) -> bool:
    path = Path(folder).resolve()
    kinds = {Path(mount.mountpoint): mount.fstype for mount in psutil.disk_partitions(all=True)}
    return next((kinds[each] for each in (path, *path.parents) if each in kinds), "") == "tmpfs"


def _remove_if_dead(path: Path) -> None:
    with contextlib.suppress(OSError), contextlib.ExitStack() as locks:
        # A worker locks its folder before it puts anything there.
        if path.is_symlink() or path.stat().st_uid != os.geteuid() or not os.listdir(path):
            return
        locks.enter_context(_locked(path))
        with contextlib.suppress(FileNotFoundError):
            locks.enter_context(_locked(path / _WARDEN_LOCK))
        log.info("removing the folder of an ephemeral worker that has died: %s", path)
        file_tree.remove(str(path))


@contextlib.contextmanager
def _locked(path: Path, *, wait: bool = False) -> Iterator[None]:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
        yield
    finally:
        os.close(descriptor)
