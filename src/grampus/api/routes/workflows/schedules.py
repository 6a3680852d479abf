"""Routes for schedules and their ticks."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from heapq import heappop, heappush
from typing import Annotated

import msgspec
from fastapi import Path, Query, Response

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests import paging
from grampus.api.requests.author import author_name
from grampus.api.requests.dag_schedules import resume_dag
from grampus.api.requests.pauses import Force, Until, pause_until
from grampus.api.requests.recording import record
from grampus.api.requests.time_parameters import TIME_SCHEMA, read_time
from grampus.api.reruns.done_elsewhere import describe_needed, describe_sensors, plan_carry_over
from grampus.api.responses import local_text, respond
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.schemas.base import PAGE, PAGE_LIMIT, time_text
from grampus.api.schemas.workflows.schedules import (
    ClockTrusted,
    PlannedTick,
    ScheduleAnswer,
    SchedulePage,
    SchedulePaused,
    ScheduleResumed,
    TickAnswer,
    TickList,
    TickPage,
    UpcomingTick,
    UpcomingTicks,
)
from grampus.domain.schedules.defaults import missed_of, overlap_of
from grampus.domain.schedules.schedule import next_tick
from grampus.domain.schedules.schedule_names import no_schedule, workflow_of
from grampus.domain.schedules.words import describe_schedule
from grampus.domain.workflow import Schedule
from grampus.errors import InvalidInput, NotFound, Problem
from grampus.ledger.assets.queries import explain_wait, with_asset_runs
from grampus.ledger.date_states.summary import ShownDate, count_outdated
from grampus.ledger.date_states.ticks import with_states
from grampus.ledger.following.queries import unfinished_periods
from grampus.ledger.following.views import describe_progress
from grampus.ledger.runs.apply.overlap import is_overlap_skip
from grampus.ledger.runs.commands import PauseSchedule
from grampus.ledger.runs.dag_rows import NEVER_RESUMED
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import ScheduleView, TickView

router = new_router("/api/v1", wait_until_current, tags=["schedules"])

#: Maximum number of future ticks in one answer.
MAX_TICKS = 100
#: Maximum number of future ticks of all schedules in one answer.
MAX_UPCOMING = 1_000
DAY_MS = 86_400_000
#: Maximum number of periods in one answer for which a schedule waits for other workflows.
MAX_WAITING_PERIODS = 5

Name = Annotated[
    str,
    Path(
        description="Name of the workflow; `WORKFLOW/NAME` for one of several schedules.",
        max_length=129,
        examples=["hello"],
    ),
]


def _find_next(view: ScheduleView) -> int | None:
    """Returns the next tick. Skips those of a pause, if it ends by itself."""
    ends = view.pause_ends()
    if not ends or None in ends:
        return view.next_tick
    end = max(filter(None, ends))
    return next_tick(view.schedule, max(end, view.next_tick or end) - 1)


def _as_shown(view: ScheduleView) -> Schedule:
    """Fills in the defaults that a client can't know, because they depend on the tasks."""
    schedule = view.schedule
    if view.dates is None:
        return schedule
    overlap, missed = overlap_of(schedule, is_date=True), missed_of(schedule, is_date=True)
    return msgspec.structs.replace(schedule, overlap=overlap, missed=missed)


def schedule_answer(view: ScheduleView, held: str, outdated: int = 0) -> ScheduleAnswer:
    tick = _find_next(view)
    return ScheduleAnswer.of(
        view,
        name=view.workflow,
        workflow=workflow_of(view.workflow),
        schedule=msgspec.to_builtins(_as_shown(view)),
        description=describe_schedule(view.schedule),
        tz=view.schedule.tz,
        next=time_text(tick),
        next_local=local_text(tick, view.schedule.tz),
        last=None if view.last is None else tick_answer(view.last, view.schedule.tz),
        deadline=msgspec.to_builtins(view.deadline),
        held=held,
        outdated=outdated,
    )


def tick_answer(view: TickView, tz: str, date: ShownDate | None = None) -> TickAnswer:
    state, why = (date.state, date.why) if date else (None, "")
    outdated = why if state == "outdated" else ""
    local, run = local_text(view.tick, tz), view.run or None
    by_overlap = view.outcome == "skipped" and is_overlap_skip(view.reason)
    return TickAnswer.of(
        view, local=local, run=run, state=state, why=why, outdated=outdated, by_overlap=by_overlap
    )


async def find_schedule(backend: Backend, name: str) -> ScheduleView:
    """Raises NotFound."""
    view = await backend.reads.query_with_retries(RunQueries.schedule, name)
    if view is not None:
        return view
    others = await backend.reads.query_with_retries(RunQueries.schedules_of, name)
    raise NotFound(no_schedule(name, [other.workflow for other in others]))


@router.get(
    "/schedules",
    operation_id="listSchedules",
    summary="List schedules by name",
)
@may_be_heavy
async def list_schedules(
    backend: TheBackend,
    rights: TheRights,
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")] = PAGE,
    cursor: paging.Cursor = None,
) -> SchedulePage:
    views = await backend.reads.query_with_retries(
        RunQueries.schedules, limit + 1, paging.read_name(cursor), rights.visible
    )
    more = paging.of_name(views[limit - 1].workflow) if len(views) > limit else None
    held = await backend.clock_status.get_doubt()
    outdated = await backend.reads.query(count_outdated)
    items = [schedule_answer(view, held, outdated[view.workflow]) for view in views[:limit]]
    return SchedulePage(items=items, next=more)


@router.get(
    "/schedules/{name:path}/next",
    operation_id="nextTicks",
    summary="Show the next ticks",
    description="Ticks after the present time, also of a paused schedule. There are fewer than "
    "`count` if the schedule ends before.",
    responses=responses("not-found"),
)
async def next_ticks(
    backend: TheBackend,
    name: Name,
    count: Annotated[int, Query(ge=1, le=MAX_TICKS, description="Number of ticks.")] = 5,
) -> TickList:
    view = await find_schedule(backend, name)
    ticks = await asyncio.to_thread(find_next_ticks, view, backend.clock.now(), count)
    tz = view.schedule.tz
    items = [
        PlannedTick(tick=time_text(t), local=local_text(t, tz), paused=view.is_paused_at(t))
        for t in ticks
    ]
    return TickList(items=items)


def find_next_ticks(view: ScheduleView, now: int, count: int) -> list[int]:
    ticks: list[int] = []
    while len(ticks) < count:
        tick = next_tick(view.schedule, ticks[-1] if ticks else now)
        if tick is None:
            break
        ticks.append(tick)
    return ticks


@router.get(
    "/schedules:next",
    operation_id="upcomingTicks",
    summary="Show the next ticks of all schedules",
    description=f"The first {MAX_UPCOMING} ticks after the present time, also of paused schedules.",
    response_model=UpcomingTicks,
)
@may_be_heavy
async def upcoming_ticks(
    backend: TheBackend,
    rights: TheRights,
    until: Annotated[
        str | None,
        Query(
            description="End of the time to look at. Default: 24 hours from now.",
            json_schema_extra=TIME_SCHEMA,
            examples=["2026-11-21T06:00:00Z"],
        ),
    ] = None,
    each: Annotated[
        int,
        Query(
            ge=1,
            le=MAX_UPCOMING,
            description="Maximum number of ticks of each schedule. With it, one that is due every "
            "minute leaves room for others.",
        ),
    ] = MAX_UPCOMING,
) -> Response:
    now = backend.clock.now()
    end = now + DAY_MS if until is None else read_time("until", until)
    views: list[ScheduleView] = []
    while page := await backend.reads.query(
        RunQueries.schedules, PAGE_LIMIT, views[-1].workflow if views else "", rights.visible
    ):
        views += page
    return await asyncio.to_thread(lambda: respond(find_upcoming_ticks(views, now, end, each)))


def find_upcoming_ticks(
    views: Sequence[ScheduleView], now: int, until: int, each: int
) -> UpcomingTicks:
    """Returns the first ticks after `now`, up to and including `until`; at most `each` of one
    schedule."""
    # Computes only the ticks that are returned, and one more of each schedule. So the effort does
    # not grow with the time until `until`.
    heads: list[tuple[int, int, int]] = []

    def add_next(index: int, after: int, count: int) -> None:
        tick = next_tick(views[index].schedule, after)
        if tick is not None and tick <= until:
            heappush(heads, (tick, index, count))

    for index in range(len(views)):
        add_next(index, now, 1)
    items: list[UpcomingTick] = []
    more = False
    while heads and len(items) < MAX_UPCOMING:
        tick, index, count = heappop(heads)
        if count > each:
            more = True
            continue
        view = views[index]
        items.append(
            UpcomingTick(
                name=view.workflow,
                workflow=workflow_of(view.workflow),
                tick=time_text(tick),
                local=local_text(tick, view.schedule.tz),
                paused=view.is_paused_at(tick),
            )
        )
        add_next(index, tick, count + 1)
    return UpcomingTicks(items=items, more=more or bool(heads))


@router.get(
    "/schedules/{name:path}/ticks",
    operation_id="listTicks",
    summary="List past ticks with their outcome, newest first",
    description="Each tick is one item. Consecutive ticks that were missed or paused share one"
    " item. If the schedule follows a topic, the items are its events; consecutive ones without a"
    " run share one. If it starts after other workflows, the first items are periods that wait."
    " Dates are also listed if a backfill or a user has started them.",
    responses=responses("not-found"),
)
@may_be_heavy
async def list_ticks(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")] = PAGE,
    cursor: paging.Cursor = None,
) -> TickPage:
    view = await find_schedule(backend, name)
    tz, query = view.schedule.tz, RunQueries.ticks
    if view.schedule.event is not None:
        query = RunQueries.event_starts
    before = paging.read_seq(cursor)
    views = await backend.reads.query(query, name, limit + 1, before)
    dates: dict[int, ShownDate] = {}
    if view.schedule.event is None:
        views, dates = await backend.reads.query(
            with_states, name, views, before, limit + 1, rights.visible
        )
    if view.schedule.assets:
        views = await backend.reads.query(with_asset_runs, name, views, before, limit + 1)
    more = paging.of_seq(views[limit - 1].key) if len(views) > limit else None
    items = [tick_answer(v, tz, dates.get(v.tick)) for v in views[:limit]]
    if view.schedule.per is not None and cursor is None:
        periods = await _waiting_periods(backend, view)
        listed = {each.tick for each in items}
        items = [*(each for each in periods if each.tick not in listed), *items]
    if view.schedule.assets and cursor is None:
        now, why = (
            backend.clock.now(),
            await backend.reads.query(explain_wait, name, rights.visible),
        )
        wait = TickView(tick=now, last=now, count=1, outcome="waiting", run="", reason=why, at=now)
        items.insert(0, tick_answer(wait, tz))
    return TickPage(items=items, next=more)


async def _waiting_periods(backend: Backend, view: ScheduleView) -> list[TickAnswer]:
    """Returns the newest periods for which a schedule has not started yet, because it waits for
    other workflows."""
    found = await backend.reads.query(unfinished_periods, view, MAX_WAITING_PERIODS)
    now = backend.clock.now()
    return [
        tick_answer(
            TickView(
                tick=period.begin, last=period.begin, count=1, outcome="waiting", run="",
                reason=describe_progress(progress), at=now,
            ),
            view.schedule.tz,
        )
        for period, progress in found
    ]  # fmt: skip


# This route follows those below `/schedules/{name}/`, because a name can contain a `/`.
@router.get(
    "/schedules/{name:path}",
    operation_id="getSchedule",
    summary="Show a schedule",
    responses=responses("not-found"),
)
async def get_schedule(backend: TheBackend, name: Name) -> ScheduleAnswer:
    found = await find_schedule(backend, name)
    outdated = await backend.reads.query(count_outdated)
    return schedule_answer(found, await backend.clock_status.get_doubt(), outdated[name])


@router.post(
    "/schedules/{name:path}/pause",
    operation_id="pauseSchedule",
    summary="Pause a schedule",
    description="Its ticks start no runs and are recorded as paused. An Airflow DAG catches up"
    " when you resume it. You can still start runs yourself.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def pause_schedule(
    backend: TheBackend, name: Name, until: Until = None, force: Force = False
) -> SchedulePaused:
    if until is not None:
        await pause_until(backend, "schedule", name, until, force=force)
    else:
        command = PauseSchedule(backend.clock.now(), name, paused=True, by=author_name())
        unwrap_answer(await backend.propose(command))
    return SchedulePaused(name=name, paused=True)


@router.post(
    "/schedules/{name:path}/resume",
    operation_id="resumeSchedule",
    summary="Resume a schedule",
    description="Its ticks start runs again, from the next tick on. An Airflow DAG also runs the"
    " ticks of the pause: all of them with `catchup`, otherwise the latest.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
@may_be_heavy
async def resume_schedule(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    last_run: Annotated[
        str | None,
        Query(
            max_length=64,
            description="For an Airflow DAG, the logical date of its last scheduled run in Airflow."
            " The schedule continues after it.",
            examples=["2026-11-21T00:00:00Z"],
        ),
    ] = None,
) -> ScheduleResumed:
    view = await find_schedule(backend, name)
    if view.dag is not None:
        is_first = view.paused_by == NEVER_RESUMED
        notes = await backend.reads.query(describe_sensors, name) if is_first else []
        due, outlook = await resume_dag(backend, view, last_run)
        if view.schedule.assets:
            parts = [outlook, await backend.reads.query(explain_wait, name, rights.visible)]
            if is_first:
                parts.append("events that were waiting in Airflow don't count here")
            outlook = "; ".join(filter(None, parts))
        return ScheduleResumed(name=name, paused=False, due=due, outlook=outlook, notes=notes)
    if last_run is not None:
        text = f"is only for Airflow DAGs. If {name} is one, deploy it again first"
        raise InvalidInput([Problem(text, field="last_run", found=last_run)])
    now = backend.clock.now()
    notes = await backend.reads.query(describe_needed, workflow_of(name), rights.visible, now)
    if accepted := await backend.reads.query(plan_carry_over, workflow_of(name), now):
        await backend.propose(*accepted)
    command = PauseSchedule(now, name, paused=False, by=author_name())
    unwrap_answer(await backend.propose(command))
    return ScheduleResumed(name=name, paused=False, due=0, outlook="", notes=notes)


@router.post(
    "/schedules:trust-clock",
    operation_id="trustClock",
    summary="Confirm that the clock is right",
    description="Schedules are held back for 10 minutes when the clock jumps ahead, or when it "
    "differs much from the newest entry of the ledger at the start of a node. This also happens "
    "after a machine was off for a long time. If the clock is right, this request ends the delay.",
    responses=responses("no-quorum"),
)
async def trust_clock(backend: TheBackend) -> ClockTrusted:
    await record(backend, "clock")
    return ClockTrusted(held=await backend.clock_status.trust())
