"""Keeps the images of a worker, each exported into a folder, and the scratch folders of attempts.

Each version of a workflow pulls its image once, and then keeps using what it got. Attempts that
need the same one wait for one pull. Names of the same image share a folder.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import os
import shutil
import subprocess
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from grampus.clock import Clock
from grampus.system.side_work import contained
from grampus.system.team_files import is_team_path
from grampus.tasks.installer.process import bound_to_parent
from grampus.worker.disk.idle import Idle
from grampus.worker.disk.owner import Disk
from grampus.worker.process.file_tree import remove
from grampus.worker.staging.environments.environment_build import EnvironmentFailed
from grampus.worker.staging.environments.environments import REMEMBERED_MS
from grampus.worker.staging.environments.images.engine import Engine, Inspected, find_engine, run
from grampus.worker.staging.environments.images.gpu_driver import missing_module_command
from grampus.worker.staging.environments.images.image_files import adapt, on_disk, with_home
from grampus.worker.staging.environments.images.sandbox import Bubblewrap, Image
from grampus.worker.staging.environments.images.support import ImageSupport, find_bubblewrap
from grampus.worker.staging.kept_folders import KeptFolders, size_of

log = logging.getLogger("grampus.worker")

#: Size limit of all images together, in bytes. Those in use stay in any case.
MAX_BYTES = 100 << 30
#: Maximum number of workflow versions whose image is remembered. The others pull again.
MAX_PULLED = 1000
#: For so many ms, the copy on this machine stands in for an image whose registry is unreachable.
FALLBACK_MS = 300_000
_VARIABLES = "variables.json"
#: With these prefixes, podman reads a path of the machine, outside any team's walls.
_FROM_PATH = ("dir:", "oci:", "oci-archive:", "docker-archive:", "tarball:", "sif:", "ostree:")


class _Pulled(msgspec.Struct, frozen=True):
    image: str
    found: Inspected
    #: Why the pull failed, or "", and when, in ms since boot.
    failure: str
    at: int


class Images:
    """The images of a worker. Use it from one event loop.

    A `key` is that of `domain.training.images.image_key`."""

    def __init__(
        self,
        folder: Path,
        environ: Mapping[str, str],
        clock: Clock,
        on_evicted: Callable[[], None] = lambda: None,
        disk: Disk | None = None,
    ) -> None:
        self._on_evicted, self._disk = on_evicted, disk
        self._folder = folder = folder.absolute()
        self._environ = environ
        self._clock = clock
        self._kept = KeptFolders(folder / "exported", clock, MAX_BYTES)
        (folder / "scratch").mkdir(mode=0o700, exist_ok=True)
        #: Scratch folders of earlier processes that no attempt has claimed.
        self._left = set(os.listdir(folder / "scratch"))
        self._bubblewrap: Bubblewrap | None = None
        self.support = ImageSupport(environ)
        self._pulled: dict[str, _Pulled] = {}
        #: Wall time in ms and error of failed pulls, by key.
        self._failures: dict[str, tuple[int, EnvironmentFailed]] = {}
        #: Running pulls by key, and running exports by the name of their folder.
        self._running: dict[str, asyncio.Task[None]] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    def __contains__(self, key: str) -> bool:
        pulled = self._pulled.get(key)
        if pulled is None or pulled.found.name not in self._kept:
            return False
        return not pulled.failure or self._clock.ticks() - pulled.at < FALLBACK_MS

    def acquire(self, key: str) -> Image | None:
        """Returns an image with a new scratch folder, or None if it has to be pulled first. Give
        its `claim` to `release`. Raises OSError."""
        if key not in self:
            return None
        pulled = self._pulled[key]
        name = pulled.found.name
        if self._bubblewrap is None or (path := self._kept.acquire(name)) is None:
            return None
        try:
            variables = msgspec.json.decode((path / _VARIABLES).read_bytes(), type=dict[str, str])
            variables = with_home(path / "root", variables, pulled.found.user)
        except (FileNotFoundError, msgspec.DecodeError):
            self._kept.forget(name)  # Somebody has deleted it.
            self._start(_remove(path))
            return None
        except OSError:
            self._kept.release(name)
            raise
        scratch = self._folder / "scratch" / os.urandom(8).hex()
        claim, description = f"{name}/{scratch.name}", pulled.found.describe(pulled.image)
        warning = pulled.failure and f"ran a cached image that may be outdated: {pulled.failure}"
        return Image(
            claim, path / "root", variables, scratch, self._bubblewrap, description, warning
        )

    def keep(self, claim: str) -> None:
        """Adds a user, for an attempt that an earlier process has launched."""
        name, _, scratch = claim.partition("/")
        self._kept.acquire(name)
        self._left.discard(scratch)

    def release(self, claim: str) -> None:
        """Removes a user, and its scratch folder."""
        name, _, scratch = claim.partition("/")
        self._kept.release(name)
        self._start(_remove(self._folder / "scratch" / scratch))

    async def list_idle(self) -> list[Idle]:
        return self._kept.list_idle(lambda path: self._on_evicted())

    async def make(self, key: str, image: str, *, may_repeat: bool = True) -> None:
        """Waits until the image is there. Without `may_repeat`, a pull that has just failed is not
        tried again. Raises EnvironmentFailed."""
        if key in self:
            return
        now = self._clock.now()
        self._failures = {k: f for k, f in self._failures.items() if now - f[0] < REMEMBERED_MS}
        if not may_repeat and key in self._failures:
            error = self._failures[key][1]
            raise EnvironmentFailed(str(error), error.log)
        await asyncio.shield(self._running.get(key) or self._start(self._pull(key, image), key))

    async def _pull(self, key: str, image: str) -> None:
        try:
            try:
                fetch = partial(self._fetch, image)
                pulled = await (fetch() if self._disk is None else self._disk.build(fetch))
            except OSError as error:
                raise EnvironmentFailed(f"image {image} cannot be unpacked: {error}") from None
        except EnvironmentFailed as error:
            log.warning("%s", error)
            self.support.check_again()
            self._failures[key] = self._clock.now(), error
            raise
        self._failures.pop(key, None)
        self._pulled[key] = pulled
        for old in list(self._pulled)[:-MAX_PULLED]:
            del self._pulled[old]

    async def _fetch(self, image: str) -> _Pulled:
        """Pulls and exports an image."""
        if image.startswith(_FROM_PATH) and is_team_path(str(self._folder)):
            raise EnvironmentFailed(
                f"image {image} is a path, which the worker doesn't open for an isolated team:"
                " push it to a registry, or ask an admin to import it with `podman load`"
            )
        program = find_engine(self._environ.get("PATH"))
        if program is None:
            raise EnvironmentFailed(
                f"image {image} cannot be pulled: install podman or docker on this worker"
            )
        if self._bubblewrap is None:
            self._bubblewrap = await find_bubblewrap(self._environ.get("PATH"), self._folder)
        engine = Engine(program, self._environ)
        found, failure = await engine.fetch(image)
        if failure:
            log.warning("%s; the copy on this machine is used", failure)
        if command := missing_module_command(self._environ.get("PATH")):
            try:
                await run(command, {}, "CUDA will not work in images: nvidia-modprobe failed")
            except EnvironmentFailed as error:
                log.warning("%s", error)
        if (name := found.name) not in self._kept:
            export = self._running.get(name)
            await asyncio.shield(export or self._start(self._export(engine, image, found), name))
        return _Pulled(image, found, failure, self._clock.ticks())

    async def _export(self, engine: Engine, image: str, found: Inspected) -> None:
        with contained("removing old images"):
            left, self._left = self._left, set()
            for path in (*self._kept.take_old(), *(self._folder / "scratch" / n for n in left)):
                await _remove(path)
        folder = self._kept.folder / f"{found.name}.{os.urandom(4).hex()}"
        root, began = folder / "root", self._clock.ticks()
        own = hashlib.sha256(os.fsencode(self._folder)).hexdigest()[:8]
        try:
            folder.mkdir(mode=0o700)
            root.mkdir()
            await engine.export(image, found, root, f"grampus-export-{own}-{found.name[:12]}")
            if not on_disk(root, "/bin/sh").is_file():
                raise EnvironmentFailed(f"image {image} has no /bin/sh: use one with a shell")
            await asyncio.to_thread(adapt, root, with_home(root, found.variables, found.user))
            (folder / _VARIABLES).write_bytes(msgspec.json.encode(found.variables))
            size = await asyncio.to_thread(size_of, folder)
            self._kept.add(found.name, folder, size)
        except (EnvironmentFailed, OSError):
            await _remove(folder)
            raise
        took = (self._clock.ticks() - began) / 1000
        log.info("image %s was unpacked in %.1f s, and takes %d MiB", image, took, size >> 20)

    def _start(self, work: Coroutine[Any, Any, None], name: str = "") -> asyncio.Task[None]:
        def on_done(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            self._running.pop(name, None)
            if not task.cancelled():
                task.exception()  # Those who wait have got it. Without any, asyncio would log it.

        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        if name:
            self._running[name] = task
        task.add_done_callback(on_done)
        return task

    def close(self) -> None:
        """Ends all pulls. The next process of the worker removes what they have left."""
        for task in list(self._tasks):
            task.cancel()


async def _remove(path: Path) -> None:
    """Removes a folder. An image loses its variables first, so that the rest of an interrupted
    removal is never used."""
    with suppress(OSError):
        (path / _VARIABLES).unlink()
    await asyncio.to_thread(_remove_tree, path)


def _remove_tree(path: Path) -> None:
    shutil.rmtree(path, ignore_errors=True)
    if is_team_path(str(path)):  # `chmod` would follow a link.
        remove(str(path))
    elif path.exists():  # A task has left read-only folders, as Go's cache has them.
        with suppress(OSError, subprocess.SubprocessError):
            command = bound_to_parent(["chmod", "-R", "u+rwX", str(path)])
            subprocess.run(command, capture_output=True, timeout=600, check=False)
        shutil.rmtree(path, ignore_errors=True)
