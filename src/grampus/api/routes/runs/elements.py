"""Route for the elements of tasks with `map`."""

from __future__ import annotations

from contextlib import suppress
from typing import Annotated, Any

from fastapi import Query, Response
from pydantic_core import from_json

from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.requests import paging
from grampus.api.requests.ledger_tag import NOT_MODIFIED, TheTag
from grampus.api.responses import respond
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import TaskName, TheRun
from grampus.api.schemas.base import PAGE, PAGE_LIMIT
from grampus.api.schemas.runs.tasks import SMALL_VALUE, ElementAnswer, ElementList
from grampus.domain.run import TaskState
from grampus.domain.secrets.url_passwords import hide_passwords
from grampus.errors import NotFound
from grampus.ledger.runs.queries.work.elements import list_elements, small_values
from grampus.ledger.runs.views import ElementView

router = new_router("/api/v1", wait_until_current, tags=["runs"])


@router.get(
    "/runs/{id}/tasks/{task}/elements",
    operation_id="listElements",
    summary="List the elements of a task with `map`",
    description="In the order of the list, without those that have not been begun. Their logs and"
    " results are those of a task with the name of the element, such as `load.17`.",
    response_model=ElementList,
    responses={**NOT_MODIFIED, **responses("not-found", "ambiguous-id")},
)
@may_be_heavy
async def list_all(
    backend: TheBackend,
    tag: TheTag,
    run: TheRun,
    task: TaskName,
    state: Annotated[
        list[TaskState] | None, Query(description="Only those in one of these states.")
    ] = None,
    values: Annotated[bool, Query(description="Include small inputs and results.")] = False,
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")] = PAGE,
    cursor: paging.Cursor = None,
) -> Response:
    after = paging.read_seq(cursor)
    first = -1 if after is None else after
    views = await backend.reads.query(
        list_elements, run, task, tuple(state or ()), first, limit + 1
    )
    if views is None:
        raise NotFound(f"run {run} has no task {task} that runs once for each element of a list")
    more = paging.of_seq(views[limit - 1].number) if len(views) > limit else None
    numbers = [view.number for view in views[:limit]] if values else []
    small = {}
    if numbers:
        small = await backend.reads.query(small_values, run, task, numbers, SMALL_VALUE)
    items = [_answer(view, *small.get(view.number, (None, None))) for view in views[:limit]]
    answer = ElementList(items=items, next=more)
    return respond(answer, headers=tag.headers)


def _answer(view: ElementView, item: bytes | None, result: bytes | None) -> ElementAnswer:
    return ElementAnswer.of(
        view,
        sub_run=view.sub_run or None,
        # An item can come from a param.
        input=hide_passwords(_value(item)),
        result=_value(result),
    )


def _value(data: bytes | None) -> Any:
    """Returns None for a value that is nested too deeply for an answer, which this parser
    refuses."""
    with suppress(ValueError):
        return from_json(data or b"null")
    return None
