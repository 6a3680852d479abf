"""Records lineage on behalf of the server, while it answers a request for something else.

A failure here never fails that request. The leader traces what is left before it deletes old runs.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from grampus.api.backend import Backend
from grampus.domain.access.caller import Caller
from grampus.domain.lineage import MAX_INPUT_TEXT, SourceInput
from grampus.errors import GrampusError
from grampus.experiments.messages import VersionMetrics
from grampus.ledger.access.acting import ACTING
from grampus.ledger.lineage.commands import MeasureVersion, RecordRead
from grampus.ledger.lineage.inputs import record_input
from grampus.ledger.lineage.queries import is_new_read
from grampus.ledger.lineage.tracing import trace_next

log = logging.getLogger("grampus.api")

#: The number of versions that one request traces.
MAX_TRACED = 20


@contextmanager
def _as_server() -> Iterator[None]:
    token = ACTING.set(None)
    try:
        yield
    except GrampusError as error:
        log.warning("lineage could not be recorded: %s", error)
    finally:
        ACTING.reset(token)


async def trace_new_versions(backend: Backend, model: str = "") -> None:
    """Traces the newest versions that lack their lineage, of one model or of all."""
    with _as_server():
        for _ in range(MAX_TRACED):
            await backend.barrier()
            command = await backend.reads.query(trace_next, backend.clock.now(), model)
            if command is None:
                return
            await backend.propose(command)


async def note_read(backend: Backend, caller: Caller, run: str, task: str) -> None:
    """Call it when a result or a file of a task is read. It only matters if a task reads it."""
    if not caller.run:
        return
    if await backend.reads.query(is_new_read, caller.run, run, task):
        with _as_server():
            await backend.propose(RecordRead(backend.clock.now(), caller.run, run, task))


async def note_version_read(backend: Backend, caller: Caller, model: str, version: int) -> None:
    """Call it when a version is read, as a task does to fine-tune it."""
    await note_read(backend, caller, f"{model}@{version}", "")


async def note_input(backend: Backend, caller: Caller, new: SourceInput) -> None:
    if not caller.run:
        return
    if command := await backend.reads.query(record_input, backend.clock.now(), caller.run, new):
        with _as_server():
            await backend.propose(command)


async def note_stored_file(backend: Backend, caller: Caller, path: str) -> None:
    """Call it when a stored file is read, as `fetch_folder` does. Its folder is the input."""
    folder = path.rpartition("/")[0] or path
    await note_input(backend, caller, SourceInput("folder", folder[:MAX_INPUT_TEXT]))


async def measure_versions(backend: Backend, measured: list[VersionMetrics], by: str) -> None:
    if not measured:
        return
    with _as_server():
        for each in measured:
            at = backend.clock.now()
            await backend.propose(MeasureVersion(at, each.model, each.version, each.metrics, by))
