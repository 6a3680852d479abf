"""Gives a worker the copy of its release, and looks after it while the worker runs."""

from __future__ import annotations

import asyncio
import logging
import os
import shutil
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from pathlib import Path

from grampus.clock import SystemClock
from grampus.system import kept_release
from grampus.system.user_folders import SERVICE, data_folder, home_folder
from grampus.worker.release import users
from grampus.worker.release.files import Installation, is_intact

log = logging.getLogger("grampus.worker")

#: A new copy must not take the last room on a disk.
MIN_FREE_BYTES = 256 << 20
#: Seconds between two looks at the copies, and how many looks pass before every file is checked.
INTERVAL_S, LOOKS_PER_CHECK = 5, 12
#: Any other file system may be shared with machines whose locks this one can't see.
_LOCAL = "bcachefs btrfs ext2 ext3 ext4 f2fs overlay tmpfs xfs zfs".split()


def keep_release(folder: Path, stack: AsyncExitStack) -> ReleaseKeeper:
    """Makes this process and its attempts use a copy until `stack` is closed. `folder` is the
    worker's."""
    keeper = ReleaseKeeper(kept_release.PACKAGE, stores(os.environ, folder))
    stack.callback(keeper.close)
    if keeper.copy is not None:
        stack.enter_context(kept_release.using(str(keeper.copy)))
    return keeper


def stores(environ: Mapping[str, str], folder: Path) -> list[Path]:
    """Returns the folders for copies, the best first. All nodes of an account share one, so only
    the first start of a release has to copy it. It isn't among the caches, which people delete."""
    found, data = [], data_folder(environ, home_folder(environ))
    shared = data.with_name("grampus-releases").resolve()
    if data != SERVICE and _file_system_of(shared) in _LOCAL:
        found.append(shared)
    found.append(folder.resolve() / "releases")
    return [each for each in found if os.pathsep not in str(each)]  # PYTHONPATH can't name those.


def _file_system_of(path: Path) -> str:
    kinds = {}
    with suppress(OSError):
        for line in os.fsdecode(Path("/proc/self/mounts").read_bytes()).splitlines():
            _, place, kind, *_ = line.split(" ")
            kinds[place.replace(r"\040", " ")] = kind
    return next((kinds[str(each)] for each in (path, *path.parents) if str(each) in kinds), "")


class ReleaseKeeper:
    """Holds a copy of `package` in the first of `stores` that works."""

    def __init__(self, package: str, stores: Sequence[Path]) -> None:
        self._package = package
        self._lock: int | None = None
        self._has_warned = False
        #: None if there is no room for one. Attempts then use the installation itself.
        self.copy: Path | None = None
        reason = "the paths of its folders contain a colon"
        for store in stores:
            try:
                self.copy = self._open(store)
                return
            except OSError as error:
                reason = str(error)
        log.warning(
            "this worker can't keep a copy of Grampus for its tasks, so stop them before you"
            " upgrade it: %s", reason,
        )  # fmt: skip

    def _open(self, store: Path) -> Path:
        # With `sudo -E`, root would leave folders in a home whose owner can't use them.
        nearest = next(each for each in (store, *store.parents) if each.exists())
        if nearest.stat().st_uid not in (0, os.geteuid()):
            raise OSError(f"{nearest} belongs to another user")
        installation = Installation(self._package)
        copy = installation.copy_in(store)
        if not copy.exists() and shutil.disk_usage(nearest).free < MIN_FREE_BYTES:
            raise OSError(f"{nearest} has less than {MIN_FREE_BYTES >> 20} MiB free")
        store.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._hold(copy)
        try:
            installation.fill(copy)
        except OSError:
            self.close()
            users.remove_if_unused(copy)
            raise
        return copy

    def _hold(self, copy: Path) -> None:
        lock = users.hold(copy)
        self.close()
        self._lock = lock

    def close(self) -> None:
        lock, self._lock = self._lock, None
        if lock is not None:
            os.close(lock)

    async def run(self) -> None:
        """Runs until it is cancelled."""
        looks = 0
        while True:
            await asyncio.sleep(INTERVAL_S)
            looks += 1
            await asyncio.to_thread(self.look, checks_files=looks % LOOKS_PER_CHECK == 0)

    def look(self, *, checks_files: bool) -> None:
        """Repairs this worker's copy, and removes those that are no longer needed."""
        if (copy := self.copy) is None:
            return
        try:
            is_gone = not (copy / kept_release.ORIGIN).exists()
            if is_gone or (checks_files and not is_intact(copy)):
                self._repair(copy)
            self._hold(copy)  # Another worker may have made the folder again.
            users.remove_unused(copy, SystemClock().now() / 1000)
        except OSError as error:
            if not self._has_warned:
                log.warning("restart this worker to renew its copy of Grampus: %s", error)
            self._has_warned = True

    def _repair(self, copy: Path) -> None:
        installation = Installation(self._package)
        if installation.copy_in(copy.parent) != copy:
            raise OSError(f"{copy} was changed, and another release is installed now")
        # A worker has to notice that its own folder is gone, so that one isn't made again.
        copy.parent.mkdir(mode=0o700, parents=copy.parent.name != "releases", exist_ok=True)
        self._hold(copy)
        installation.fill(copy)
        log.warning("something had changed the copy of Grampus in %s, which is now repaired", copy)
