"""Routes that search workflows and show a schedule's calendar."""

from __future__ import annotations

import asyncio
import datetime
from typing import Annotated

from fastapi import Query, Response

from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.requests import paging
from grampus.api.requests.ledger_tag import NOT_MODIFIED, TheTag
from grampus.api.responses import respond, run_brief
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.workflows.schedules import Name, find_schedule
from grampus.api.schemas.base import time_text
from grampus.api.schemas.workflows.explore import (
    CalendarAnswer,
    CalendarDayAnswer,
    FoundWorkflowAnswer,
    WorkflowSearchPage,
)
from grampus.domain.schedules.words import describe_schedule
from grampus.ledger.date_states.calendar import read_calendar, zone_of
from grampus.ledger.date_states.summary import count_by_workflow, describe_ticks
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.workflow_search import FoundWorkflow, Search, search_workflows

router = new_router("/api/v1", wait_until_current)

MAX_FOUND = 100
#: 53 weeks.
MAX_DAYS = 371


@router.get(
    "/workflows:search",
    operation_id="searchWorkflows",
    summary="Search workflows by name, task, description, tag and owner",
    tags=["workflows"],
    response_model=WorkflowSearchPage,
    responses={**NOT_MODIFIED, **responses()},
)
@may_be_heavy
async def search(
    backend: TheBackend,
    rights: TheRights,
    etag: TheTag,
    q: Annotated[
        str, Query(max_length=200, description="Text to look for. Case doesn't matter.")
    ] = "",
    tag: Annotated[list[str] | None, Query(description="Only those with all these tags.")] = None,
    owner: Annotated[
        list[str] | None, Query(description="Only those with all these owners.")
    ] = None,
    limit: Annotated[int, Query(ge=0, le=MAX_FOUND, description="Items on a page.")] = 50,
    cursor: paging.Cursor = None,
) -> Response:
    offset = paging.read_seq(cursor) or 0
    wanted = Search(text=q, tags=frozenset(tag or ()), owners=frozenset(owner or ()))
    found = await backend.reads.query(search_workflows, wanted, rights.visible, offset, limit)
    more = paging.of_seq(offset + limit) if limit and offset + limit < len(found.names) else None

    dates = await backend.reads.query(count_by_workflow)
    failing = await backend.reads.query(RunQueries.failing_workflows)

    def answer() -> Response:
        items = [
            _found_answer(each, dates[each.name]["outdated"], each.name in failing)
            for each in found.items
        ]
        return respond(WorkflowSearchPage.of(found, items=items, next=more), headers=etag.headers)

    return await asyncio.to_thread(answer)


def _found_answer(view: FoundWorkflow, outdated: int, failing: bool) -> FoundWorkflowAnswer:
    active = [each for each in view.schedules if not each.paused]
    ticks = [each.next_tick for each in active if each.next_tick is not None and not view.paused]
    ends = [each.paused_until for each in view.schedules if each.paused_until and not active]
    return FoundWorkflowAnswer.of(
        view,
        tags=list(view.tags),
        owners=list(view.owners),
        schedules=[describe_schedule(each.schedule) for each in view.schedules],
        schedules_paused=bool(view.schedules) and not active,
        schedules_paused_until=min(ends, default=None),
        next=time_text(min(ticks, default=None)),
        history=[run_brief(run) for run in view.history],
        outdated=outdated,
        failing=failing,
    )


@router.get(
    "/schedules/{name:path}/calendar",
    operation_id="getCalendar",
    summary="Show which days are done, and the states of the others",
    description="Days are in the schedule's time zone. Successes are remembered after their runs"
    " are deleted.",
    tags=["schedules"],
    responses=responses("not-found"),
)
@may_be_heavy
async def get_calendar(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    year: Annotated[
        int | None,
        Query(ge=1970, le=8999, description="A calendar year. Default: the last `days` days."),
    ] = None,
    days: Annotated[
        int, Query(ge=1, le=MAX_DAYS, description="Number of days up to today, without `year`.")
    ] = 365,
) -> CalendarAnswer:
    schedule, now = (await find_schedule(backend, name)).schedule, backend.clock.now()
    zone = zone_of(schedule)
    today = datetime.datetime.fromtimestamp(now / 1000, zone).date()
    first, last = today - datetime.timedelta(days=days - 1), today
    if year is not None:
        first, last = datetime.date(year, 1, 1), datetime.date(year, 12, 31)
    dates = [first + datetime.timedelta(days=n) for n in range((last - first).days + 1)]
    states = await backend.reads.query(describe_ticks, name, rights.visible)
    found = await backend.reads.query(read_calendar, name, schedule, dates, now, states)
    return CalendarAnswer(tz=zone.key, today=today, days=[CalendarDayAnswer.of(d) for d in found])
