"""Answers the requests for repairs (backfills with `only: outdated`), and accepts dates."""

from __future__ import annotations

from datetime import datetime
from typing import Annotated

from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import author_name
from grampus.api.requests.bodies import json_body
from grampus.api.reruns.acceptance import plan_acceptance
from grampus.api.reruns.done_elsewhere import plan_done_elsewhere
from grampus.api.reruns.repair_plan import (
    MAX_DATES,
    Proposal,
    propose_repair,
    require_rights,
    with_rights,
)
from grampus.api.responses import local_text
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
from grampus.errors import InvalidInput, Problem, Refused
from grampus.ids import BACKFILL_PREFIX, run_id_of_key
from grampus.ledger.backfills.commands import StartBackfill
from grampus.ledger.backfills.repair_commands import NO_END, BeginRepair, Scope
from grampus.ledger.links.queries import require_links
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import WorkflowView

router = new_router("/api/v1", wait_until_current, tags=["schedules"])

#: Each date keeps its params, and runs with the newest version from the wait that is outdated.
_NOT_FOR_OUTDATED = ("params", "version", "reverse", "tasks", "from_failure")


async def _read_wanted(
    backend: Backend, rights: Rights, body: BackfillRequest | AcceptRequest
) -> tuple[WorkflowView, Scope]:
    name = workflow_of(body.workflow)
    rights.require_visible("workflow", name)
    await backend.reads.query(require_links)
    view = await backend.reads.query(RunQueries.workflow, name, None)
    if view is None:
        raise no_workflow(name, None)
    if is_named(body.workflow) and body.workflow not in (known := schedules_of(view.definition)):
        raise Refused(no_schedule(body.workflow, list(known) if view.definition.schedules else []))
    first, last = read_range(time_zone_of(view.definition, body.workflow), body.first, body.last)
    first, last = (first if body.first else -NO_END), (last if body.last else NO_END)
    return view, Scope(body.workflow, first, last, body.dependents)


async def _propose(backend: Backend, rights: Rights, body: BackfillRequest) -> Proposal:
    text = "can't be combined with `only: outdated`, which repeats each date as it was"
    if given := [name for name in _NOT_FOR_OUTDATED if getattr(body, name)]:
        raise InvalidInput([Problem(text, field=name) for name in given])
    view, scope = await _read_wanted(backend, rights, body)
    asks_followers = body.dependents and body.without_run == "run"
    scope = replace(scope, asks_followers=asks_followers, may_append=body.confirmed)
    return await backend.reads.query(propose_repair, view, scope, rights, backend.clock.now())


async def preview_outdated(
    backend: Backend, rights: Rights, body: BackfillRequest
) -> BackfillPreview:
    return (await _propose(backend, rights, body)).answer


async def repair_outdated(
    backend: Backend, rights: Rights, body: BackfillRequest, id: str
) -> BeginRepair:
    scope, ticks, answer = await _propose(backend, rights, body)
    if not ticks:
        raise Refused(f"no date of {body.workflow} is failed, missing or outdated")
    if answer.question is not None and not body.confirmed:
        raise Refused(f"{answer.question} To repair them anyway, set `confirmed`")
    return BeginRepair(
        backend.clock.now(), id, scope, author_name(), ticks[0], ticks[-1], len(ticks),
        body.max_parallel, body.max_failed,
    )  # fmt: skip


async def repair_of_dependents(
    backend: Backend, rights: Rights, body: BackfillRequest, start: StartBackfill
) -> BeginRepair:
    """Returns the repair that follows a plain backfill with `dependents`. Nobody knows yet which
    dates that changes, so the caller has to be allowed to run the whole pipeline."""
    scope = Scope(start.schedule, start.first, start.last, True, may_append=body.confirmed)
    scope = await backend.reads.query(with_rights, scope, rights, ())
    require_rights(scope.pipeline, scope, rights)
    id = BACKFILL_PREFIX + run_id_of_key(f"dependents:{start.backfill}")  # It can be repeated.
    return BeginRepair(
        start.at, id, scope, start.by, start.first, start.last, 0, start.max_parallel,
        start.max_failed, start.backfill,
    )  # fmt: skip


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
    dates, commands = await backend.reads.query(plan_acceptance, wanted, rights.visible, now)
    require_rights({workflow_of(each.schedule) for each in dates}, wanted, rights)
    if commands and not body.dry_run:
        for each in await backend.propose(*commands):
            unwrap_answer([each])
    ticks = sorted((each.tick for each in dates), key=datetime.fromisoformat)
    first, last = (ticks[0], ticks[-1]) if ticks else (local_text(now, "UTC"),) * 2
    return BackfillPreview(
        workflow=view.name,
        version=view.version,
        ticks=len(dates),
        runs=0,
        first=first,
        last=last,
        dates=dates[:MAX_DATES],
    )
