"""Keeps the MLflow process in step with the journal, and appends the changes that it makes.

Rule: a reply leaves only after its change is committed. If another server's change came first, the
request runs again on top of that.
"""

from __future__ import annotations

import asyncio
import importlib.metadata
import logging
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from grampus.api.backend import Backend
from grampus.api.experiments.process import MlflowProcess
from grampus.api.problems import unwrap_answer
from grampus.domain.tracking.mlflow_address import NO_MLFLOW
from grampus.domain.unused import UNUSED_MS
from grampus.errors import NotFound, Overloaded, Refused
from grampus.experiments import messages
from grampus.experiments.messages import EMPTY, TORN, Message, Reply
from grampus.experiments.views.listing import KeptPages
from grampus.ids import content_hash
from grampus.ledger.experiments import queries
from grampus.ledger.experiments.commands import (
    AttemptKey,
    Change,
    ChangeExperiments,
    FoldExperiments,
    Stage,
)
from grampus.ledger.models.commands import ModelCommand
from grampus.tasks.installer.extras import has_packages, install_extra, unsupported_versions

log = logging.getLogger("grampus.api")

#: A larger change is stored as a blob.
INLINE_BYTES = 8 * 1024
#: The journal is folded once its later entries have this size, and a quarter of the first one's.
FOLD_BYTES = 8 * 1024 * 1024
MAX_WAITING, WAIT_S = 128, 100.0
#: Applying a shorter journal takes a few seconds at most.
REBUILD_BYTES = 1024 * 1024
REBUILDING = "this server is rebuilding its copy of the experiments: try again, or use another one"
_STREAM_BYTES = 4 * 1024 * 1024


class BrokenMlflow(Refused):
    """This server is meant to have MLflow, but can't use it."""


async def read_blob(backend: Backend, hash: str) -> bytes:
    return b"".join([piece async for piece in backend.blobs.open(hash)])


async def write_blob(backend: Backend, data: bytes) -> str:
    async def pieces() -> AsyncIterator[bytes]:
        yield data

    hash = await asyncio.to_thread(content_hash, data)
    await backend.blobs.put(hash, pieces())
    return hash


def _version_to_build(built_file: Path) -> str:
    """Returns the installed version of MLflow, or "" if there is none or it has built the copy."""
    for package in ("mlflow-skinny", "mlflow"):
        with suppress(importlib.metadata.PackageNotFoundError):
            version = importlib.metadata.version(package)
            return "" if built_file.exists() and built_file.read_text() == version else version
    return ""


class Journal:
    def __init__(self, backend: Backend, folder: Path) -> None:
        self.backend = backend
        self.process = MlflowProcess(folder)
        self._position = EMPTY
        self._lock = asyncio.Lock()
        self._waiting = 0
        #: When the last request's turn ended, in ticks.
        self._used = 0
        #: The copy. It is known from the first turn on.
        self.file = folder
        #: Held while a list of experiments is read, which takes a thread.
        self.listing = asyncio.Lock()
        self.listed_pages = KeptPages()
        #: Names the version of MLflow with which the copy has caught up once.
        self._built_file = folder / "built-by"
        self.is_rebuilding = False

    async def require_support(self) -> None:
        """Raises Refused if this server has no MLflow address."""
        if self.process.is_running:
            return
        reads = self.backend.reads
        if problem := await asyncio.to_thread(unsupported_versions, "mlflow"):
            raise BrokenMlflow(f"{NO_MLFLOW}another MLflow on this server. {problem}")
        if not await asyncio.to_thread(has_packages, "mlflow"):
            has_experiments = any(await reads.query(queries.measure_journal))
            text = f"{NO_MLFLOW}MLflow on the servers: {install_extra('mlflow')}"
            raise BrokenMlflow(text) if has_experiments else Refused(text)

    async def rebuild(self) -> None:
        """Brings the copy of a new server, or of a new MLflow, up to date before anybody waits for
        it. It does nothing for a short journal."""
        reads = self.backend.reads
        if sum(await reads.query(queries.measure_journal)) < REBUILD_BYTES:
            return
        version = await asyncio.to_thread(_version_to_build, self._built_file)
        if not version:
            return
        await self.require_support()
        log.info("updating this server's copy of the experiments for MLflow %s", version)
        self.is_rebuilding, was_running = True, self.process.is_running
        try:
            async with self.turn():
                await asyncio.to_thread(self._built_file.write_text, version)
                if not (was_running or self._waiting):
                    await self.process.stop()  # It needs much memory.
        finally:
            self.is_rebuilding = False
        log.info("this server's copy of the experiments is up to date")

    @property
    def is_unused(self) -> bool:
        """True if the process runs, although no request has needed it for a long time."""
        if not self.process.is_running or self._lock.locked() or self._waiting:
            return False
        return self.backend.clock.ticks() - self._used >= UNUSED_MS

    async def stop_if_unused(self) -> None:
        """A request that arrives meanwhile waits for its turn, and starts the next process."""
        if self.is_unused:
            async with self._lock:
                await self.process.stop()

    @asynccontextmanager
    async def turn(self, is_use: bool = True) -> AsyncIterator[None]:
        """Gives sole use of the process, with all changes that were acknowledged before. The
        server's own upkeep doesn't count as use."""
        busy = Overloaded("too many MLflow requests are waiting on this server: try again")
        if self.is_rebuilding:
            busy = Overloaded(REBUILDING)
        if self._waiting >= MAX_WAITING:
            raise busy
        self._waiting += 1
        try:
            async with asyncio.timeout(WAIT_S):
                await self._lock.acquire()
        except TimeoutError:
            raise busy from None
        finally:
            self._waiting -= 1
        try:
            if not self.process.is_running:
                await self.process.start()
                self.file = Path(os.fsdecode((await self.ask(messages.Locate())).body))
            await self.backend.barrier()
            await self._catch_up()
            yield
        finally:
            if is_use:
                self._used = self.backend.clock.ticks()
            self._lock.release()

    async def ask(self, message: Message) -> Reply:
        reply = await self.process.ask(message)
        self._position = reply.position
        return reply

    async def _catch_up(self) -> None:
        while True:
            changes = await self.backend.reads.query(queries.read_changes, *self._position)
            if changes is None:
                await self.ask(messages.Clear())
                continue
            pieces: list[bytes] = []
            for change in changes:
                if change.data:
                    pieces.append(change.data)
                for hash in change.parts:
                    if pieces:
                        await self.ask(messages.Apply(pieces, TORN))
                    pieces = [await read_blob(self.backend, hash)]
            if changes:
                await self.ask(messages.Apply(pieces, (changes[-1].n, changes[-1].id)))
            if len(changes) < queries.PAGE:
                return

    async def append(
        self,
        reply: Reply,
        registry: ModelCommand | None = None,
        listed: tuple[AttemptKey, ...] = (),
    ) -> bool:
        """Commits the change of a reply. Returns False if another one came first."""
        backend, data = self.backend, reply.change
        parts = (await write_blob(backend, data),) if len(data) > INLINE_BYTES else ()
        id = backend.entropy(8).hex()
        change = Change(reply.position[0] + 1, id, len(data), parts, b"" if parts else data)
        version = reply.registry.version if reply.registry else 0
        command = ChangeExperiments(
            backend.clock.now(), change, registry, version, reply.deleted_folders, listed
        )
        return bool(unwrap_answer(await backend.propose(command)))

    async def list_curves(self) -> None:
        """Turns the metrics streams that were kept since the last call into runs."""
        reads = self.backend.reads
        while await reads.query(queries.list_curves, Stage.KEPT):
            async with self.turn(is_use=False):
                await self._list(await reads.query(queries.list_curves, Stage.KEPT))

    async def _list(self, kept: list[queries.Curves]) -> None:
        attempts, size = [], 0
        for each in kept:
            try:
                stream = await read_blob(self.backend, each.hash) if each.hash else b""
            except NotFound:
                stream = b""
            attempts.append((each, stream))
            size += len(stream)
            if size > _STREAM_BYTES:
                break
        if attempts:
            reply = await self.ask(messages.AddCurves(attempts))
            await self.append(reply, listed=tuple((each.session, each.n) for each, _ in attempts))

    async def expire(self, before: int) -> None:
        """Deletes the runs that were last changed before a time."""
        while True:
            async with self.turn(is_use=False):
                registry = await self.backend.reads.query(queries.read_registry)
                reply = await self.ask(messages.Expire(before, registry))
                if not (reply.change and await self.append(reply)):
                    return

    async def fold(self) -> None:
        """Replaces a long journal with its result."""
        first, later = await self.backend.reads.query(queries.measure_journal)
        if later < max(FOLD_BYTES, first // 4):
            return
        async with self.turn(is_use=False):
            parts: list[str] = []
            size = 0
            while piece := (await self.ask(messages.Dump(is_first=not parts))).change:
                parts.append(await write_blob(self.backend, piece))
                size += len(piece)
            if not parts:
                return  # That is left to a server with the newer MLflow.
            change = Change(*self._position, size, tuple(parts), b"")
            await self.backend.propose(FoldExperiments(self.backend.clock.now(), change))
