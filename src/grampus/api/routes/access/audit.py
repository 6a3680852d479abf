"""The route that reads the audit log."""

from __future__ import annotations

from functools import partial
from typing import Annotated

from fastapi import Query, Request, Response

from grampus.api.backend import Backend
from grampus.api.dependencies import TheState, new_router, wait_until_current
from grampus.api.requests import paging
from grampus.api.requests.time_parameters import TIME_SCHEMA, read_time
from grampus.api.responses import respond
from grampus.api.router import offload_response
from grampus.api.routes.access.common import check_operations
from grampus.api.schemas.access import AuditAnswer, AuditPage
from grampus.api.schemas.base import PAGE, PAGE_LIMIT
from grampus.errors import NotFound
from grampus.ledger.access.queries import AuditFilter, list_audit

router = new_router("/api/v1", wait_until_current, tags=["users"])


@router.get(
    "/audit",
    operation_id="listAudit",
    summary="List who changed what, newest first",
    description="Equal changes within one hour share a row. Rows stay for 400 days.",
    response_model=AuditPage,
)
async def get_audit(
    state: TheState,
    request: Request,
    user: Annotated[str | None, Query(max_length=300, description="Only by this user.")] = None,
    token: Annotated[
        str | None, Query(max_length=200, description="Only by the token with this ID or name.")
    ] = None,
    operation: Annotated[
        str | None, Query(max_length=100, description="Only this operation, such as `cancelRun`.")
    ] = None,
    target: Annotated[
        str | None,
        Query(
            max_length=400,
            description="Only this target and its parts, such as a run and its tasks. With `*` at"
            " the end, all targets that begin with it.",
        ),
    ] = None,
    since: Annotated[
        str | None, Query(description="Only from this time on.", json_schema_extra=TIME_SCHEMA)
    ] = None,
    until: Annotated[
        str | None, Query(description="Only before this time.", json_schema_extra=TIME_SCHEMA)
    ] = None,
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")] = PAGE,
    cursor: paging.Cursor = None,
) -> Response:
    tokens = None
    if token is not None:
        known = (await state.access.table()).tokens.values()
        tokens = (token, *(each.id for each in known if token and each.label == token))
    wanted = AuditFilter(
        who=user, tokens=tokens, operation=operation, target=target,
        since=None if since is None else read_time("since", since),
        until=None if until is None else read_time("until", until),
    )  # fmt: skip
    before = paging.read_moment(cursor)
    build = partial(_read_page, state.backend, wanted, before, limit)
    try:
        return await offload_response(request, build)
    except NotFound:
        if operation is not None and before is None:
            check_operations(request, [operation], "query.operation")
        return respond(AuditPage(items=[], next=None))


async def _read_page(
    backend: Backend, wanted: AuditFilter, before: tuple[int, int] | None, limit: int
) -> AuditPage:
    """Raises NotFound if it is empty, because only the server knows which operations exist."""
    rows = await backend.reads.query(list_audit, wanted, before, limit + 1)
    if not rows:
        raise NotFound("no row matches")
    last = rows[limit - 1] if len(rows) > limit else None
    return AuditPage(
        items=[AuditAnswer.of(row) for row in rows[:limit]],
        next=None if last is None else paging.of_moment(last.id, last.first),
    )
