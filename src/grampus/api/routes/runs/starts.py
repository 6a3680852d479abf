"""Route that starts a run.

Rule: the ID of a run comes from the client, from its idempotency key, or from this server.
Repeating a request with the same ID is always safe.
"""

from __future__ import annotations

import asyncio
import json
from functools import partial
from typing import Annotated, Any

import msgspec
from fastapi import Header, Request, Response

from grampus.api.backend import Backend
from grampus.api.definitions.approvers import check_version
from grampus.api.definitions.followed_workflows import find_tick_sources
from grampus.api.definitions.secrets import with_param_passwords
from grampus.api.dependencies import TheState, new_router, wait_until_current
from grampus.api.directory import Directory
from grampus.api.offloading.offload import offload_for
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.bodies import json_body
from grampus.api.requests.dag_runs import with_claim, without_inherited_id
from grampus.api.requests.runs_by_hand import check_run_by_hand, may_write
from grampus.api.reruns.dependent_backfills import (
    with_dependents_of_run,
)
from grampus.api.reruns.edits import Edits
from grampus.api.reruns.preview import check_plan
from grampus.api.responses import respond
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.routes.runs.runs import no_workflow, not_published
from grampus.api.schemas.runs.runs import RunAccepted, RunRequest, StartRequest, TrialRequest
from grampus.domain.access.visible import Visible
from grampus.domain.cache.entries import FRESH
from grampus.domain.params import resolve_params, without_defaults
from grampus.domain.schedules.window import (
    Window,
    own_window,
    passed_window,
    read_window_of,
    window_at,
)
from grampus.domain.workflow import Workflow
from grampus.errors import InvalidInput, NotFound, Problem, Refused
from grampus.ids import KEY_LIMIT, content_hash, run_id, run_id_of_key
from grampus.ledger.airflow.commands import StartDagRun
from grampus.ledger.commands import Command
from grampus.ledger.dependents.commands import WithDependents
from grampus.ledger.runs.commands import SubmitRun
from grampus.ledger.runs.flow_commands import SubmitPart
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import find_window
from grampus.ledger.runs.queries.work.arguments import passed_names
from grampus.ledger.runs.views import RunView, WorkflowView
from grampus.ledger.tick_windows.queries import keeps_windows, read_tick_window
from grampus.ledger.windows.commands import WithWindows, with_window

router = new_router("/api/v1", wait_until_current, tags=["runs"])


IdempotencyKey = Annotated[
    str | None,
    Header(
        min_length=1,
        max_length=KEY_LIMIT,
        description="Requests with the same key start only one run.",
    ),
]


async def chosen_id(
    backend: Backend,
    access: Directory,
    rights: Rights,
    workflow: str,
    id: str | None,
    key: str | None,
) -> str | None:
    """Returns the ID that the client has chosen, directly or by its idempotency key, or None.

    Once there are users, each workflow has its own keys, so that nobody can find out or take those
    of others. Raises InvalidInput if both are given, and Refused if a hidden run has the ID."""
    if key is None:
        if id is not None and await find_taken(backend, rights.visible, [id]):
            raise taken(id)
        return id
    if id is not None:
        message = "is not allowed together with the header Idempotency-Key"
        raise InvalidInput([Problem(message, field="id", found=id)])
    plain = str(run_id_of_key(key))
    if not await access.has_users():
        return plain
    earlier = await backend.reads.query(RunQueries.workflows_of, [plain])
    return plain if earlier.get(plain) == workflow else str(run_id_of_key(f"{workflow}\0{key}"))


async def find_taken(backend: Backend, visible: Visible, ids: list[str]) -> set[str]:
    """Returns those of the IDs that belong to runs which the caller may not see."""
    if visible.is_all:
        return set()
    return await backend.reads.query(RunQueries.hidden_runs, ids, visible)


def taken(id: str) -> Refused:
    return Refused(f"the ID {id} is not available: choose another one")


def request_hash(body: RunRequest) -> str:
    """Returns a hash that is equal for equal requests. Resolved params are not part of it, because
    defaults can depend on the time."""
    asked: tuple[object, ...] = (body.workflow, body.params, body.version, body.priority)
    if body.tick is not None:
        asked = (*asked, body.tick)
    if isinstance(body, StartRequest) and body.like is not None:
        asked = (
            *asked,
            body.like,
            body.selection.text() if body.selection.unfinished else body.first,
        )
    if isinstance(body, StartRequest) and body.dependents:
        asked = (*asked, "dependents")
    mark = FRESH if isinstance(body, StartRequest) and body.fresh else ""
    return mark + content_hash(json.dumps(asked, sort_keys=True, separators=(",", ":")).encode())


async def submission(
    backend: Backend, id: str, body: StartRequest, rights: Rights
) -> SubmitRun | SubmitPart | WithWindows | WithDependents | StartDagRun:
    """Returns the command that creates the run. Raises NotFound, and InvalidInput with all wrong
    params."""
    at = backend.clock.now()
    source = await find_source(backend, body, body.workflow)
    workflow: WorkflowView | None = await backend.reads.query(
        RunQueries.workflow, body.workflow, body.version
    )
    if workflow is None:
        raise no_workflow(body.workflow, body.version)
    if workflow.trial:
        raise not_published(workflow)
    window, params = await window_and_params(backend, workflow.definition, body, source, at)
    submit = SubmitRun(
        at=at,
        run=id,
        workflow=body.workflow,
        version=workflow.version,
        params=msgspec.json.encode(params),
        request=request_hash(body),
        priority=body.priority,
        tick=window.end,
    )
    if body.tick is None and not body.reuses and may_write(workflow.definition):
        given = body.params.keys()
        submit = await backend.reads.query(check_run_by_hand, workflow.definition, submit, given)
    command: SubmitRun | SubmitPart = submit
    if source is not None and body.reuses:
        plan = await check_plan(
            backend, source.id, workflow.version, body.selection, params, rights.visible
        )
        if edited := await Edits(backend).find_obstacle(plan.lines, body.selection):
            raise Refused(edited.message())
        command = SubmitPart(
            **msgspec.structs.asdict(command),
            source=source.id,
            task=body.selection.text(),
        )
        if body.dependents:
            cause = with_window(command, window)
            return await with_dependents_of_run(backend, rights, cause, source.id, plan)
    elif body.dependents:
        raise InvalidInput(
            [Problem("needs `like`, with `from` or `unfinished`", field="dependents")]
        )
    is_own = window == own_window(workflow.definition, window.end)
    if is_own and window.end != at and window.start is not None:
        is_own = not keeps_windows(workflow.definition)
    like = None if source is None else source.params
    if is_own:
        return with_claim(workflow.definition, command, like)
    return with_claim(workflow.definition, with_window(command, window), like)


async def window_and_params(
    backend: Backend,
    workflow: Workflow,
    body: StartRequest | TrialRequest,
    source: RunView | None,
    at: int,
) -> tuple[Window, dict[str, Any]]:
    """Returns the tick and the params of a new run. `source` is the run in `like`."""
    earlier = None if source is None else await backend.reads.query(find_window, source.id)
    if earlier is not None and body.reuses:
        window = earlier
    else:
        like = "" if earlier is None else earlier.schedule
        sources = await find_tick_sources(backend, workflow, like)
        window = (
            window_at(sources, at)
            if body.tick is None
            else read_window_of(workflow, sources, body.tick)
        )
        if body.tick is not None and isinstance(body, StartRequest):
            window = await backend.reads.query(read_tick_window, workflow, window)
        if like:
            window = passed_window(window, workflow)
    # Called even if the workflow has no params, because it refuses a time zone that this server
    # does not know.
    declared, scope = workflow.params, window.scope()
    params: dict[str, Any] = {}
    if declared or body.params:
        given = await with_param_passwords(backend, workflow, body.params)
        if source is not None and earlier is not None:
            known = {param.name for param in declared}
            passed = await backend.reads.query(passed_names, source.id) or []
            if missing := [name for name in passed if name in known and name not in given]:
                raise Refused(
                    f"run {source.id} got {', '.join(missing)} from its caller, not as JSON. Give"
                    f" -p {missing[0]}=VALUE, or start the calling workflow again"
                )
            kept = source.params if body.reuses else await _chosen_params(backend, source, earlier)
            if workflow.airflow_rules and not body.reuses:
                kept = without_inherited_id(kept)
            given = {name: value for name, value in kept.items() if name in known} | given
        params = await asyncio.to_thread(resolve_params, declared, given, scope)
    return window, params


async def _chosen_params(backend: Backend, run: RunView, window: Window) -> dict[str, Any]:
    """Returns the params of a run without those that had the default of its workflow version."""
    workflow: WorkflowView | None = await backend.reads.query(
        RunQueries.workflow, run.workflow, run.version
    )
    if workflow is None:
        return run.params
    declared, scope = workflow.definition.params, window.scope()
    return await asyncio.to_thread(without_defaults, declared, run.params, scope)


async def find_source(
    backend: Backend, body: StartRequest | TrialRequest, workflow: str
) -> RunView | None:
    """Returns the run whose params a new one takes over, or None. Raises NotFound and
    InvalidInput."""
    if body.reuses and body.like is None:
        raise InvalidInput([Problem("needs `like`", field="from")])
    if body.reuses and body.tick is not None:
        text = (
            "is that of the run in `like`, whose results the run takes over: leave out `from` to"
            " run all tasks for another tick"
        )
        raise InvalidInput([Problem(text, field="tick")])
    if body.like is None:
        return None
    found: RunView | None = await backend.reads.query(RunQueries.run, body.like)
    if found is None:
        raise NotFound(f"there is no run {body.like}")
    if found.workflow != workflow:
        raise Refused(f"run {found.id} is one of {found.workflow}, not of {workflow}")
    return found


@router.post(
    "/runs",
    operation_id="startRun",
    summary="Start a run",
    description="The server responds after the run is committed. With `Idempotency-Key` or `id`,"
    " the request can be repeated without starting a second run. A different request with the same"
    " key or ID is a conflict. With `like`, the run has the params of an earlier one; with `from`"
    " too, it begins in the middle.",
    status_code=202,
    response_model=RunAccepted,
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def start_run(
    state: TheState,
    request: Request,
    rights: TheRights,
    body: Annotated[StartRequest, json_body()],
    idempotency_key: IdempotencyKey = None,
) -> Response:
    backend = state.backend
    rights.require_visible("workflow", body.workflow)
    await check_version(backend, rights, body.workflow, body.version)
    if body.like is not None and await find_taken(backend, rights.visible, [body.like]):
        raise NotFound(f"there is no run {body.like}")
    id = await chosen_id(backend, state.access, rights, body.workflow, body.id, idempotency_key)
    command: Command | None = None
    if id is not None:
        if existing := await backend.reads.query(RunQueries.run, id):
            # The workflow may have changed since, so only the hash shows if the request is equal.
            command = SubmitRun(
                at=backend.clock.now(),
                run=id,
                workflow=existing.workflow,
                version=existing.version,
                params=msgspec.json.encode(existing.params),
                request=request_hash(body),
                priority=existing.priority,
                tick=existing.tick,
            )
    else:
        id = str(run_id(backend.entropy(8)))
    if command is None and body.reuses:  # The plan of a rerun grows with its tasks.
        command = await offload_for(request, partial(submission, backend, id, body, rights))
    answer = unwrap_answer(
        await backend.propose(command or await submission(backend, id, body, rights))
    )
    return respond(
        RunAccepted(id=id, created=answer == "created"), 202, {"Location": f"/api/v1/runs/{id}"}
    )
