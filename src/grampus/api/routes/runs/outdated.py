"""Answers the requests for backfills with `only: outdated`, and accepts dates."""

from __future__ import annotations

import asyncio
from typing import Annotated

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.bodies import json_body
from grampus.api.reruns.dataset_notes import Written, backfill_notes, find_written
from grampus.api.reruns.done_elsewhere import plan_done_elsewhere
from grampus.api.reruns.latest_readers import describe_latest_readers
from grampus.api.reruns.outdated_backfills import check_plan, describe_plan, make_repair
from grampus.api.reruns.outdated_plan import OutdatedPlan, Wanted, plan_acceptance, plan_outdated
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import no_workflow
from grampus.api.schemas.runs.backfills import AcceptRequest, BackfillPreview, BackfillRequest
from grampus.domain.schedules.schedule_names import (
    is_named,
    no_schedule,
    schedules_of,
    time_zone_of,
    workflow_of,
)
from grampus.domain.schedules.tick_range import read_range
from grampus.domain.workflow import Task
from grampus.errors import InvalidInput, Problem, Refused
from grampus.ledger.dependents.commands import RepairOutdated
from grampus.ledger.links.queries import require_links
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.views import WorkflowView

router = new_router("/api/v1", wait_until_current, tags=["schedules"])

#: Each date keeps its params, and runs with the newest version from the wait that is outdated.
_NOT_FOR_OUTDATED = ("params", "version", "reverse", "tasks", "from_failure")


async def _read_wanted(
    backend: Backend, rights: Rights, body: BackfillRequest | AcceptRequest
) -> tuple[WorkflowView, Wanted]:
    name = workflow_of(body.workflow)
    rights.require_visible("workflow", name)
    await backend.reads.query(require_links)
    view = await backend.reads.query(RunQueries.workflow, name, None)
    if view is None:
        raise no_workflow(name, None)
    if is_named(body.workflow) and body.workflow not in (known := schedules_of(view.definition)):
        raise Refused(no_schedule(body.workflow, list(known) if view.definition.schedules else []))
    first, last = read_range(time_zone_of(view.definition, body.workflow), body.first, body.last)
    return view, Wanted(body.workflow, first, last, body.dependents)


async def _plan(
    backend: Backend, rights: Rights, body: BackfillRequest
) -> tuple[OutdatedPlan, Wanted, BackfillPreview]:
    text = "can't be combined with `only: outdated`, which repeats each date as it was"
    if given := [name for name in _NOT_FOR_OUTDATED if getattr(body, name)]:
        raise InvalidInput([Problem(text, field=name) for name in given])
    view, wanted = await _read_wanted(backend, rights, body)
    plan = await plan_outdated(
        backend, wanted, rights.visible, looks_ahead=body.look_ahead, since=body.since
    )
    left_out = [] if body.without_run == "run" else plan.drop_new()
    obstacle = check_plan(plan, rights, wanted)
    answer = await asyncio.to_thread(
        describe_plan, plan, view, left_out, rights, backend.clock.now()
    )
    written = await backend.reads.query(_find_written, plan, rights)
    ticks = [tick for schedule, tick in plan.dates if workflow_of(schedule) == view.name]
    notes = answer.notes + await backend.reads.query(backfill_notes, view.name, ticks, written)
    workflows = {view.name, *(workflow_of(schedule) for schedule, _ in plan.dates)}
    notes += await backend.reads.query(describe_latest_readers, workflows, rights.visible)
    return plan, wanted, answer.model_copy(update={"notes": notes, "obstacle": obstacle})


def _find_written(queries: RunQueries, plan: OutdatedPlan, rights: Rights) -> Written:
    tasks: list[Task] = []
    for name in {workflow_of(schedule) for schedule, _ in plan.dates}:
        if workflow := newest_version(queries, name):
            tasks += workflow.tasks
    return find_written(queries, tasks, rights.visible)


async def preview_outdated(
    backend: Backend, rights: Rights, body: BackfillRequest
) -> BackfillPreview:
    return (await _plan(backend, rights, body))[2]


async def repair_outdated(
    backend: Backend, rights: Rights, body: BackfillRequest, id: str
) -> RepairOutdated:
    plan, wanted, answer = await _plan(backend, rights, body)
    if answer.obstacle is not None:
        raise Refused(answer.obstacle)
    if not plan.dates:
        raise Refused(f"no date of {body.workflow} is outdated")
    try:
        return await asyncio.to_thread(make_repair, backend, plan, wanted, body, id)
    except Refused:
        if not body.look_ahead:
            raise
    # It was too large for one command. The dates that are outdated already may still fit.
    return await repair_outdated(backend, rights, body.model_copy(update={"look_ahead": False}), id)


@router.post(
    "/backfills:accept",
    operation_id="acceptOutdated",
    summary="Mark outdated or missing dates as done without running them",
    description="The response lists the dates. Waits for them pass, and no followers start.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
@may_be_heavy
async def accept_outdated(
    backend: TheBackend, rights: TheRights, body: Annotated[AcceptRequest, json_body()]
) -> BackfillPreview:
    view, wanted = await _read_wanted(backend, rights, body)
    now = backend.clock.now()
    if body.only == "missing":
        preview, accepted = await backend.reads.query(plan_done_elsewhere, view, body, now)
        for each in () if body.dry_run else await backend.propose(*accepted):
            unwrap_answer([each])
        return preview
    plan, commands = await backend.reads.query(plan_acceptance, wanted, rights.visible, now)
    check_plan(plan, rights, wanted)
    if commands and not body.dry_run:
        for each in await backend.propose(*commands):
            unwrap_answer([each])
    answer = await asyncio.to_thread(describe_plan, plan, view, (), rights, now)
    return answer.model_copy(update={"ticks": len(plan.dates), "runs": 0})
