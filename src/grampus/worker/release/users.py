"""Records who uses a copy of a release, and removes the copies that nobody will need again.

A worker holds a shared lock on its copy. Its attempts outlive it, perhaps under the warden of
another release, so it also leaves a link to the lock file of each warden that it connects to.
That file stays locked until the warden's last process has ended.
"""

from __future__ import annotations

import fcntl
import os
from contextlib import suppress
from pathlib import Path

from grampus.system.kept_release import ORIGIN
from grampus.worker.process import file_tree

#: Another installation's copy is kept for its next start for this long.
UNUSED_S = 30 * 86_400
_WARDEN, _REMOVED = "warden-", "removed-"


def hold(copy: Path) -> int:
    """Creates the folder, and protects it until the returned descriptor is closed. Raises
    OSError."""
    copy.mkdir(exist_ok=True)
    descriptor = os.open(copy, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
        os.utime(copy)  # This also fails if it was removed just before the lock.
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def hold_for_warden(copy: Path, instance: str, lock: Path) -> None:
    """Protects a copy while this warden has any process. Raises OSError."""
    with suppress(FileExistsError):
        (copy / f"{_WARDEN}{instance}").symlink_to(lock.absolute())


def remove_unused(own: Path, now: float) -> None:
    """Removes the outdated copies beside the one of this worker. `now` is in seconds."""
    _live_wardens(own)
    for copy in own.parent.glob("*-*"):
        with suppress(OSError):  # Another worker may be removing it.
            if copy.name.startswith(_REMOVED):
                file_tree.remove(str(copy))
            elif copy != own and _is_outdated(copy, own, now):
                remove_if_unused(copy)


def _is_outdated(copy: Path, own: Path, now: float) -> bool:
    is_replaced = copy.name.partition("-")[0] == own.name.partition("-")[0]
    if is_replaced or now - copy.stat().st_mtime > UNUSED_S:
        return True
    package = (copy / ORIGIN).read_bytes().partition(b"\n")[0]
    return not os.path.isdir(package)


def remove_if_unused(copy: Path) -> None:
    """Raises OSError."""
    removed = copy.with_name(_REMOVED + os.urandom(8).hex())
    descriptor = os.open(copy, os.O_RDONLY)
    try:
        if not _try_lock(descriptor, fcntl.LOCK_EX) or _live_wardens(copy):
            return
        copy.rename(removed)
    finally:
        os.close(descriptor)
    file_tree.remove(str(removed))


def _live_wardens(copy: Path) -> list[Path]:
    """Returns the links of the wardens that still run, and deletes the others."""
    live = []
    for link in copy.glob(f"{_WARDEN}*"):
        if _is_running(link):
            live.append(link)
        else:
            link.unlink(missing_ok=True)
    return live


def _is_running(link: Path) -> bool:
    instance = link.name.removeprefix(_WARDEN).encode()
    try:
        with link.open("rb") as lock:
            is_its_lock = lock.read(len(instance)) == instance
            return is_its_lock and not _try_lock(lock.fileno(), fcntl.LOCK_SH)
    except (FileNotFoundError, NotADirectoryError):
        return False
    except OSError:
        return True  # Its disk fails, so nobody can tell.


def _try_lock(descriptor: int, kind: int) -> bool:
    try:
        fcntl.flock(descriptor, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
