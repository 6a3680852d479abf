"""Routes for backfills: runs for planned ticks of the past.

The ID in an address can be a unique prefix or `last`, as for runs.
"""

from __future__ import annotations

import asyncio
import re
from typing import Annotated, Any, Literal

import msgspec
from fastapi import Depends, Path, Query, Response

from grampus.api.backend import Backend
from grampus.api.definitions.approvers import check_version
from grampus.api.definitions.secrets import with_param_passwords
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, HttpProblem, responses, unwrap_answer
from grampus.api.requests import paging
from grampus.api.requests.author import author_name
from grampus.api.requests.bodies import json_body
from grampus.api.reruns.dataset_notes import backfill_notes, find_written, undone_notes
from grampus.api.reruns.dependent_backfills import (
    check_dependents,
    describe_dependents,
    split_new,
    with_dependents,
)
from grampus.api.reruns.dependents import dependents_of_range
from grampus.api.reruns.done_elsewhere import plan_carry_over
from grampus.api.reruns.follower_ticks import describe_lacking, read_followed, without_inputs
from grampus.api.reruns.former_ticks import describe_former_ticks, describe_repeated_days
from grampus.api.reruns.later_writers import advise_backfill
from grampus.api.reruns.ranges import RangePlan, plan_range
from grampus.api.reruns.repair_plan import require_rights
from grampus.api.reruns.repair_progress import count_left_behind, read_progress
from grampus.api.responses import local_text, respond, run_answer
from grampus.api.rights.held import require_not_held
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.outdated import preview_outdated, repair_of_dependents, repair_outdated
from grampus.api.routes.runs.runs import no_workflow, not_published
from grampus.api.schemas.base import PAGE, PAGE_LIMIT, time_text
from grampus.api.schemas.runs.backfills import (
    BackfillAnswer,
    BackfillDetails,
    BackfillPage,
    BackfillPreview,
    BackfillRequest,
    BackfillStarted,
    BackfillState,
    DateAnswer,
    FailedTick,
)
from grampus.domain.access.roles import Role
from grampus.domain.reruns.dags import with_task_names
from grampus.domain.reruns.selection import MAX_SELECTION, UNFINISHED, Selection
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.schedules.planned_ticks import scope_of_defaults
from grampus.domain.schedules.schedule import is_planned
from grampus.domain.schedules.schedule_names import (
    find_schedule,
    no_schedule,
    schedules_of,
    workflow_of,
)
from grampus.domain.schedules.schedule_params import start_params
from grampus.domain.schedules.tick_range import ticks_of_range
from grampus.domain.secrets.url_passwords import hide_passwords
from grampus.domain.workflow import Schedule, Wait, Workflow
from grampus.errors import InvalidInput, NotFound, Problem, Refused
from grampus.ids import run_id
from grampus.ledger.access.queries import has_users
from grampus.ledger.backfills.apply import MAX_TICKS
from grampus.ledger.backfills.commands import (
    StartBackfill,
    StartRepair,
    StartReverseBackfill,
    SteerBackfill,
)
from grampus.ledger.backfills.queries import (
    BackfillView,
    TickFailure,
    caused_by,
    find_backfills,
    list_backfills,
    list_failures,
    read_covered_ticks,
    read_results,
)
from grampus.ledger.backfills.repair_commands import BeginRepair
from grampus.ledger.backfills.repairs import Repair
from grampus.ledger.backfills.rows import REPAIR
from grampus.ledger.backfills.selection import DONE, is_wanted
from grampus.ledger.commands import Refusal
from grampus.ledger.dependents.commands import WithDependents
from grampus.ledger.links.queries import count_outdated_by
from grampus.ledger.repairs.queries import read_repair_view
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import WorkflowView

router = new_router("/api/v1", wait_until_current, tags=["schedules"])

_ID_OR_LAST = re.compile(r"(bf-[a-z2-7]{1,12}|last)\Z")
#: Maximum number of failed ticks in the answer to `GET /backfills/ID`.
MAX_FAILURES = 20
Body = Annotated[BackfillRequest, json_body()]


async def find_backfill(
    backend: TheBackend,
    rights: TheRights,
    id: Annotated[
        str,
        Path(
            description="ID of the backfill, a unique prefix, or `last`.",
            max_length=64,
            examples=["bf-k3v7x2m4q7ab"],
        ),
    ],
) -> BackfillView:
    """Raises NotFound, or HttpProblem if the prefix is not unique."""
    is_id = _ID_OR_LAST.match(id)
    found = await backend.reads.query(find_backfills, id, rights.visible) if is_id else []
    if len(found) > 1:
        raise HttpProblem("ambiguous-id", f"{id} is the beginning of {found[0].id}, {found[1].id}")
    if not found:
        raise NotFound(
            "there is no backfill yet" if id == "last" else f"there is no backfill {id[:60]}"
        )
    (backfill,) = found
    rights.require(backfill.workflow)
    is_guess = id == "last" and rights.role is not Role.VIEWER
    if is_guess and backfill.author != rights.caller.name and await backend.reads.query(has_users):
        raise Refused(f"`last` is {backfill.id}, which you didn't start: name a backfill by its ID")
    return backfill


TheBackfill = Annotated[BackfillView, Depends(find_backfill)]


async def _read_request(
    backend: Backend, rights: Rights, body: BackfillRequest
) -> tuple[WorkflowView, Schedule, tuple[int, ...], dict[str, Any]]:
    """Returns the workflow, its schedule, the planned ticks and the given params. Raises NotFound,
    Refused and InvalidInput."""
    name = workflow_of(body.workflow)
    rights.require_visible("workflow", name)
    await check_version(backend, rights, name, body.version)
    view = await backend.reads.query(RunQueries.workflow, name, body.version)
    if view is None:
        raise no_workflow(name, body.version)
    if view.trial:
        raise not_published(view)
    definition = view.definition
    schedule = find_schedule(definition, body.workflow)
    if schedule is None and definition.schedules:
        raise Refused(no_schedule(body.workflow, list(schedules_of(definition))))
    if body.first is None:
        raise InvalidInput([Problem("is required, except with `only: outdated`", field="first")])
    followed: list[Schedule] = []
    if schedule is not None and schedule.after:
        followed = await backend.reads.query(read_followed, definition, body.workflow)
    if schedule is None or not (is_planned(schedule) or followed):
        why = "it has no schedule" if schedule is None else "its schedule has none"
        raise Refused(
            f"{body.workflow} has no planned ticks, because {why}: start single runs with"
            f" `grampus run start {name} --tick DATE`"
        )
    if body.reverse:
        _check_reverse(definition)
    if body.is_repair:
        _check_repair(definition, body)
    elif body.without_run != "stop":
        text = "needs `tasks`, `from_failure` or `only: outdated`"
        raise InvalidInput([Problem(text, field="without_run")])
    ticks = await asyncio.to_thread(
        ticks_of_range, schedule, body.first, body.last, backend.clock.now(), MAX_TICKS, followed
    )
    given = await with_param_passwords(backend, definition, body.params)
    # Checked for the first tick, so that a wrong param does not fail every run.
    scope = {"tick": scope_of_defaults(definition.params, [*followed, schedule][0], ticks[0])}
    try:
        await asyncio.to_thread(start_params, schedule, definition.params, scope, given)
    except ValueError as error:
        raise Refused(f"the schedule {body.workflow} cannot compute its params: {error}") from error
    return view, schedule, ticks, given


def _tasks_text(body: BackfillRequest) -> str:
    return ",".join(sorted(Selection.parse(",".join(body.tasks)).names)) or UNFINISHED


def _check_repair(workflow: Workflow, body: BackfillRequest) -> None:
    """Checks what doesn't depend on the runs, which may be active or missing."""
    if len(text := _tasks_text(body)) > MAX_SELECTION:
        raise InvalidInput([Problem(f"is longer than {MAX_SELECTION} characters", field="tasks")])
    names = [task.name for task in workflow.tasks]
    selection = with_task_names(Selection.parse(text), workflow.tasks)
    for head in () if workflow.tasks[0].dynamic else selection.heads():
        if head not in names and head.partition(".")[0] not in names:
            raise Refused(f"{workflow.name} has no task {head}{did_you_mean(head, names)}")
    waits = (task.action.after or "" for task in workflow.tasks if isinstance(task.action, Wait))
    if body.max_parallel > 1 and workflow.name in map(workflow_of, waits):
        # A repair reuses the finished wait, so that wouldn't keep the order.
        raise Refused(
            f"{workflow.name} waits for its earlier ticks, so it has to be repaired one date at a"
            " time. Leave out --max-parallel"
        )


async def _plan_repair(
    backend: Backend,
    rights: Rights,
    body: BackfillRequest,
    version: int,
    ticks: tuple[int, ...],
    given: dict[str, Any],
) -> RangePlan:
    params = msgspec.json.encode(given)
    repair = Repair(body.workflow, version, params, body.only, _tasks_text(body), body.without_run)
    repair = repair._replace(dependents=body.dependents)
    return await plan_range(backend, repair, ticks, rights.visible)


def _check_reverse(workflow: Workflow) -> None:
    """Raises Refused if each run would wait for a tick that a reverse backfill starts later."""
    for task in workflow.tasks:
        wait = task.action
        if isinstance(wait, Wait):
            if (wait.after or "").partition("/")[0] == workflow.name:
                earlier = f"period: {wait.period}" if wait.period else f"tick: {wait.tick}"
                raise Refused(
                    f"{workflow.name} cannot run newest first, because its task {task.name} waits"
                    f" for an earlier tick (`{earlier}`): start the backfill without"
                    " --reverse"
                )


@router.post(
    "/backfills:preview",
    operation_id="previewBackfill",
    summary="Show what a backfill would do",
    description="Starts nothing.",
    responses=responses("not-found", "conflict"),
)
@may_be_heavy
async def preview_backfill(backend: TheBackend, rights: TheRights, body: Body) -> BackfillPreview:
    if body.only == "outdated":
        return await preview_outdated(backend, rights, body)
    view, schedule, ticks, given = await _read_request(backend, rights, body)
    results = await backend.reads.query(read_results, body.workflow, ticks[0], ticks[-1])
    for accepted in await backend.reads.query(plan_carry_over, view.name, backend.clock.now()):
        if accepted.name == body.workflow:
            results |= dict.fromkeys(accepted.ticks, DONE)
    covered = await backend.reads.query(read_covered_ticks, body.workflow, ticks)
    results |= dict.fromkeys(covered, DONE)
    wanted = [x for x in ticks if x not in covered and is_wanted(body.only, results.get(x, 0))]
    lacking = await without_inputs(backend, schedule, ticks if body.is_repair else wanted)
    skipped = describe_lacking(lacking, schedule.tz, rights.visible)
    runs = len(wanted) - len(lacking)
    written = await backend.reads.query(find_written, view.definition.tasks, rights.visible)
    former = await backend.reads.query(
        describe_former_ticks, view.definition, ticks, schedule.tz, rights.visible
    )
    if body.only == "missing" and not body.is_repair:
        former += await backend.reads.query(
            describe_repeated_days, view.definition, ticks, schedule.tz
        )
    notes = []
    if not body.is_repair:
        if runs:
            notes = await backend.reads.query(backfill_notes, view.name, wanted, written) + former
        done = set(ticks).difference(wanted)
        notes += await backend.reads.query(undone_notes, body.workflow, done, written)
    answer = BackfillPreview(
        workflow=view.name,
        version=view.version,
        ticks=len(ticks),
        runs=runs,
        first=local_text(ticks[0], schedule.tz),
        last=local_text(ticks[-1], schedule.tz),
        groups=skipped,
        notes=notes,
    )
    if not body.is_repair:
        return answer
    ticks = tuple(tick for tick in ticks if tick not in lacking)
    plan = await _plan_repair(backend, rights, body, view.version, ticks, given)
    found = await dependents_of_range(backend, view.name, plan.repaired, rights.visible)
    found, new = split_new(found, body.without_run)
    of_dependents = check_dependents(found, rights) if body.dependents else None
    running = [each.tick for each in plan.repaired]
    notes = await backend.reads.query(backfill_notes, view.name, running, written) + former
    return answer.model_copy(
        update={
            "runs": len(plan.repaired),
            "notes": [f"{local_text(tick, schedule.tz)}: {text}" for tick, text in plan.notes]
            + advise_backfill(list(plan.later_writers), body)
            + notes,
            "groups": plan.answers(schedule.tz) + skipped,
            "without_run": [
                DateAnswer(
                    schedule=each.schedule,
                    tick=local_text(each.tick, schedule.tz),
                    cause=f"follows {each.upstream}",
                )
                for each in new
                if body.dependents and all(map(rights.visible.has, (each.workflow, each.upstream)))
            ],
            "obstacle": plan.obstacle(schedule.tz) or of_dependents,
            "dependents": describe_dependents(found, rights),
        }
    )


@router.post(
    "/backfills",
    operation_id="startBackfill",
    summary="Start a backfill",
    description="It makes one run for each planned tick, the oldest first unless `reverse` is set."
    " Other runs of the workflow come first. The same request gives the same backfill until that"
    " has ended; another one with ticks of the same time is a conflict.",
    status_code=202,
    response_model=BackfillStarted,
    responses=responses(*WRITES, "not-found", "conflict"),
)
@may_be_heavy
async def start_backfill(backend: TheBackend, rights: TheRights, body: Body) -> Response:
    id = body.id or f"bf-{run_id(backend.entropy(8))}"
    command: StartBackfill | WithDependents | BeginRepair
    warnings: list[str] = []
    afterward = None
    if body.only != "outdated":
        command, warnings = await _start_command(backend, rights, body, id)
        if body.dependents and not body.is_repair:
            assert isinstance(command, StartBackfill)
            afterward = await repair_of_dependents(backend, rights, body, command)
        name, now = workflow_of(body.workflow), backend.clock.now()
        for accepted in await backend.reads.query(plan_carry_over, name, now):
            unwrap_answer(await backend.propose(accepted))
    elif await backend.reads.query(find_backfills, id, rights.visible):
        return _started(id, [], created=False)  # Its dates may be current by now.
    else:
        command = await repair_outdated(backend, rights, body, id)
    answer = unwrap_answer(await backend.propose(command))
    id, created = msgspec.convert(answer, tuple[str, bool])
    if afterward is not None:
        unwrap_answer(await backend.propose(msgspec.structs.replace(afterward, cause=id)))
    return _started(id, warnings, created=created)


def _started(id: str, warnings: list[str], *, created: bool) -> Response:
    location = {"Location": f"/api/v1/backfills/{id}"}
    return respond(BackfillStarted(id=id, created=created, warnings=warnings), 202, location)


async def _start_command(
    backend: Backend, rights: Rights, body: BackfillRequest, id: str
) -> tuple[StartBackfill | WithDependents, list[str]]:
    """Returns it with its warnings."""
    view, schedule, ticks, given = await _read_request(backend, rights, body)
    former = await backend.reads.query(
        describe_former_ticks, view.definition, ticks, schedule.tz, rights.visible
    )
    if body.only == "missing" and not body.is_repair:
        former += await backend.reads.query(
            describe_repeated_days, view.definition, ticks, schedule.tz
        )
    command: StartBackfill | WithDependents
    command = (StartReverseBackfill if body.reverse else StartBackfill)(
        at=backend.clock.now(),
        backfill=id,
        schedule=body.workflow,
        workflow=view.name,
        version=view.version,
        params=msgspec.json.encode(dict(sorted(given.items()))),
        selected=body.only,
        first=ticks[0],
        last=ticks[-1],
        ticks=len(ticks),
        max_parallel=body.max_parallel,
        max_failed=body.max_failed,
        by=author_name(),
    )
    if body.is_repair:
        command = repair = StartRepair(
            **msgspec.structs.asdict(command),
            tasks=_tasks_text(body),
            reverse=body.reverse,
            without_run=body.without_run,
            dependents=body.dependents,
        )
        if not await backend.reads.query(find_backfills, repair.backfill):
            lacking = await without_inputs(backend, schedule, ticks)
            ticks = tuple(tick for tick in ticks if tick not in lacking)
            plan = await _plan_repair(backend, rights, body, view.version, ticks, given)
            if obstacle := plan.obstacle(schedule.tz):
                raise Refused(obstacle)
            if body.dependents:
                found = await dependents_of_range(backend, view.name, plan.repaired, rights.visible)
                found, _ = split_new(found, body.without_run)
                command = with_dependents(backend, rights, repair, found)
    return command, former


@router.get(
    "/backfills",
    operation_id="listBackfills",
    summary="List backfills, newest first",
)
@may_be_heavy
async def get_backfills(
    backend: TheBackend,
    rights: TheRights,
    workflow: Annotated[
        str | None, Query(max_length=64, description="Only backfills of this workflow.")
    ] = None,
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")] = PAGE,
    cursor: paging.Cursor = None,
) -> BackfillPage:
    before = paging.read_seq(cursor)
    views = await backend.reads.query(list_backfills, limit + 1, before, workflow, rights.visible)
    more = paging.of_seq(views[limit - 1].seq) if len(views) > limit else None
    items = [BackfillAnswer(**_fields(view)) for view in views[:limit]]
    return BackfillPage(items=items, next=more)


@router.get(
    "/backfills/{id}",
    operation_id="getBackfill",
    summary="Show a backfill",
    description="`GET /runs?backfill=ID` has its runs.",
    responses=responses("not-found", "ambiguous-id"),
)
@may_be_heavy
async def get_backfill(
    backend: TheBackend, rights: TheRights, backfill: TheBackfill
) -> BackfillDetails:
    fields, visible = _fields(backfill), rights.visible
    if backfill.selected == REPAIR:
        fields |= await backend.reads.query(read_progress, backfill, visible, backend.clock.now())
        failed = [x for x in fields["dates"] if x.state in ("FAILED", "CANCELLED")][:MAX_FAILURES]
        fields["failures"] = [
            FailedTick(tick=x.tick, run=x.run, state=x.state, reason=x.cause) for x in failed
        ]
        return BackfillDetails(**fields)
    failures = await backend.reads.query(list_failures, backfill.id, MAX_FAILURES)
    if backfill.ended is not None:
        fields["outdated"] = await backend.reads.query(count_outdated_by, backfill.id, visible)
        fields["left_behind"] = await backend.reads.query(count_left_behind, backfill, visible)
    return BackfillDetails(**fields, failures=[_failed_tick(x, backfill.tz) for x in failures])


@router.post(
    "/backfills/{id}/{action}",
    operation_id="steerBackfill",
    summary="Pause, resume, cancel or retry a backfill",
    description="`pause` ends no run. `cancel` cancels the runs that are active. `retry` runs again"
    " what has failed or was cancelled, and then goes on.",
    responses=responses(*WRITES, "not-found", "conflict", "ambiguous-id"),
)
async def steer_backfill(
    backend: TheBackend,
    rights: TheRights,
    backfill: TheBackfill,
    action: Annotated[
        Literal["pause", "resume", "cancel", "retry"], Path(description="What to do.")
    ],
) -> BackfillState:
    if backfill.selected == REPAIR and action in ("resume", "retry"):
        scope = (await backend.reads.query(read_repair_view, backfill.id)).scope
        require_rights(scope.allowed, scope, rights)
    caused = await backend.reads.query(caused_by, backfill) if backfill.dependents else []
    ids = [backfill.id, *(id for id, _ in caused)]
    for id in ids if action in ("resume", "retry") else ():
        await require_not_held(backend, rights.caller, id)
    command = SteerBackfill(backend.clock.now(), backfill.id, action, author_name())
    others = [
        msgspec.structs.replace(command, backfill=id)
        for id, workflow in caused
        if rights.caller.may(rights.role, workflow)
    ]
    if backfill.selected == "outdated":
        # Its inputs are among the others, so it must not be retried before them.
        answers = await backend.propose(command, *others)
        accepted = [each for each in answers if not isinstance(each, Refusal)]
        state = unwrap_answer(accepted[:1] or answers[:1])
    else:
        state = unwrap_answer(await backend.propose(command))
        for each in others:
            await backend.propose(each)  # It is refused if it has ended, or has nothing to retry.
    return BackfillState(id=backfill.id, state=state)  # type: ignore[arg-type]


def _fields(view: BackfillView) -> dict[str, Any]:
    following = view.next_tick if view.again is None else view.again
    return {
        "id": view.id,
        "seq": view.seq,
        "workflow": view.workflow,
        "schedule": view.schedule,
        "version": view.version,
        "state": view.state,
        "reason": view.reason,
        "only": "outdated" if view.selected == REPAIR else view.selected,
        "params": hide_passwords(view.params),
        "first": local_text(view.first, view.tz),
        "last": local_text(view.last, view.tz),
        "next": local_text(following, view.tz),
        "ticks": view.ticks,
        "passed": view.passed,
        "active": view.open,
        "succeeded": view.succeeded,
        "failed": view.failed,
        "cancelled": view.cancelled,
        "max_parallel": view.max_parallel,
        "max_failed": view.max_failed,
        "reverse": view.reverse,
        "from_failure": view.tasks == UNFINISHED and not view.is_listed,
        "tasks": list(Selection.parse(view.tasks).names),
        "without_run": view.without_run,
        "dependents": view.dependents,
        "cause": view.cause,
        "by": view.author,
        "created": time_text(view.created),
        "ended": time_text(view.ended),
    }


def _failed_tick(failure: TickFailure, tz: str) -> FailedTick:
    return FailedTick(
        tick=local_text(failure.tick, tz),
        run=failure.run or None,
        state=failure.state,  # type: ignore[arg-type]
        reason=failure.reason if failure.view is None else run_answer(failure.view).reason,
    )
