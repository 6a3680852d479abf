"""Routes that change a run: pause, resume, retry, declare an attempt lost.

Rule: the ledger decides when it applies the command, and repeating a request has no effect. Only
one thing is checked here, because it is not in the ledger: whether a worker is connected.
"""

from __future__ import annotations

from typing import Annotated

from fastapi import Path, Query

from grampus.api.definitions.approvers import check_version
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import author_name
from grampus.api.reruns.dependent_backfills import (
    with_dependents_of_run,
)
from grampus.api.reruns.preview import check_plan, warn_of_later_run, why_replaced
from grampus.api.rights.held import require_not_held
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import TheRun
from grampus.api.schemas.runs.runs import RetryAnswer, RunStateAnswer
from grampus.api.schemas.runs.tasks import TaskStateAnswer
from grampus.domain.reruns.selection import MAX_SELECTION, Selection
from grampus.domain.run import AttemptState, RunState, TaskState
from grampus.errors import NotFound, Refused
from grampus.ledger.dependents.commands import WithDependents
from grampus.ledger.runs.commands import DeclareLost, PauseRun, ResumeRun, RetryRun
from grampus.ledger.runs.queries.queries import RunQueries

router = new_router("/api/v1", wait_until_current, tags=["runs"])

_ENDS = responses(*WRITES, "not-found", "conflict", "ambiguous-id", "invalid-input")


@router.post(
    "/runs/{id}/pause",
    operation_id="pauseRun",
    summary="Pause a run",
    description="No further task starts. Running tasks, retry delays and the timeout of the run "
    "continue. Has no effect on a paused run.",
    status_code=202,
    responses=_ENDS,
)
async def pause_run(backend: TheBackend, run: TheRun) -> RunStateAnswer:
    answer = unwrap_answer(await backend.propose(PauseRun(backend.clock.now(), run, author_name())))
    return RunStateAnswer(id=run, state=RunState(str(answer)))


@router.post(
    "/runs/{id}/resume",
    operation_id="resumeRun",
    summary="Resume a paused run",
    status_code=202,
    responses=_ENDS,
)
async def resume_run(backend: TheBackend, rights: TheRights, run: TheRun) -> RunStateAnswer:
    await require_not_held(backend, rights.caller, run)
    answer = unwrap_answer(
        await backend.propose(ResumeRun(backend.clock.now(), run, author_name()))
    )
    return RunStateAnswer(id=run, state=RunState(str(answer)))


@router.post(
    "/runs/{id}/retry",
    operation_id="retryRun",
    summary="Repeat the tasks that did not succeed",
    description="Starts a new round of a finished run. Tasks that succeeded are kept, all others"
    " run "
    "again. With `from`, that task and all tasks downstream of it run again too. Attempt numbers "
    "continue. The round waits in the queue like a new run. Not possible for cancelled runs.",
    status_code=202,
    responses=_ENDS,
)
@may_be_heavy
async def retry_run(
    backend: TheBackend,
    rights: TheRights,
    run: TheRun,
    task: Annotated[
        str | None,
        Query(
            alias="from",
            min_length=1,
            max_length=MAX_SELECTION,
            description="Tasks, calls or paths such as `etl/load`, separated by commas.",
        ),
    ] = None,
    dependents: Annotated[
        bool, Query(description="Also rerun the runs of other workflows that depend on this one.")
    ] = False,
) -> RetryAnswer:
    retry = RetryRun(backend.clock.now(), run, task or "", author_name())
    command: RetryRun | WithDependents = retry
    if inputs := await backend.reads.query(RunQueries.run_inputs, run):
        await check_version(backend, rights, *inputs[:2])
        selection = Selection(Selection.parse(task or "").names, unfinished=True)
        if text := await backend.reads.query(why_replaced, run, selection):
            raise Refused(text)
        if dependents or "/" in (task or ""):
            plan = await check_plan(backend, run, inputs[1], selection, None, rights.visible)
            if dependents:
                command = await with_dependents_of_run(backend, rights, retry, run, plan)
    warnings = await backend.reads.query(warn_of_later_run, run)
    answer = unwrap_answer(await backend.propose(command))
    assert isinstance(answer, tuple | list)
    number, tasks = answer
    return RetryAnswer(id=run, round=number, tasks=tasks, warnings=warnings)


@router.post(
    "/runs/{id}/tasks/{task}/declare-lost",
    operation_id="declareLost",
    summary="Declare the attempt of a task lost",
    description="Use this when the attempt's worker is not coming back. The attempt becomes LOST,"
    " and the task starts again on another worker. Refused while the worker is connected. If the"
    " attempt is still alive, it runs beside the new one until its worker connects again and ends"
    " it.",
    status_code=202,
    responses=_ENDS,
)
async def declare_lost(
    backend: TheBackend,
    run: TheRun,
    task: Annotated[str, Path(max_length=64, description="Name of the task.")],
) -> TaskStateAnswer:
    view = await backend.reads.query(RunQueries.task, run, task)
    if view is None:
        raise NotFound(f"run {run} has no task {task}")
    if not view.attempts or view.state != TaskState.RUNNING:
        raise Refused(f"{task} of run {run} is {view.state}: it has no attempt that could be lost")
    last, present = view.attempts[-1], await backend.connected_workers()
    name = task
    if task == view.name and (live := [each for each in view.members if each.ended is None]):
        # The name of a gang means the member whose worker is gone.
        last = min(live, key=lambda m: (m.unreachable is None, m.session in (present or ())))
        name = last.task
    if last.ended is not None and "dynamic" in view.rules:
        raise Refused(f"{task} of run {run} is suspended: it has no attempt that could be lost")
    heard = present is None or last.session in present
    if heard and last.state != AttemptState.UNREACHABLE:
        raise Refused(
            f"worker {last.worker} is connected, and will report the end of {task}: cancel the run "
            "if the task must end now"
        )
    command = DeclareLost(backend.clock.now(), run, name, author_name(), last.attempt)
    answer = unwrap_answer(await backend.propose(command))
    return TaskStateAnswer(task=task, state=TaskState(str(answer)))
