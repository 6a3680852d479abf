"""Routes that convert a result to CSV or Parquet. A run does the work (`domain.values.export`)."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Annotated, NamedTuple

import msgspec
from fastapi import Depends, Query, Request

from grampus.api.backend import Backend
from grampus.api.dependencies import (
    AppState,
    TheBackend,
    TheState,
    caller_of,
    new_router,
    wait_until_current,
)
from grampus.api.lineage_recording import note_read
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.preferences import wait_for_end
from grampus.api.rights.reasons import hide_other_runs
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.routes.runs.files import sign_archive
from grampus.api.routes.runs.kept_files import find_archives, list_archives
from grampus.api.routes.runs.pickled_results import describe
from grampus.api.routes.runs.runs import TaskName, TheRun
from grampus.api.schemas.runs.tasks import TableAnswer
from grampus.domain.access.reservations import refuse_group
from grampus.domain.run import FINAL_RUN, AttemptState, RunState, TaskState
from grampus.domain.values.export import FILE, KEEP_MS, TASK, TableFormat, export_workflow
from grampus.domain.workflow import DEFAULT_GROUP, Workflow
from grampus.errors import GrampusError, NotFound, Refused
from grampus.ids import content_hash, run_id
from grampus.ledger.outputs.commands import SubmitExport
from grampus.ledger.outputs.exports import find_export, find_maker
from grampus.ledger.reservations.queries import read_reservations
from grampus.ledger.runs.commands import pack_definition
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import AttemptView
from grampus.ledger.versions import OLDEST_APPLIED
from grampus.protocol import ReadLog

router = new_router("/api/v1", wait_until_current, tags=["runs"])

_PATH = "/runs/{id}/tasks/{task}/table"
#: How long a request waits for the end of the export.
_WAIT_S = 1
_PERCENT, _LOG_BYTES = re.compile(rb"^(\d\d?)%$", re.MULTILINE), 4096


class _Export(NamedTuple):
    workflow: Workflow
    params: bytes
    #: It is the same for the same result and format.
    request: str


async def _plan(
    backend: TheBackend,
    run: TheRun,
    task: TaskName,
    format: Annotated[
        TableFormat,
        Query(description="`spreadsheet` is CSV with a byte order mark, and without formulas."),
    ] = "csv",
) -> _Export:
    output = await backend.reads.query(RunQueries.output, run, task)
    maker = await backend.reads.query(find_maker, run, task)
    if output is None or maker is None:
        raise NotFound(f"run {run} has no task {task}")
    if output.value is None or output.state is not TaskState.SUCCEEDED:
        raise Refused(f"task {task} of run {run} is {output.state} and has no result")
    await describe(backend, output.value)  # Raises NotFound if it has expired.
    source, made_by = maker.graph.workflow, maker.graph.task(maker.position)
    group = await backend.reads.query(_choose_group, source.name, made_by.group)
    params = msgspec.json.encode({"run": maker.run, "task": maker.graph.label(maker.position)})
    request = content_hash(msgspec.json.encode((params, format, output.value)))
    return _Export(export_workflow(source, made_by, group, format), params, request)


def _choose_group(queries: RunQueries, workflow: str, own: str) -> str:
    """The task's own group may have been reserved for others since it ran."""
    reserved = read_reservations(queries.database)
    groups = (own, DEFAULT_GROUP, *(each.group for each in reserved))
    return next((each for each in groups if not refuse_group(reserved, workflow, each)), own)


TheExport = Annotated[_Export, Depends(_plan)]


@router.post(
    _PATH,
    operation_id="exportTable",
    summary="Convert the result of a task to CSV or Parquet",
    description="A worker writes the file, unless it has just done so. Repeat the request as a GET"
    " until the response has a `url`.",
    responses=responses(*WRITES, "not-found", "ambiguous-id", "conflict"),
)
async def export_table(
    shared: TheState,
    rights: TheRights,
    request: Request,
    run: TheRun,
    task: TaskName,
    export: TheExport,
) -> TableAnswer:
    backend, name = shared.backend, export.workflow.name
    await note_read(backend, caller_of(request), run, task)
    id = await backend.reads.query(find_export, name, export.request)
    view, now = await backend.reads.query(RunQueries.run, id), backend.clock.now()
    # The file has to outlast its download.
    is_fresh = view is not None and now - (view.ended or now) < KEEP_MS // 2
    if view is None or not is_fresh or view.state not in (RunState.RUNNING, RunState.SUCCEEDED):
        id, packed = str(run_id(backend.entropy(8))), pack_definition(export.workflow.content())
        command = SubmitExport(
            now, id, name, OLDEST_APPLIED, packed, export.params, export.request, 0, now
        )
        unwrap_answer(await backend.propose(command))
        await backend.barrier()
    return await _follow(shared, rights, id, task)


@router.get(
    _PATH,
    operation_id="getTable",
    summary="Show how far the conversion of a result is",
    description="Waits up to a second for its end. A failure is a conflict, with the reason.",
    responses=responses("not-found", "ambiguous-id", "conflict"),
)
async def get_table(
    shared: TheState, rights: TheRights, task: TaskName, export: TheExport
) -> TableAnswer:
    id = await shared.backend.reads.query(find_export, export.workflow.name, export.request)
    return await _follow(shared, rights, id, task)


async def _follow(shared: AppState, rights: Rights, id: str, task: str) -> TableAnswer:
    backend = shared.backend
    await wait_for_end(shared, id, _WAIT_S)
    run = await backend.reads.query(RunQueries.run, id)
    view = await backend.reads.query(RunQueries.task, id, TASK)
    if run is None or view is None:
        raise NotFound(f"the result of {task} isn't being converted: start the download again")
    if run.state is RunState.SUCCEEDED:
        return await _offer(shared, id, task)
    last = view.attempts[-1] if view.attempts else None
    if run.state in FINAL_RUN:
        why = (last.error if last else "") or view.reason or run.reason
        raise Refused(f"the result of {task} can't be downloaded as a table: {why}")
    if last is not None and last.state not in (AttemptState.STARTING, AttemptState.LOST):
        return TableAnswer(state="converting", percent=await _read_percent(backend, id, last))
    reason = view.reason
    with suppress(GrampusError):  # Only the leader knows more.
        if found := await backend.explain(id, TASK):
            found = await hide_other_runs(backend, found, rights.visible)
            reason = next((why.text for each in found.tasks for why in each.reasons), reason)
    return TableAnswer(state="starting" if last else "waiting", reason=reason)


async def _read_percent(backend: Backend, run: str, attempt: AttemptView) -> int:
    asked = ReadLog(attempt.session, attempt.n, run, TASK, attempt.attempt, "stdout", 0, _LOG_BYTES)
    with suppress(GrampusError):
        return max(map(int, _PERCENT.findall((await backend.read_log(asked)).data)), default=0)
    return 0


async def _offer(shared: AppState, id: str, task: str) -> TableAnswer:
    backend = shared.backend
    archives = await backend.reads.query(find_archives, id, TASK, None)
    kept = archives and (await list_archives(backend.blobs, archives)).files.get(FILE)
    if not kept:
        why = "; ".join(archives.left_out) if archives else ""
        raise Refused(f"the table of {task} wasn't kept: {why or 'start the download again'}")
    url = f"{sign_archive(shared, kept.archive)}/{FILE}"
    return TableAnswer(state="ready", percent=100, url=url, size=kept.entry.file_size)
