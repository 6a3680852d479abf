"""Route for what the templates of an attempt became."""

from __future__ import annotations

import asyncio
from typing import Annotated

from fastapi import Query
from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.logs.cursor import Selection
from grampus.api.logs.reader import stored_log
from grampus.api.problems import responses
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import TaskName, TheRun
from grampus.api.schemas.runs.rendered_inputs import RenderedInputAnswer, RenderedInputsAnswer
from grampus.domain.rendered_inputs import (
    HIDDEN,
    RenderedInput,
    read_lines,
    render_inputs,
)
from grampus.domain.run import FINAL_ATTEMPT, FINAL_TASK
from grampus.domain.secrets.secret_names import secret_names
from grampus.errors import NotFound, Refused
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import AttemptView, TaskView
from grampus.protocol import Invocation
from grampus.tasks.launch import plan, simple_scope
from grampus.tasks.secret_values import SecretValues

router = new_router("/api/v1", wait_until_current, tags=["runs"])

#: The record comes before the task's own metrics.
_SEARCHED_BYTES = 1 << 20


@router.get(
    "/runs/{id}/tasks/{task}/rendered-inputs",
    operation_id="getRenderedInputs",
    summary="Show what the templates of a task became",
    description="Its command, SQL, request, arguments and variables, or the template fields of an"
    " Airflow operator. Secrets are masked, and long values are cut.",
    responses=responses("not-found", "ambiguous-id", "conflict"),
)
@may_be_heavy
async def get_rendered_inputs(
    backend: TheBackend,
    run: TheRun,
    task: TaskName,
    attempt: Annotated[
        int | None, Query(ge=1, le=2**31, description="Which attempt. Default: the last one.")
    ] = None,
) -> RenderedInputsAnswer:
    view: TaskView | None = await backend.reads.query(RunQueries.task, run, task)
    if view is None:
        raise NotFound(f"run {run} has no task {task}")
    if view.elements is not None:
        raise Refused(f"each element of {task} has its own inputs: name one, such as {task}.0")
    chosen = next((x for x in reversed(view.attempts) if attempt in (None, x.attempt)), None)
    if not view.attempts:
        raise Refused(f"{task} has no attempts in run {run}. It is {view.state}")
    if chosen is None:
        raise NotFound(f"task {task} of run {run} has no attempt {attempt}")
    found, note = await _find_inputs(backend, run, view, chosen)
    items = [RenderedInputAnswer.of(each) for each in found]
    note = "" if items else note or "it has no templates"
    return RenderedInputsAnswer(task=view.name, attempt=chosen.attempt, items=items, note=note)


async def _find_inputs(
    backend: Backend, run: str, task: TaskView, attempt: AttemptView
) -> tuple[list[RenderedInput], str]:
    """Also returns why there are none."""
    selection = Selection(task.name, attempt.attempt, "metrics", limit=_SEARCHED_BYTES)
    pieces = [each async for each in stored_log(backend, run, selection)]
    if (recorded := read_lines("".join(each.text for each in pieces))) is not None:
        return recorded, ""
    invocation = await backend.read_invocation(run, task.name)
    if plan(invocation.spec).task.airflow is not None:
        when = "didn't record any" if attempt.state in FINAL_ATTEMPT else "hasn't rendered them yet"
        return [], next((each.note for each in pieces if each.note), f"the operator {when}")
    if await backend.reads.query(_has_newer_inputs, run, task, attempt):
        return [], "an upstream task has been rerun since this attempt"
    return await asyncio.to_thread(_render_again, invocation), ""


def _has_newer_inputs(queries: RunQueries, run: str, task: TaskView, attempt: AttemptView) -> bool:
    upstream = set(task.after)
    return any(
        each.state not in FINAL_TASK or (each.started or 0) > attempt.started
        for each in queries.tasks(run)
        if each.name in upstream
    )


def _render_again(invocation: Invocation) -> list[RenderedInput]:
    task_plan = replace(plan(invocation.spec), needs_tick=True)
    hidden = dict.fromkeys(secret_names(task_plan.task).names, HIDDEN)
    scope = simple_scope(invocation, task_plan, None) | SecretValues(hidden, hidden).scope()
    return render_inputs(task_plan.task, scope, only_simple=True)
