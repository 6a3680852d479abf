"""The route that searches the logs of many runs."""

from __future__ import annotations

from typing import Annotated

from fastapi import Query
from msgspec.structs import replace

from grampus.api.dependencies import TheState, new_router, wait_until_current
from grampus.api.requests import paging
from grampus.api.requests.run_filter import PARAM_DOC, TheFilter
from grampus.api.schemas.base import PAGE, PAGE_LIMIT
from grampus.api.schemas.runs.story import LogSearchPage
from grampus.errors import Overloaded

router = new_router("/api/v1", wait_until_current, tags=["runs"])

#: Maximum number of searches that a server runs at the same time.
MAX_SEARCHES = 8


@router.get(
    "/logs:search",
    operation_id="searchLogs",
    summary="Search the logs of many runs, newest first",
    description="Selects runs as `GET /runs` does, but includes services and the runs that tasks"
    " have started, and `since` includes earlier runs that were still active then. Each"
    " page searches for up to a second, so continue until `next` is null.",
    openapi_extra={"parameters": [PARAM_DOC]},
)
async def search_logs(
    shared: TheState,
    wanted: TheFilter,
    grep: Annotated[
        str,
        Query(
            min_length=1,
            max_length=1000,
            pattern=r"^[^\n]*$",
            description="The text to find. It is literal and case-sensitive.",
        ),
    ],
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")] = PAGE,
    cursor: paging.Cursor = None,
) -> LogSearchPage:
    from grampus.api.logs.search import LogSearch, Position

    start = Position(*paging.read_numbers(cursor, len(Position._fields)))
    searches = shared.log_searches
    if len(searches) >= MAX_SEARCHES:
        raise Overloaded(f"this server is running {MAX_SEARCHES} searches of logs: try again soon")
    searches.add(search := LogSearch(shared.backend, grep, limit, lambda: len(searches)))
    try:
        active = replace(wanted, has_unlisted=True, since=None, active_since=wanted.since)
        return await search.read_page(active, start)
    finally:
        searches.remove(search)
