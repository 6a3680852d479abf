"""Makes and keeps the Python environments of a worker: one for each list of requirements and
*variant*. The variant is the digest of the list's pins, or "" if it was installed without any.

The first attempt that needs an environment starts its installation, and all others wait for the
same one. An installation writes to a folder with a name of its own, which is used only when it is
complete. So an interrupted one has no effect, and the next process begins again.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import os
import shutil
import sys
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

from grampus.clock import Clock
from grampus.domain.definition.pins import Pins, digest_of
from grampus.domain.definition.requirements import environment_key
from grampus.protocol import EnvironmentState
from grampus.system.side_work import contained
from grampus.tasks.launch import PythonEnvironment
from grampus.worker.disk.idle import Idle
from grampus.worker.disk.owner import Disk
from grampus.worker.staging.checks.sealed_folder import SealedFolder
from grampus.worker.staging.environments.cached_wheels import CachedWheels
from grampus.worker.staging.environments.environment_build import (
    Build,
    EnvironmentFailed,
    checked_pins,
    connect,
    environment_in,
    interpreter,
)
from grampus.worker.staging.environments.pin_files import installed_pins
from grampus.worker.staging.kept_folders import MARK_FILES, KeptFolders, size_of

log = logging.getLogger("grampus.worker")

#: Size limit of all environments together, in bytes. Those in use stay in any case.
MAX_BYTES = 20 << 30
#: How many installations run at a time. They need the processors that tasks use too.
MAX_INSTALLATIONS = 2
_MAX_TRIES = 3
#: Maximum number of environments that a worker reports. These are the newest ones.
MAX_REPORTED = 200
#: For this time a failure is reported to servers. They assign the tasks that have waited for the
#: installation, which fail at once, and ask for another installation before a retry.
FAILURE_MS = 10_000
#: For this time an attempt with a slot gets the error of the last installation, and starts no other
#: one. It may have been assigned just before the end of `FAILURE_MS`.
REMEMBERED_MS = 60_000

T = TypeVar("T")
#: Creates and fills a new environment, and returns its pins.
_Fill = Callable[[Build, Path], Awaitable[Pins | None]]


class Waiter(NamedTuple):
    """The attempt that needs an environment."""

    #: `<run>/<task>`
    task: str = ""
    #: True if an installation that has just failed is not repeated for it, because the servers ask
    #: for another one before its retry.
    takes_last_failure: bool = False


NOBODY = Waiter()


class Environments:
    """The environments of a worker. Use it from one event loop."""

    def __init__(
        self,
        folder: Path,
        env: Mapping[str, str],
        clock: Clock,
        on_change: Callable[[], None] = lambda: None,
        disk: Disk | None = None,
    ) -> None:
        """`env` are the variables of an installer. `on_change` is called when `states` returns
        something else."""
        self._folder, self._disk = folder, disk
        # With links, a change in one environment would reach uv's cache, and all others.
        self._env = {**env, "UV_LINK_MODE": "copy"}
        self._wheels = CachedWheels(folder, env)
        self._seals: dict[Path, SealedFolder] = {}
        self._clock = clock
        self._on_change = on_change
        self._kept = KeptFolders(folder / "made", clock, MAX_BYTES)
        self._builds: dict[str, asyncio.Task[Pins | None]] = {}
        self._tasks: set[asyncio.Task[Any]] = set()
        self._slots = asyncio.Semaphore(MAX_INSTALLATIONS)
        #: Failed installations by name: wall time in ms, the error, and the tasks that have got it.
        #: With None as the error, the next task starts another installation.
        self._failures: dict[str, tuple[int, EnvironmentFailed | None, set[str]]] = {}
        #: Folders from which environments import Grampus, by purpose; see `link_packages`.
        self._packages: dict[str, str] = {}
        self._connected: set[Path] = set()
        self._closed = False

    def has(self, requires: Sequence[str], variant: str = "") -> bool:
        return self.name(requires, variant) in self._kept

    def acquire(
        self, requires: Sequence[str], purpose: str = "", variant: str = ""
    ) -> PythonEnvironment | None:
        """Returns an environment and adds a user, or None if it has to be made first. `purpose` is
        that of `link_packages`. Raises OSError."""
        path = self._kept.path(name := self.name(requires, variant))
        if path is None:
            return None
        if path not in self._seals:
            self._seals[path] = _seal(path, self._kept.stamp(name))
        # The Python from which it was made may be gone too.
        if self._seals[path].difference or not os.path.exists(interpreter(path)):
            path = self._replace(name, path)
            if path is None:
                return None
        self._kept.acquire(name)
        try:
            if path not in self._connected:
                # Another installation of Grampus may have made it.
                connect(path, self._link(""))
                self._connected.add(path)
            return environment_in(path, self._link(purpose))
        except BaseException:
            self._kept.release(name)
            raise

    def _replace(self, name: str, changed: Path) -> Path | None:
        """Returns an unused copy of an environment that only has to be cleaned, if there is one.
        Some packages write a file beside their code whenever they are imported."""
        self._kept.retire(name)
        if not self._seals[changed].added:
            self._seals.pop(changed).close()
        for path in self._kept.unused_retired(name):
            seal = self._seals.get(path)
            if seal is not None and seal.added and os.path.exists(interpreter(path)):
                self._kept.reinstate(path)
                seal.clean_later()
                return path
        log.warning("the environment %s has changed, so it is made again", changed)
        return None

    def claim(self, requires: Sequence[str], variant: str) -> tuple[str, SealedFolder]:
        """Returns the claim and the seal of the environment that `acquire` has just returned."""
        name = self.name(requires, variant)
        path = self._kept.path(name)
        assert path is not None
        return self._kept.claim(name), self._seals[path]

    async def save_stamps(self) -> None:
        """Stores the first stamps of environments that 0.4.0 has made. Raises OSError."""
        for name in self._kept.names():
            path = self._kept.path(name)
            seal = None if path is None else self._seals.get(path)
            if path and seal and seal.stamp and not self._kept.stamp(name):
                size = await asyncio.to_thread(size_of, path)
                if self._kept.path(name) == path:
                    self._kept.add(name, path, size, seal.stamp)

    def name(self, requires: Sequence[str], variant: str = "") -> str:
        """Returns the name of an environment. It differs for each Python, because packages do."""
        python = f"{sys.version}\n{sys.base_prefix}"
        parts = environment_key(requires), variant, hashlib.sha256(python.encode()).hexdigest()[:8]
        return "-".join(filter(None, parts))

    def _link(self, purpose: str) -> str:
        if purpose not in self._packages:
            # Imported here, because few workers need it and it takes a part of their start.
            from grampus.worker.staging.environments.worker_packages import link_packages

            self._packages[purpose] = link_packages(self._folder, purpose)
        return self._packages[purpose]

    def keep(self, name: str) -> None:
        """Adds a user, for an attempt that an earlier process has launched."""
        self._kept.acquire(name)

    def release(self, name: str) -> None:
        """Removes a user."""
        self._kept.release(name)

    def states(self) -> dict[str, EnvironmentState]:
        """Returns the environments that exist, are being made, or have failed within `FAILURE_MS`,
        by the name that servers have for them. That is the same for all variants of a list."""
        found: dict[str, EnvironmentState] = {}
        now = self._clock.now()
        for name, (at, _, _) in list(self._failures.items()):
            if 0 <= now - at < FAILURE_MS:
                found[name] = "failed"
            elif not 0 <= now - at < REMEMBERED_MS:
                del self._failures[name]
        found |= dict.fromkeys(self._builds, "making")
        own = self.name(())[-9:]
        states: dict[str, EnvironmentState] = {}
        for name in self._kept.names():
            if name.endswith(own):
                states.pop(_list_of(name), None)  # The newest variant decides the order.
                states[_list_of(name)] = "ready"
        # A variant that is missing must not hold up the tasks of one that exists.
        states |= {_list_of(n): state for n, state in found.items() if _list_of(n) not in states}
        return dict(list(states.items())[-MAX_REPORTED:])

    async def read_pins(self, requires: Sequence[str]) -> Pins | None:
        """Returns what the environment without pins contains, or None if there is none."""
        path = self._kept.path(self.name(requires))
        if path is None or not os.path.exists(interpreter(path)):  # noqa: ASYNC240
            return None
        return await asyncio.to_thread(checked_pins, installed_pins(path))

    async def make(
        self,
        requires: Sequence[str],
        source: Path | None,
        waiter: Waiter = NOBODY,
        pins: Pins | None = None,
    ) -> None:
        """Waits until the environment exists. Starts its installation if none is running.

        `source`: folder to which paths in `requires` are relative. Raises EnvironmentFailed,
        OSError."""

        async def fill(build: Build, folder: Path) -> Pins | None:
            await build.create(pins)
            await build.install(pins)
            return pins

        name = self.name(requires, _variant(pins))
        if name not in self._kept:
            await self._wait_for(name, requires, source, waiter, fill)

    async def resolve(
        self,
        requires: Sequence[str],
        source: Path | None,
        waiter: Waiter,
        label: str,
        is_refresh: bool,
        preferred: Pins = (),
    ) -> Pins:
        """Like `make`, for the `preferred` or else the newest versions, which it returns. Calls
        with the same `label` share one installation, and its failure."""

        async def fill(build: Build, folder: Path) -> Pins:
            await build.create()
            pins = await build.resolve(is_refresh, preferred)
            if pins is None:
                await build.install(preferred or None, is_refresh)
                return await asyncio.to_thread(checked_pins, installed_pins(folder))
            if not self.has(requires, digest_of(pins)):
                await build.install(pins)
            return pins

        pins = await self._wait_for(self.name(requires, label), requires, source, waiter, fill)
        assert pins is not None
        return pins

    async def _wait_for(
        self, name: str, requires: Sequence[str], source: Path | None, waiter: Waiter, fill: _Fill
    ) -> Pins | None:
        if waiter.takes_last_failure:
            self._raise_last_failure(name)
        self._raise_known(name, waiter.task)
        if name not in self._builds:
            self._builds[name] = self._start_task(self._build(name, requires, source, fill))
            self._on_change()
        try:
            return await asyncio.shield(self._builds[name])
        except EnvironmentFailed:
            self._raise_known(name, waiter.task)
            raise

    def on_failed(self, requires: Sequence[str]) -> None:
        """Reports this environment as failed after an error that was not one of the installer. The
        tasks that need it can then start, although it does not exist, and find the error."""
        self._failures[self.name(requires)] = self._clock.now(), None, set()
        self._on_change()

    def _raise_last_failure(self, name: str) -> None:
        """Raises the error of the last installation, if that has failed a short time ago."""
        at, error, _ = self._failures.get(name, (0, None, None))
        if error is not None and 0 <= self._clock.now() - at < REMEMBERED_MS:
            raise EnvironmentFailed(str(error), error.log)

    def _raise_known(self, name: str, task: str) -> None:
        """Raises the error of an installation that has just failed, once for each endpoint."""
        if name not in self._failures:
            return
        at, error, told = self._failures[name]
        if (
            error is not None
            and task
            and task not in told
            and 0 <= self._clock.now() - at < FAILURE_MS
        ):
            told.add(task)
            raise EnvironmentFailed(str(error), error.log)

    async def _build(
        self, name: str, requires: Sequence[str], source: Path | None, fill: _Fill
    ) -> Pins | None:
        # The path stays short, because the scripts of packages have it in their first line.
        folder = self._kept.folder / f"{self.name(requires)}.{os.urandom(4).hex()}"
        is_kept = False
        listed = ", ".join(requires)
        try:
            async with self._slots:
                with contained("removing old environments"):
                    await self._remove_old()
                began = self._clock.ticks()
                log.info("an environment is being made: %.200s", listed)
                install = partial(self._install, folder, requires, source, fill)
                pins = await (install() if self._disk is None else self._disk.build(install))
                self._failures.pop(name, None)
                if self.has(requires, _variant(pins)):
                    return pins  # `fill` may have left the folder empty.
                size = await asyncio.to_thread(size_of, folder)
                seal = _seal(folder, "")
                await asyncio.to_thread(seal.check)
                if not self.has(requires, _variant(pins)):
                    self._kept.add(self.name(requires, _variant(pins)), folder, size, seal.stamp)
                    self._seals[folder] = seal
                    is_kept = True
                took = (self._clock.ticks() - began) / 1000
                log.info("it took %.1f s, and %d MiB: %.200s", took, size >> 20, listed)
                return pins
        except EnvironmentFailed as error:
            log.warning("an environment cannot be made: %.200s: %s", listed, error)
            self._failures[name] = self._clock.now(), error, set()
            raise
        finally:
            del self._builds[name]
            if not is_kept and not self._closed:
                self._start_task(_remove(folder))
            self._on_change()

    async def _install(
        self, folder: Path, requires: Sequence[str], source: Path | None, fill: _Fill
    ) -> Pins | None:
        """Starts over if it may have taken a changed package from uv's cache."""
        for tries in range(_MAX_TRIES):
            await _remove(folder)
            before = await asyncio.to_thread(self._wheels.list)
            build = Build(folder, requires, source, self._env)
            try:
                pins = await fill(build, folder)
            except EnvironmentFailed as error:
                is_last = tries == _MAX_TRIES - 1
                if is_last or not await asyncio.to_thread(self._wheels.remove_refused, error.log):
                    raise
            else:
                if await asyncio.to_thread(self._wheels.were_intact, folder, before):
                    return pins
        raise EnvironmentFailed("packages keep changing in uv's cache: check the worker's disk")

    async def list_idle(self) -> list[Idle]:
        def on_evicted(path: Path) -> None:
            if path in self._seals:
                self._seals.pop(path).close()
            self._on_change()

        return self._kept.list_idle(on_evicted)

    async def _remove_old(self) -> None:
        for path in self._kept.take_old():
            if path in self._seals:
                self._seals.pop(path).close()
            await _remove(path)

    def _start_task(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._on_done)
        return task

    def _on_done(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            # All waiting attempts have got the exception. If there were none, asyncio would log it.
            task.exception()

    def close(self) -> None:
        """Ends all installations. The next process of the worker removes what they have left."""
        self._closed = True
        for task in list(self._tasks):
            task.cancel()


def _seal(folder: Path, stamp: str) -> SealedFolder:
    """Leaves out what the worker itself writes later, and the lock that any call of uv opens."""
    own = {*MARK_FILES, "/.lock"}
    for site in folder.glob("lib/python*/site-packages"):
        own.update(f"/{site.relative_to(folder)}/grampus_worker.{end}" for end in ("pth", "new"))
    return SealedFolder(str(folder), stamp, own)


def _variant(pins: Pins | None) -> str:
    return "" if pins is None else digest_of(pins)


def _list_of(name: str) -> str:
    return name.partition("-")[0]


async def _remove(path: Path) -> None:
    """Removes a folder, beginning with its interpreter: without it, the rest of an interrupted
    removal is never used as an environment."""
    with suppress(OSError):
        os.unlink(interpreter(path))
    await asyncio.to_thread(shutil.rmtree, path, True)
