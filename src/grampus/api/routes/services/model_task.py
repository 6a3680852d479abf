"""Collects the code and the packages of the task that has made a model, for `model_folder`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.api.offloading.offload import offload
from grampus.api.routes.runs.archive_index import read_archive
from grampus.api.routes.runs.kept_files import Archives, KeptFile, find_archives, list_archives
from grampus.domain.access.caller import Caller
from grampus.domain.access.roles import Role
from grampus.domain.model import ModelOrigin
from grampus.domain.task_setup import (
    NOT_AN_AUTHOR,
    TAKEN_OVER,
    Resolution,
    TaskSetup,
    describe_task,
)
from grampus.domain.workflow import read_task
from grampus.errors import NotFound, Refused
from grampus.experiments.messages import MakingTask
from grampus.ledger.packages.queries import list_resolutions
from grampus.ledger.runs.queries.queries import RunQueries

#: Limits for the kept files that are copied in case that the model needs them.
_MAX_KEPT_FILES, _MAX_KEPT_BYTES = 500, 32 << 20


class ModelTask(NamedTuple):
    """An attempt, and who wants to register its model."""

    origin: ModelOrigin
    caller: Caller
    #: True if the run has the files only from an earlier one.
    is_taken_over: bool = False


class _Recorded(NamedTuple):
    workflow: str
    resolutions: list[Resolution]
    kept: Archives | None


async def write_task(backend: Backend, task: ModelTask, folder: Path) -> None:
    """Writes `task.json`, `code.zip` and `kept/`. Writes nothing if the run is gone or hidden."""
    origin, caller = task.origin, task.caller
    found = await backend.reads.query(_read_recorded, origin)
    if found is None or not (caller.run == origin.run or caller.may(Role.VIEWER, found.workflow)):
        return
    title = f"task {origin.task} of run {origin.run}"
    try:
        invocation = await backend.read_invocation(origin.run, origin.task)
    except (NotFound, Refused):
        invocation = None
    if invocation is None or task.is_taken_over:
        setup = TaskSetup(title, obstacle=TAKEN_OVER)
    else:
        declared = read_task(invocation.spec)
        setup = describe_task(title, declared, found.resolutions)
        # The model's readers get its modules, so a viewer must not publish them this way.
        if caller.workflow != found.workflow and not caller.may(Role.AUTHOR, found.workflow):
            setup = replace(setup, obstacle=NOT_AN_AUTHOR)
        elif invocation.bundle is not None:
            await _write(folder / "code.zip", backend.blobs.open(invocation.bundle))
    archives = found.kept
    if archives and (caller.workflow == found.workflow or caller.may(Role.AUTHOR, found.workflow)):
        archives = archives._replace(named=None)
    kept = {} if archives is None else await offload(backend, _list_kept, backend, archives)
    for name in _likely_needed(kept):
        with await backend.blobs.open_file(kept[name].archive) as archive:
            pieces = read_archive(backend.blobs, archive, kept[name].entry)
            await _write(folder / "kept" / name, pieces)
    making = MakingTask(setup, [*kept])
    await asyncio.to_thread((folder / "task.json").write_bytes, msgspec.json.encode(making))


def _read_recorded(queries: RunQueries, origin: ModelOrigin) -> _Recorded | None:
    if (inputs := queries.run_inputs(origin.run)) is None:
        return None
    workflow, version = inputs[:2]
    resolutions: list[Resolution] = [
        {pin.name: (pin.version, pin.commit) for pin in resolution.pins}
        for each in list_resolutions(queries, workflow, version, origin.run)
        if origin.task.partition(".")[0] in each.tasks
        for resolution in each.resolutions
        if not resolution.model
    ]
    kept = find_archives(queries, origin.run, origin.task, origin.attempt)
    return _Recorded(workflow, resolutions, kept)


async def _list_kept(backend: Backend, archives: Archives) -> dict[str, KeptFile]:
    files = (await list_archives(backend.blobs, archives)).files
    return {name: file for name, file in files.items() if {"", ".."}.isdisjoint(name.split("/"))}


def _likely_needed(kept: dict[str, KeptFile]) -> list[str]:
    """Returns modules, and then small files in folders, which may be the data of a package."""
    sizes = {name: file.entry.file_size for name, file in kept.items()}
    names = [name for name in kept if name.endswith(".py") or "/" in name]
    names.sort(key=lambda name: (not name.endswith(".py"), sizes[name]))
    chosen, room = [], _MAX_KEPT_BYTES
    for name in names[:_MAX_KEPT_FILES]:
        room -= sizes[name]
        if room >= 0:
            chosen.append(name)
    return chosen


async def _write(path: Path, pieces: AsyncIterator[bytes]) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("wb") as file:
        async for piece in pieces:
            await asyncio.to_thread(file.write, piece)
