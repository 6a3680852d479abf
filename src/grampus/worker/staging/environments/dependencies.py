"""Provides the folders that attempts share: the environment that a task requires, its image, and
the files of its model.

They can take minutes, so they have no common time limit: a model fails when one of its parts does
not arrive in time, an environment when its installer takes too long.
"""

from __future__ import annotations

import asyncio
import math
import os
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import islice
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from grampus.clock import Clock
from grampus.domain.definition.requirements import environment_key, merged, model_key
from grampus.domain.huggingface import with_audio_library
from grampus.domain.model import Manifest
from grampus.domain.training.images import image_key
from grampus.domain.workflow import Notebook, Task
from grampus.errors import ServerUnreachable
from grampus.protocol import (
    EnvironmentState,
    Invocation,
    MakeEnvironment,
    Message,
    ModelFiles,
    PinScope,
)
from grampus.tasks.launch import PythonEnvironment
from grampus.worker.staging.blob_transfer import BlobTransfer, SendRequest
from grampus.worker.staging.checks.sealed_folder import SealedFolder
from grampus.worker.staging.checks.warnings import (
    are_inside_packages,
    describe_changed_environment,
    describe_changed_model,
)
from grampus.worker.staging.environments.environment_build import EnvironmentFailed
from grampus.worker.staging.environments.environments import (
    FAILURE_MS,
    MAX_REPORTED,
    Environments,
    Waiter,
)
from grampus.worker.staging.environments.images.sandbox import Image
from grampus.worker.staging.environments.images.store import Images
from grampus.worker.staging.environments.installed_packages import InstalledPackages
from grampus.worker.staging.environments.pinning import OWN_PYTHON, Pinning
from grampus.worker.staging.model_files import FetchBlob, ModelFolders, model_variables

#: How long one part of a model may take to arrive.
PART_TIMEOUT_S = 600.0
_ENVIRONMENT, _MODEL, _IMAGE = "environment:", "model:", "image:"


class Dependencies(Struct, frozen=True):
    """The environment and the model that one attempt uses until it is over."""

    environment: PythonEnvironment | None = None
    #: Environment variables with the path, name and version of the model.
    variables: dict[str, str] = {}
    #: For `SharedFolders.release`, and for the journal.
    names: tuple[str, ...] = ()
    image: Image | None = None
    #: None also if an earlier process has launched the attempt.
    environment_seal: SealedFolder | None = None
    model_seal: SealedFolder | None = None

    @property
    def python(self) -> str:
        return sys.executable if self.environment is None else self.environment.python

    def are_untouched(self) -> bool:
        """Returns False if a program may have changed the environment or the model."""
        seals = self.environment_seal, self.model_seal
        return all(seal is None or seal.is_untouched() for seal in seals)

    def check(self) -> bool:
        """Returns False if a program has changed one of the two. It blocks."""
        return all(seal.check() for seal in (self.environment_seal, self.model_seal) if seal)

    def describe_changes(self) -> list[str]:
        """Returns a warning for each of the two that a program has changed. It blocks."""
        warnings = []
        seal = self.environment_seal
        if seal is not None and not seal.check():
            if len(seal.exposed_runs) > 1 or not are_inside_packages(seal.added):
                warnings.append(describe_changed_environment(seal.difference))
        if self.model_seal is not None and not self.model_seal.check():
            warnings.append(describe_changed_model(self.model_seal.difference))
        return warnings

    @property
    def has_image(self) -> bool:
        """Unlike `image`, this is also known if an earlier process has launched the attempt."""
        return any(name.startswith(_IMAGE) for name in self.names)


class _Asked(Struct, frozen=True):
    """The state of an environment that a server has requested."""

    state: EnvironmentState
    #: Hash of the manifest of its model, and all that both require.
    model: str | None = None
    requires: tuple[str, ...] = ()
    #: When it failed, in wall ms.
    at: int = 0
    is_image: bool = False
    scope: PinScope | None = None


#: Most attempts have no dependencies.
NONE = Dependencies()


async def _no_servers(message: Message, timeout_s: float) -> Message:
    raise ServerUnreachable("no server is connected")


class SharedFolders:
    """The environments and models of a worker. Use it from one event loop."""

    def __init__(
        self,
        folder: Path,
        env: Mapping[str, str],
        clock: Clock,
        blob_path: Callable[[str], str],
        on_change: Callable[[], None] = lambda: None,
        request: SendRequest = _no_servers,
        transfer: BlobTransfer | None = None,
    ) -> None:
        """`env` are the variables of an installer. `folder` is that of the worker. `on_change` is
        called when the making of an environment begins or ends."""
        disk = None if transfer is None else transfer.disk
        self.environments = Environments(folder / "environments", env, clock, on_change, disk)
        #: Lists that need no environment.
        self._installed = InstalledPackages()
        self._pinning = Pinning(self.environments, self._installed, request)
        #: Descriptions of what attempts wait for, by their number.
        self._waiting: dict[int, str] = {}
        self._on_change = on_change
        self._clock = clock
        #: Environments that servers have requested, by the name in the request.
        self._asked: dict[str, _Asked] = {}
        #: Names of the requests that are being worked on.
        self._requested: set[str] = set()
        self._models = ModelFolders(folder / "models", clock, blob_path, on_change, transfer)
        self._images = Images(folder / "images", os.environ, clock, on_change, disk)
        if disk is not None:
            disk.stores += (
                self.environments.list_idle,
                self._models.list_idle,
                self._images.list_idle,
            )
        self.image_support = self._images.support

    def take_now(
        self, invocation: Invocation, task: Task, since: float = -math.inf
    ) -> Dependencies | None:
        """Returns the dependencies of an attempt, or None if one of them has to be made or checked
        first. `since` is `Since.data`. Raises EnvironmentFailed, OSError."""
        if invocation.model is None and not task.requires and task.image is None:
            return NONE
        taken = self._acquire(invocation, task, since)
        if taken is None or taken.are_untouched():
            return taken
        self.release(taken.names)
        return None

    async def _take_checked(
        self, invocation: Invocation, task: Task, since: float
    ) -> Dependencies | None:
        """Like `take_now`, but looks for changes where that gives up."""
        while (taken := self._acquire(invocation, task, since)) is not None:
            try:
                if await asyncio.to_thread(taken.check):
                    await self.environments.save_stamps()
                    return taken
            except BaseException:
                self.release(taken.names)
                raise
            self.release(taken.names)
        return None

    def _acquire(self, invocation: Invocation, task: Task, since: float) -> Dependencies | None:
        """Returns None if one of them is missing, or is known to have changed."""
        names: list[str] = []
        variables: dict[str, str] = {}
        manifest = model_seal = environment_seal = None
        try:
            if invocation.model is not None:
                found = self._models.acquire(invocation.model.manifest, since)
                if found is None:
                    return None
                names.append(_MODEL + found.claim)
                model_seal = found.seal
                variables = model_variables(invocation.model, found.path, found.manifest)
                # A program of the user brings its own packages.
                manifest = found.manifest if task.model is None else None
            if task.image is not None:
                image = self._images.acquire(_image_key(invocation, task.image))
                if image is None:
                    return None
                names.append(_IMAGE + image.claim)
                taken = Dependencies(None, variables, tuple(names), image, model_seal=model_seal)
                names = []
                return taken
            environment = None
            requires = _requirements(task.requires, manifest)
            variant = self._pinning.find(requires, invocation.pins) if requires else OWN_PYTHON
            if variant is None:
                return None
            if variant != OWN_PYTHON:
                environment = self.environments.acquire(requires, _purpose(task), variant)
                if environment is None:
                    return None
                claim, environment_seal = self.environments.claim(requires, variant)
                names.append(_ENVIRONMENT + claim)
            taken = Dependencies(
                environment, variables, tuple(names), None, environment_seal, model_seal
            )
            names = []
            return taken
        finally:
            self.release(names)

    async def take(
        self,
        n: int,
        invocation: Invocation,
        task: Task,
        bundle: Path | None,
        fetch: FetchBlob,
        since: float = -math.inf,
    ) -> Dependencies:
        """Makes the dependencies of attempt `n` if necessary, and returns them. Meanwhile `waiting`
        lists the attempt.

        `bundle`: folder with the files of the workflow. Raises EnvironmentFailed, BadModel,
        ServerUnreachable if a part of the model does not arrive in time, OSError, and what `fetch`
        raises."""

        name = f"{invocation.run}/{invocation.task}"
        tell = partial(self.set_waiting, n)
        try:
            while (taken := await self._take_checked(invocation, task, since)) is None:
                model = invocation.model
                if model is not None and not self._models.is_ready(model.manifest, since):
                    step = "checked" if model.manifest in self._models else "fetched"
                    tell(f"its model is being {step}")
                    await self._models.make(model.manifest, _in_time(fetch), since)
                    continue
                if task.model is not None:
                    model = None
                if task.image is not None:
                    tell(f"its image {task.image} is being pulled")
                    key, is_service = _image_key(invocation, task.image), task.endpoint is not None
                    with self._models.holding(invocation.model):
                        await self._images.make(key, task.image, may_repeat=is_service)
                    continue
                # Servers ask for no other installation while any variant of the list is ready.
                is_ready = self.states().get(environment_key(task.requires)) == "ready"
                waiter = Waiter(name, task.endpoint is None and not is_ready)
                with self._models.holding(invocation.model):
                    _, scope = await self._make(
                        task.requires, model, invocation.pins, bundle, fetch, waiter, tell
                    )
                invocation = replace(invocation, pins=scope)
        finally:
            tell("")
        return taken

    async def _make(
        self,
        requires: Sequence[str],
        model: ModelFiles | None,
        scope: PinScope | None,
        bundle: Path | None,
        fetch: FetchBlob,
        waiter: Waiter,
        tell: Callable[[str], None] = lambda what: None,
    ) -> tuple[Sequence[str], PinScope | None]:
        """Makes the environment for a task and its model. Returns its requirements, and a scope
        with their pins. `tell` is called with a description of each step. Raises as `take`."""
        manifest = None
        if model is not None:
            tell("its model is being fetched")
            manifest = await self._models.make(model.manifest, _in_time(fetch))
        lines = _requirements(requires, manifest)
        if not lines or self._pinning.find(lines, scope) is not None:
            return lines, scope
        if not await self._installed.check(lines):
            tell("its Python packages are being installed")
        with self._models.holding(model):
            if scope is not None:
                label = "" if model is None else f"{model.model}/{model.version}"
                scope = await self._pinning.provide(lines, scope, label, bundle, waiter)
            elif lines not in self._installed:
                await self.environments.make(lines, bundle, waiter)
        self._on_change()
        return lines, scope

    @contextmanager
    def working_on(self, request: MakeEnvironment) -> Iterator[bool]:
        """Reports an environment as being made during the block, so that servers do not ask for it
        again. Yields False if an earlier request for it is being worked on."""
        name = request.name or environment_key(request.requires)
        if name in self._requested:
            yield False
            return
        self._requested.add(name)
        try:
            yield True
        finally:
            self._requested.discard(name)
            self._on_change()

    async def make_for(
        self, request: MakeEnvironment, bundle: Path | None, fetch: FetchBlob
    ) -> None:
        """Makes an environment that a server has requested. `states` returns whether that has
        succeeded. Raises as `take`."""
        if request.name:
            self._asked[request.name] = _Asked("making")
            self._on_change()
        try:
            if request.image:
                await self._images.make(request.name, request.image)
            lines, scope = await self._make(
                request.requires, request.model, request.pins, bundle, fetch, Waiter()
            )
        except EnvironmentFailed:
            # `environments` reports the failures of its installations, and keeps the error.
            if request.name or environment_key(request.requires) not in self.environments.states():
                self.on_failed(request)
            raise
        if request.name:
            hash = None if request.model is None else request.model.manifest
            self._asked[request.name] = _Asked(
                "ready", hash, tuple(lines), 0, bool(request.image), scope
            )
            self._on_change()

    def on_failed(self, request: MakeEnvironment) -> None:
        """Reports a requested environment as failed. The tasks that need it can then start, and
        show the error to their users."""
        if request.name:
            self._asked[request.name] = _Asked("failed", at=self._clock.now())
            self._on_change()
        else:
            self.environments.on_failed(request.requires)

    def states(self) -> dict[str, EnvironmentState]:
        """Returns the environments that exist, are being made, or have failed within `FAILURE_MS`,
        by the names that servers have for them."""
        now = self._clock.now()
        for name, asked in list(self._asked.items()):
            is_old = asked.state == "failed" and not 0 <= now - asked.at < FAILURE_MS
            if is_old or (asked.state == "ready" and not self._has(name, asked)):
                del self._asked[name]
        for name in list(self._asked)[:-MAX_REPORTED]:
            del self._asked[name]
        named = {name: asked.state for name, asked in self._asked.items()}
        installed = map(environment_key, self._installed.lists())
        states = self.environments.states() | dict.fromkeys(installed, "ready") | named
        return states | dict.fromkeys(islice(self._requested, MAX_REPORTED), "making")

    def model_states(self) -> dict[str, EnvironmentState]:
        """Returns the models on the disk, so that the leader can send their work here."""
        return {model_key(hash): "ready" for hash in self._models.manifests()[-MAX_REPORTED:]}

    def _has(self, name: str, asked: _Asked) -> bool:
        """Returns True if what a request has asked for still exists."""
        if asked.is_image:
            return name in self._images
        if asked.model is not None and asked.model not in self._models:
            return False
        requires = asked.requires
        return not requires or self._pinning.find(requires, asked.scope) is not None

    def keep(self, names: Iterable[str]) -> None:
        """Adds an attempt that an earlier process has launched. `names` are those of its
        dependencies."""
        for name in names:
            if name.startswith(_MODEL):
                self._models.keep(name.removeprefix(_MODEL))
            elif name.startswith(_IMAGE):
                self._images.keep(name.removeprefix(_IMAGE))
            else:
                self.environments.keep(name.removeprefix(_ENVIRONMENT))

    def release(self, names: Iterable[str]) -> None:
        """Removes an attempt. `names` are those of its dependencies."""
        for name in names:
            if name.startswith(_MODEL):
                self._models.release(name.removeprefix(_MODEL))
            elif name.startswith(_IMAGE):
                self._images.release(name.removeprefix(_IMAGE))
            else:
                self.environments.release(name.removeprefix(_ENVIRONMENT))

    def set_waiting(self, n: int, what: str) -> None:
        """Records what attempt `n` waits for; "" if it does not wait any more."""
        if what == self._waiting.get(n, ""):
            return
        if what:
            self._waiting[n] = what
        else:
            del self._waiting[n]
        self._on_change()

    def waiting(self) -> dict[int, str]:
        """Returns what is being done for the first `MAX_REPORTED` attempts that wait for it, by
        number."""
        return dict(islice(self._waiting.items(), MAX_REPORTED))

    def close(self) -> None:
        self.environments.close()
        self._images.close()


def _image_key(invocation: Invocation, image: str) -> str:
    return image_key(image, invocation.workflow, invocation.version)


def _in_time(fetch: FetchBlob) -> FetchBlob:
    """Returns `fetch` with a time limit for each part of a model."""

    async def fetch_part(hash: str) -> None:
        try:
            async with asyncio.timeout(PART_TIMEOUT_S):
                await fetch(hash)
        except TimeoutError:
            text = f"a part of the model did not arrive within {PART_TIMEOUT_S / 60:g} minutes"
            raise ServerUnreachable(text) from None

    return fetch_part


def _requirements(requires: Sequence[str], manifest: Manifest | None) -> Sequence[str]:
    """Returns the requirements of a task and its model together. Raises EnvironmentFailed if they
    are invalid."""
    if manifest is None:
        return requires
    try:
        return merged(requires, with_audio_library(manifest))
    except ValueError as error:
        raise EnvironmentFailed(f"requires: {error}") from None


def _purpose(task: Task) -> str:
    """Returns the `purpose` for `link_packages`: it determines what the process can import from the
    worker's installation besides Grampus."""
    if isinstance(task.action, Notebook):
        return "kernel"
    return "model" if task.only_predicts else ""
