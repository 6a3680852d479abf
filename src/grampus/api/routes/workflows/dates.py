"""Route for the states of dates."""

from __future__ import annotations

from typing import Annotated

from fastapi import Query

from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.responses import local_text
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.schemas.base import PAGE, PAGE_LIMIT, time_text
from grampus.api.schemas.dates import (
    AwaitedDate,
    DateCounts,
    DatesAnswer,
    UnfinishedDateAnswer,
)
from grampus.errors import NotFound
from grampus.ledger.date_states.report import ReportedDate, read_report
from grampus.ledger.runs.queries.windows import newest_version

router = new_router("/api/v1", wait_until_current, tags=["schedules"])

#: How many of the dates that one date waits for are listed.
MAX_AWAITED = 20


@router.get(
    "/dates",
    operation_id="listDates",
    summary="Show the states of dates, and what the unfinished ones wait for",
    responses=responses("not-found"),
)
@may_be_heavy
async def list_dates(
    backend: TheBackend,
    rights: TheRights,
    workflow: Annotated[
        str,
        Query(max_length=64, description="Only this workflow and all that depend on it."),
    ] = "",
    limit: Annotated[
        int, Query(ge=1, le=PAGE_LIMIT, description="How many unfinished dates to list.")
    ] = PAGE,
) -> DatesAnswer:
    query, visible = backend.reads.query, rights.visible
    if workflow:
        definition = await query(newest_version, workflow)
        if definition is None or not visible.has(workflow):
            raise NotFound(f"there is no workflow {workflow}")
    report = await query(read_report, workflow, visible, limit)
    return DatesAnswer(
        schedules={name: DateCounts.model_validate(each) for name, each in report.counts.items()},
        unfinished=[_date_answer(date) for date in report.unfinished],
        more=report.more,
    )


def _date_answer(date: ReportedDate) -> UnfinishedDateAnswer:
    awaited = date.waits_for[:MAX_AWAITED]
    return UnfinishedDateAnswer.of(
        date,
        local=local_text(date.tick, date.tz),
        run=date.run or None,
        waits_for=[AwaitedDate(schedule=name, tick=time_text(tick)) for name, tick in awaited],
    )
