"""Finds what a version takes over from the task whose kept files it consists of."""

from __future__ import annotations

import math
from functools import partial
from pathlib import Path
from typing import NamedTuple

from grampus.api.backend import Backend
from grampus.api.experiments.artifacts import store_parts
from grampus.api.experiments.registration import describe_files
from grampus.api.notes.note_room import require_spare
from grampus.api.offloading.offload import offload
from grampus.api.rights.rights import Rights
from grampus.api.routes.runs.archive_index import read_archive
from grampus.api.routes.runs.kept_files import (
    Archives,
    KeptFile,
    find_archives,
    is_author,
    list_archives,
)
from grampus.api.routes.runs.runs import find_run
from grampus.api.routes.services.model_task import ModelTask, write_task
from grampus.api.schemas.services.models import RunFilesRequest
from grampus.domain.access.caller import Caller
from grampus.domain.access.roles import Role
from grampus.domain.model import MAX_FILES, Manifest, ModelFile, ModelOrigin
from grampus.domain.model_from_run import choose_files
from grampus.domain.tracking.metric_lines import SYSTEM
from grampus.domain.validation.model import check_manifest
from grampus.errors import InvalidInput, NotFound, TooLarge
from grampus.ledger.models.apply import MAX_METRICS
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.work.tracking import metric_rows


class KeptModel(NamedTuple):
    origin: ModelOrigin
    #: The last values that the task has logged.
    metrics: dict[str, float]
    files: Archives


async def find_kept_model(backend: Backend, rights: Rights, asked: RunFilesRequest) -> KeptModel:
    run = await find_run(backend, Rights(rights.caller, Role.VIEWER), asked.run)
    found = await backend.reads.query(_read_kept_model, run, asked.task, asked.attempt)
    if found is None:
        raise NotFound(f"run {run} has no task {asked.task} that has kept files")
    is_for_author = await backend.reads.query(is_author, rights.caller, run)
    return found._replace(files=found.files._replace(is_for_author=is_for_author))


def _read_kept_model(
    queries: RunQueries, run: str, task: str, attempt: int | None
) -> KeptModel | None:
    inputs, found = queries.run_inputs(run), find_archives(queries, run, task, attempt)
    if inputs is None or found is None or not found.hashes:
        return None
    metrics: dict[str, float] = {}
    rows = metric_rows(queries, run, task, -1, 1)
    # The last values of a task say nothing about the files of an earlier attempt.
    if rows and rows.rows and found == find_archives(queries, run, task, None):
        for name, values in rows.rows[0].summary.metrics.items():
            if math.isfinite(values.last) and not name.startswith(SYSTEM):
                metrics[name] = values.last
    # Files that a rerun has taken over have the number 0.
    return KeptModel(ModelOrigin(run, inputs[0], task, found.attempt or 1), metrics, found)


def join_metrics(logged: dict[str, float], given: dict[str, float]) -> dict[str, float]:
    """Adds the logged metrics to the given ones, as far as a version has room."""
    # `best_loss` matters more than `trial-7/loss`.
    names = sorted(logged.keys() - given.keys(), key=lambda name: (name.count("/"), name))
    return {name: logged[name] for name in names[: MAX_METRICS - len(given)]} | given


async def _choose(backend: Backend, kept: KeptModel, path: str) -> dict[str, tuple[str, KeptFile]]:
    """Returns the files with their full names, by their names below `path`."""
    task = f"task {kept.origin.task} of run {kept.origin.run}"
    found = (await list_archives(backend.blobs, kept.files)).files
    chosen = choose_files(path, found, kept.files.left_out, task)
    if len(chosen) > MAX_FILES:
        raise TooLarge(f"{path} has more than {MAX_FILES:,} files: name a folder in it")
    return {below: (name, found[name]) for below, name in chosen.items()}


async def describe_kept_model(
    backend: Backend, caller: Caller, kept: KeptModel, path: str, scratch: Path | None
) -> Manifest:
    """Stores the kept files at `path` as those of a model, and returns its manifest."""
    chosen = await offload(backend, _choose, backend, kept, path)
    await require_spare(backend, sum(each.entry.file_size for _, each in chosen.values()))
    files: dict[str, ModelFile] = {}
    for below, (name, file) in chosen.items():
        with await backend.blobs.open_file(file.archive) as archive:
            pieces = read_archive(backend.blobs, archive, file.entry)
            files[below] = ModelFile(name, *await store_parts(backend, pieces))
    task = ModelTask(kept.origin, caller, is_taken_over=not kept.files.attempt)
    manifest = await describe_files(backend, files, scratch, partial(write_task, backend, task))
    if problems := check_manifest(manifest):
        raise InvalidInput(problems)
    return manifest
