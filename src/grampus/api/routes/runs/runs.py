"""Routes for runs: list, show, cancel and delete.

The ID in an address can be a unique prefix or `last`, except for DELETE. Answers contain the
complete ID. `starts` has the route that starts a run, `results` that for the results of tasks.
"""

from __future__ import annotations

import asyncio
import re
from typing import Annotated, Any, Literal

from fastapi import Depends, Header, Path, Query, Response

from grampus.api.dependencies import TheBackend, TheState, new_router, wait_until_current
from grampus.api.problems import WRITES, HttpProblem, responses, unwrap_answer
from grampus.api.requests import paging, preferences
from grampus.api.requests.author import author_name
from grampus.api.requests.ledger_tag import NOT_MODIFIED, TheTag
from grampus.api.requests.run_filter import PARAM_DOC, TheFilter
from grampus.api.requests.task_waits import TheTaskWait
from grampus.api.reruns.outdated_views import describe_run
from grampus.api.responses import respond, run_answers, task_answer, task_columns
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.schemas.base import PAGE, PAGE_LIMIT
from grampus.api.schemas.datasets import DatasetUseAnswer
from grampus.api.schemas.runs.runs import RunDetails, RunPage, RunStateAnswer
from grampus.api.schemas.runs.tasks import TaskAnswer, TaskColumns, TaskList
from grampus.domain.access.roles import Role
from grampus.domain.access.visible import Visible
from grampus.domain.run import RunState
from grampus.errors import InvalidInput, NotFound, Problem, Refused
from grampus.ids import is_run_id
from grampus.ledger.access.queries import read_starters
from grampus.ledger.datasets.queries import has_drafts, read_trial, read_uses
from grampus.ledger.datasets.writers import has_undone_writes
from grampus.ledger.isolation.queries import team_of_run
from grampus.ledger.lineage.queries import may_have_descendants
from grampus.ledger.runs.commands import CancelRun, DeleteRun
from grampus.ledger.runs.element_deletion import trim_run
from grampus.ledger.runs.flow_commands import EndCleanup
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.run_status import read_submission
from grampus.ledger.runs.queries.work.elements import has_elements
from grampus.ledger.runs.views import RunView, WorkflowView
from grampus.ledger.services.queries.interpreters import read_interpreter

router = new_router("/api/v1", wait_until_current, tags=["runs"])

RAW = "application/octet-stream"
_ID_OR_LAST = re.compile(r"([a-z2-7]{4,12}|last)\Z")


RunId = Annotated[
    str,
    Path(
        description="ID of the run, a unique prefix of at least 4 characters, or `last`.",
        json_schema_extra={"pattern": "^([a-z2-7]{4,12}|last)$"},
        examples=["k3v7x2m4q7ab"],
    ),
]


async def find_run(backend: TheBackend, rights: TheRights, id: RunId) -> str:
    """Returns the complete ID. Raises NotFound, Forbidden, or HttpProblem if the prefix is not
    unique."""
    if not _ID_OR_LAST.match(id):
        raise NotFound(
            f"there is no run {id[:60]}: an ID has 12 characters of a-z and 2-7. Give the ID, a "
            "unique prefix of at least 4 characters, or `last`"
        )
    found = await backend.reads.query(RunQueries.resolve_run, id, rights.visible)
    if not found and rights.role is Role.VIEWER and rights.caller.user:
        interpreter = await backend.reads.query(read_interpreter, id)
        if interpreter is not None and interpreter.setup.person == rights.caller.user:
            return id
    if len(found) > 1:
        raise HttpProblem("ambiguous-id", f"{id} is the beginning of {found[0]} and {found[1]}")
    if not found:
        raise NotFound("there is no run yet" if id == "last" else f"there is no run {id}")
    if rights.role is not Role.VIEWER and not rights.caller.is_admin:
        for workflow in (await backend.reads.query(RunQueries.workflows_of, found)).values():
            rights.require(workflow)
    if id == "last" and rights.role is not Role.VIEWER:
        await _require_own(backend, rights, found[0])
    return found[0]


async def _require_own(backend: TheBackend, rights: TheRights, run: str) -> None:
    """Others can start a run at any moment, so `last` must not change or enter one of theirs."""
    starters, user = await backend.reads.query(read_starters, run), rights.caller.user
    is_own = user in starters if user else not starters
    if not is_own:
        raise Refused(f"`last` is run {run}, which you didn't start: name a run by its ID")


TheRun = Annotated[str, Depends(find_run)]
TaskName = Annotated[str, Path(max_length=64, description="Name of the task.")]


def no_workflow(name: str, version: int | None = None) -> NotFound:
    which = f" of version {version}" if version else ""
    return NotFound(f"there is no workflow {name}{which}")


def not_published(workflow: WorkflowView) -> Refused:
    return Refused(
        f"version {workflow.version} of {workflow.name} was tried and not published: retry its run,"
        " or start the file again"
    )


@router.get(
    "/runs",
    operation_id="listRuns",
    summary="List runs, newest first",
    description="Runs that tasks of others have started are listed only with `parent` or"
    " `workflow`.",
    response_model=RunPage,
    responses={**NOT_MODIFIED, **responses()},
    openapi_extra={"parameters": [PARAM_DOC]},
)
@may_be_heavy
async def list_runs(
    backend: TheBackend,
    tag: TheTag,
    wanted: TheFilter,
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")] = PAGE,
    cursor: paging.Cursor = None,
) -> Response:
    before = paging.read_seq(cursor)
    views = await backend.reads.query(RunQueries.runs, limit + 1, before, wanted)
    more = paging.of_seq(views[limit - 1].seq) if len(views) > limit else None
    answer = RunPage(items=await run_answers(backend, views[:limit]), next=more)
    return respond(answer, headers=tag.headers)


@router.get(
    "/runs/{id}",
    operation_id="getRun",
    summary="Show a run",
    description=f"With `Prefer: wait=SECONDS` (at most {preferences.MAX_WAIT_S}), the server"
    " responds when the run has ended or after this time. A task gets a conflict instead if the run"
    " waits for a dataset which that task is writing.",
    response_model=RunDetails,
    responses={**NOT_MODIFIED, **responses("not-found", "ambiguous-id", "conflict")},
)
async def get_run(
    shared: TheState,
    rights: TheRights,
    tag: TheTag,
    run: TheRun,
    task_wait: TheTaskWait,
    prefer: Annotated[
        str | None, Header(description="`wait=SECONDS` waits for the end of the run, see above.")
    ] = None,
    own: Annotated[bool, Query(description="Refuse a run that you didn't start.")] = False,
) -> Response:
    if own:
        await _require_own(shared.backend, rights, run)
    if seconds := preferences.wait_seconds(prefer):
        await task_wait.refuse_cycle(run)
        with task_wait.waiting_for(run):
            await preferences.wait_for_end(shared, run, seconds)
        tag.check()
    view, details = await shared.backend.reads.query(_read_run, run, rights.visible)
    if view is None:
        raise NotFound(f"there is no run {run}")
    (answer,) = await run_answers(shared.backend, [view])
    return respond(RunDetails(**dict(answer), **details), headers=tag.headers)


def _read_run(
    queries: RunQueries, run: str, visible: Visible
) -> tuple[RunView | None, dict[str, Any]]:
    uses = read_uses(queries, run)
    view = queries.run(run)
    graph = None if view is None else queries.graph(view.workflow, view.version)
    submission = read_submission(queries.database, run)
    return view, {
        "by": submission.by,
        "event": submission.event,
        "topic": submission.topic,
        "is_replica": graph is not None and bool(graph.endpoints),
        "why_unshared": "" if graph is None else graph.workflow.why_unshared,
        "may_have_models": may_have_descendants(queries, run, visible),
        "datasets": [DatasetUseAnswer.of(use) for use in uses],
        "private_datasets": bool(uses and read_trial(queries, run)),
        "has_drafts": has_drafts(queries, run),
        "undone_writes": bool(uses) and has_undone_writes(queries, run),
        "outdated": describe_run(queries, run, visible),
        "team": team_of_run(queries.database, run),
    }


@router.get(
    "/runs/{id}/tasks",
    operation_id="listTasks",
    summary="Show the tasks of a run with their attempts",
    description="With `view=brief`, the response has a few columns without attempts. It has about"
    " a tenth of the size, for pages that show thousands of tasks.",
    response_model=TaskList | TaskColumns,
    responses={**NOT_MODIFIED, **responses("not-found", "ambiguous-id")},
)
@may_be_heavy
async def list_tasks(
    backend: TheBackend,
    tag: TheTag,
    run: TheRun,
    view: Annotated[
        Literal["full", "brief"], Query(description="`brief`: only columns, see above.")
    ] = "full",
) -> Response:
    if view == "brief":
        columns = await backend.reads.query(RunQueries.task_columns, run)
        if columns is None:
            raise NotFound(f"there is no run {run}")
        return Response(task_columns(columns), headers=tag.headers, media_type="application/json")
    views = await backend.reads.query(RunQueries.tasks, run)
    # On a thread, because a run can have thousands of tasks.
    return await asyncio.to_thread(
        lambda: respond(TaskList(items=[task_answer(view) for view in views]), headers=tag.headers)
    )


@router.get(
    "/runs/{id}/tasks/{task}",
    operation_id="getTask",
    summary="Show a task of a run with its attempts",
    response_model=TaskAnswer,
    responses={**NOT_MODIFIED, **responses("not-found", "ambiguous-id")},
)
async def get_task(backend: TheBackend, tag: TheTag, run: TheRun, task: TaskName) -> Response:
    view = await backend.reads.query(RunQueries.task, run, task)
    if view is None:
        raise NotFound(f"run {run} has no task {task}")
    return respond(task_answer(view), headers=tag.headers)


@router.post(
    "/runs/{id}/cancel",
    operation_id="cancelRun",
    summary="Cancel a run",
    description="No further attempt starts, and running ones are ended, except those of tasks that"
    " clean up. With `now`, these are ended too, also if the run is being cancelled already. Has no"
    " effect on a cancelled run.",
    status_code=202,
    responses=responses(*WRITES, "not-found", "conflict", "ambiguous-id"),
)
async def cancel_run(
    backend: TheBackend,
    run: TheRun,
    now: Annotated[bool, Query(description="End the tasks that clean up, too.")] = False,
) -> RunStateAnswer:
    at = backend.clock.now()
    command = EndCleanup(at, run, author_name()) if now else CancelRun(at, run, author_name())
    answer = unwrap_answer(await backend.propose(command))
    return RunStateAnswer(id=run, state=RunState(str(answer)))


@router.delete(
    "/runs/{id}",
    operation_id="deleteRun",
    summary="Delete a finished run",
    description="Deletes its results, logs and events too. Needs the complete ID.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def delete_run(
    backend: TheBackend,
    rights: TheRights,
    id: Annotated[str, Path(description="Complete ID of the run.", examples=["k3v7x2m4q7ab"])],
) -> None:
    if not is_run_id(id):
        message = "deleting needs the complete ID of the run"
        raise InvalidInput(
            [
                Problem(
                    message, field="path.id", found=id[:60], allowed="12 characters of a-z and 2-7"
                )
            ]
        )
    await find_run(backend, rights, id)
    if await backend.reads.query(has_elements, id):
        await trim_run(backend.propose, backend.clock.now, id)
    unwrap_answer(await backend.propose(DeleteRun(backend.clock.now(), id)))
