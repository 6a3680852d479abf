"""Route that starts many runs with one request.

Rule: each run has its own result, in the order of the request. The whole batch is refused only if
it is malformed or too large, or if the server is overloaded (429). Then no run was started. If the
client chooses the IDs, it can repeat the batch safely.
"""

from __future__ import annotations

import asyncio
from typing import Annotated, Any

import msgspec

from grampus.api.backend import Backend
from grampus.api.definitions.approvers import check_version
from grampus.api.definitions.followed_workflows import find_tick_sources
from grampus.api.definitions.secrets import with_param_passwords
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, document_of, responses
from grampus.api.requests.bodies import WORKFLOW_LIMIT, json_body
from grampus.api.requests.dag_runs import with_claim
from grampus.api.requests.runs_by_hand import check_run_by_hand, may_write
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import no_workflow, not_published
from grampus.api.routes.runs.starts import find_taken, request_hash, taken
from grampus.api.schemas.runs.runs import BATCH, BatchAccepted, BatchItem, BatchRequest, RunRequest
from grampus.domain.params import resolve_params
from grampus.domain.scalars.suggestions import few_suggestions
from grampus.domain.schedules.window import TickSource, Window, read_window_of, window_at
from grampus.domain.workflow import Workflow
from grampus.errors import (
    GrampusError,
    InvalidInput,
    NotFound,
    OutcomeUnknown,
    Overloaded,
    Problem,
    Refused,
)
from grampus.ids import run_id
from grampus.ledger.airflow.commands import StartDagRun
from grampus.ledger.runs.commands import Refusal, SubmitRun
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import WorkflowView
from grampus.ledger.tick_windows.queries import keeps_windows, read_tick_window
from grampus.ledger.windows.commands import WithWindows, with_window

router = new_router("/api/v1", wait_until_current, tags=["runs"])

#: Maximum number of tasks of all runs of a batch.
TASKS_LIMIT = 20_000
#: At most this many runs share a log entry, and only if they have no more tasks than this. Other
#: writes get their turn between entries.
RUNS_PER_SLICE, TASKS_PER_SLICE = 50, 500
#: How often a later slice is proposed while the log is full, and the seconds in between.
_TRIES, _PAUSE_S = 200, 0.05
Start = SubmitRun | WithWindows | StartDagRun
Prepared = Start | GrampusError
Views = dict[tuple[str, int | None], WorkflowView | None]


@router.post(
    "/runs:batch",
    operation_id="startRuns",
    summary="Start many runs",
    description=f"At most {BATCH} runs with at most {TASKS_LIMIT} tasks in total. Each run has"
    " its own "
    "result, in the order of the request: `problem` says why it was not started. If the client "
    "chooses the IDs, it can repeat the batch safely. After 429, no run was started.",
    status_code=202,
    responses=responses(*WRITES),
)
@may_be_heavy
async def start_runs(
    backend: TheBackend, rights: TheRights, body: Annotated[BatchRequest, json_body(WORKFLOW_LIMIT)]
) -> BatchAccepted:
    ids = [asked.id or str(run_id(backend.entropy(8))) for asked in body.items]
    refused = await find_refused(backend, rights, body.items)
    allowed = [n for n in range(len(ids)) if n not in refused]
    others = iter(
        await submit_all(backend, [body.items[n] for n in allowed], [ids[n] for n in allowed])
    )
    items = [item(id, refused[n]) if n in refused else next(others) for n, id in enumerate(ids)]
    return BatchAccepted(items=items)


async def find_refused(
    backend: Backend, rights: Rights, items: list[RunRequest]
) -> dict[int, GrampusError]:
    """Returns why the caller may not start runs, by their position."""
    refused: dict[int, GrampusError] = {}
    hidden = await find_taken(backend, rights.visible, [each.id for each in items if each.id])
    allowed = set[tuple[str, int | None]]()
    for n, asked in enumerate(items):
        try:
            if (which := (asked.workflow, asked.version)) not in allowed:
                rights.require_visible("workflow", asked.workflow)
                await check_version(backend, rights, *which)
                allowed.add(which)
            if asked.id is not None and asked.id in hidden:
                raise taken(asked.id)
        except (NotFound, Refused) as error:
            refused[n] = error
    return refused


async def submit_all(
    backend: Backend, asked_for: list[RunRequest], ids: list[str]
) -> list[BatchItem]:
    views = await find_workflows(backend, asked_for)
    sources = {
        which: [] if view is None else await find_tick_sources(backend, view.definition)
        for which, view in views.items()
    }
    at = backend.clock.now()
    given = [
        await read_params(backend, views[asked.workflow, asked.version], asked)
        for asked in asked_for
    ]
    windows: dict[int, Window | None] = {}
    for n, asked in enumerate(asked_for):
        which = asked.workflow, asked.version
        if asked.tick is not None and sources[which] and (view := views[which]):
            windows[n] = await backend.reads.query(
                _read_kept_window, view.definition, sources[which], asked.tick
            )
    # On a thread, because rendering the params can take long.
    with few_suggestions():
        prepared = await asyncio.to_thread(
            lambda: [
                prepare(views[which], sources[which], asked, params, id, at, windows.get(n))
                for n, (asked, params, id) in enumerate(zip(asked_for, given, ids, strict=True))
                for which in [(asked.workflow, asked.version)]
            ]
        )
    for n, asked in enumerate(asked_for):
        submit, view = prepared[n], views[asked.workflow, asked.version]
        if view and isinstance(submit, SubmitRun) and asked.tick is None:
            prepared[n] = await _check_by_hand(backend, view.definition, submit, asked)
    prepared = [
        await reuse_existing(backend, each, asked, id)
        for each, asked, id in zip(prepared, asked_for, ids, strict=True)
    ]
    slices: list[list[Start]] = []
    room = 0
    for each, asked in zip(prepared, asked_for, strict=True):
        if not isinstance(each, GrampusError):
            view = views[asked.workflow, asked.version]
            tasks = 1 if view is None else len(view.definition.tasks)
            if tasks > room or len(slices[-1]) == RUNS_PER_SLICE:
                slices.append([])
                room = TASKS_PER_SLICE
            slices[-1].append(each)
            room -= tasks
    answers = iter(await _propose_slices(backend, slices))
    return [
        item(id, each if isinstance(each, GrampusError) else next(answers))
        for id, each in zip(ids, prepared, strict=True)
    ]


async def _check_by_hand(
    backend: Backend, workflow: Workflow, submit: SubmitRun, asked: RunRequest
) -> Prepared:
    if not may_write(workflow):
        return submit
    try:
        return await backend.reads.query(check_run_by_hand, workflow, submit, asked.params.keys())
    except Refused as error:
        return error


async def _propose_slices(backend: Backend, slices: list[list[Start]]) -> list[object]:
    """Only the first slice may fail with an error that says that nothing has happened."""
    answers = list(await backend.propose(*slices[0])) if slices else []
    for commands in slices[1:]:
        try:
            answers += await _propose_patiently(backend, commands)
        except GrampusError as error:
            raise OutcomeUnknown(
                f"the batch was interrupted after {len(answers)} runs ({error}). If its runs have"
                " IDs, send it again; otherwise, check first which of them have started"
            ) from error
    return answers


async def _propose_patiently(backend: Backend, commands: list[Start]) -> list[object]:
    for _ in range(_TRIES - 1):
        try:
            return await backend.propose(*commands)
        except Overloaded:
            await asyncio.sleep(_PAUSE_S)
    return await backend.propose(*commands)


async def find_workflows(backend: Backend, items: list[RunRequest]) -> Views:
    """Reads each workflow once. Raises InvalidInput if the runs have too many tasks in total."""
    views: Views = {}
    tasks = 0
    for asked in items:
        which = (asked.workflow, asked.version)
        if which not in views:
            views[which] = await backend.reads.query(RunQueries.workflow, *which)
        view = views[which]
        tasks += 0 if view is None else len(view.definition.tasks)
    if tasks > TASKS_LIMIT:
        message = "too many tasks for one batch"
        raise InvalidInput(
            [Problem(message, field="items", found=str(tasks), allowed=str(TASKS_LIMIT))]
        )
    return views


async def read_params(
    backend: Backend, view: WorkflowView | None, asked: RunRequest
) -> dict[str, Any] | InvalidInput:
    """Returns the params of a request, with passwords that answers hide."""
    if view is None:
        return asked.params
    try:
        return await with_param_passwords(backend, view.definition, asked.params)
    except InvalidInput as error:
        return error


def _read_kept_window(
    queries: RunQueries, workflow: Workflow, sources: list[TickSource], tick: str
) -> Window | None:
    """Returns None if the definition alone decides, or if `prepare` is going to refuse the tick."""
    if not keeps_windows(workflow):
        return None
    try:
        return read_tick_window(queries, workflow, read_window_of(workflow, sources, tick))
    except InvalidInput:
        return None


def prepare(
    view: WorkflowView | None,
    sources: list[TickSource],
    asked: RunRequest,
    given: dict[str, Any] | InvalidInput,
    id: str,
    at: int,
    kept: Window | None,
) -> Prepared:
    """Returns the command that creates the run, or the error that prevents it. `given`: its
    params."""
    if view is None:
        return no_workflow(asked.workflow, asked.version)
    if view.trial:
        return not_published(view)
    if isinstance(given, InvalidInput):
        return given
    try:
        window = kept or (
            window_at(sources, at)
            if asked.tick is None
            else read_window_of(view.definition, sources, asked.tick)
        )
        tick, scope = window.end, window.scope()
        params = msgspec.json.encode(resolve_params(view.definition.params, given, scope))
    except InvalidInput as error:
        return error
    submit = SubmitRun(
        at=at,
        run=id,
        workflow=asked.workflow,
        version=view.version,
        params=params,
        request=request_hash(asked),
        priority=asked.priority,
        tick=tick,
    )
    try:
        return with_claim(view.definition, submit if kept is None else with_window(submit, kept))
    except InvalidInput as error:
        return error


async def reuse_existing(
    backend: Backend, prepared: Prepared, asked: RunRequest, id: str
) -> Prepared:
    """Returns the command of the existing run `id`, if there is one, instead of an error.

    The workflow may have changed since, and may not accept the same params any more."""
    if not isinstance(prepared, GrampusError) or asked.id is None:
        return prepared
    there = await backend.reads.query(RunQueries.run, id)
    if there is None:
        return prepared
    return SubmitRun(
        at=backend.clock.now(),
        run=id,
        workflow=there.workflow,
        version=there.version,
        params=msgspec.json.encode(there.params),
        request=request_hash(asked),
        priority=there.priority,
        tick=there.tick,
    )


def item(id: str, answer: object) -> BatchItem:
    if isinstance(answer, Refusal):
        kind = NotFound if answer.code == "not-found" else Refused
        answer = kind(answer.reason)
    if isinstance(answer, GrampusError):
        return BatchItem(id=id, created=False, problem=document_of(answer, "/api/v1/runs:batch"))
    return BatchItem(id=id, created=answer == "created", problem=None)
