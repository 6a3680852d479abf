"""Makes the folders for the sockets of Jupyter kernels.

The path of a socket is short, so most of these folders are among the temporary files, and not in
the folder of the attempt. If their process is killed, nobody else removes them there. So each
process locks its folder, and removes those that are not locked.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from grampus.tasks.failure import TaskFailure
from grampus.tasks.own_temporary import own_tmpdir

_PREFIX = "grampus-kernel-"


@contextmanager
def socket_folder(max_bytes: int, *parents: str) -> Iterator[str]:
    """Yields the path of a new folder, with at most `max_bytes` bytes, and removes the folder
    afterwards. It is in the first of `parents` that allows it, else among the temporary files.

    Raises TaskFailure if there is no such folder."""
    # With Landlock, a team can't write to /tmp itself, but to the folder above its attempts' ones.
    shared = os.path.dirname(os.path.dirname(own_tmpdir())) or "/tmp"
    folder = _make_folder(max_bytes, (*parents, tempfile.gettempdir(), shared, "/tmp"))
    lock = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        _remove_abandoned(Path(folder).parent)
        yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)
        os.close(lock)


def _make_folder(max_bytes: int, parents: tuple[str, ...]) -> str:
    for parent in parents:
        with suppress(OSError):
            folder = os.path.abspath(tempfile.mkdtemp(prefix=_PREFIX, dir=parent))
            if len(os.fsencode(folder)) <= max_bytes:
                return folder
            os.rmdir(folder)
    raise TaskFailure(f"there is no folder for sockets with a path of at most {max_bytes} bytes")


def _remove_abandoned(parent: Path) -> None:
    for folder in parent.glob(f"{_PREFIX}*"):
        with suppress(OSError):  # It is in use, or that of another user, or just removed.
            lock = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                # An empty folder may be so new that its process has not locked it yet.
                if os.listdir(lock):
                    shutil.rmtree(folder)
            finally:
                os.close(lock)
