"""Route for the table that compares the metrics of tasks."""

from __future__ import annotations

from contextlib import suppress
from itertools import islice
from typing import Annotated, Any

import msgspec
from fastapi import Query, Response

from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.requests import paging
from grampus.api.requests.ledger_tag import NOT_MODIFIED, TheTag
from grampus.api.responses import respond
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import TheRun
from grampus.api.schemas.base import PAGE, PAGE_LIMIT
from grampus.api.schemas.runs.tracking import MetricPage, MetricRow, MetricValues
from grampus.domain.secrets.url_passwords import hide_passwords
from grampus.domain.tracking.metric_lines import json_number
from grampus.domain.tracking.summary import param_text
from grampus.domain.training.outcome import MAX_JOB_NAMES, MetricSummary
from grampus.errors import NotFound
from grampus.ledger.runs.queries.work.tracking import MetricRowView, metric_rows

router = new_router("/api/v1", wait_until_current, tags=["runs"])


@router.get(
    "/runs/{id}/metrics",
    operation_id="listRunMetrics",
    summary="Compare the metrics of the tasks of a run",
    description="A row for each task or element that has logged metrics, or may have, with the"
    " last, min and max values. All points are in the logs, with `stream=metrics`.",
    response_model=MetricPage,
    responses={**NOT_MODIFIED, **responses("not-found", "ambiguous-id")},
)
@may_be_heavy
async def list_metrics(
    backend: TheBackend,
    tag: TheTag,
    run: TheRun,
    task: Annotated[
        str | None, Query(max_length=80, description="Only this task, or all of its elements.")
    ] = None,
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")] = PAGE,
    cursor: paging.Cursor = None,
) -> Response:
    after = paging.read_seq(cursor)
    found = await backend.reads.query(metric_rows, run, task, -1 if after is None else after, limit)
    if found is None:
        raise NotFound(f"run {run} has no task {task}")
    page = MetricPage(
        run=run,
        params=_texts(found.params),
        items=[_row(view) for view in found.rows],
        next=None if found.next is None else paging.of_seq(found.next),
    )
    return respond(page, headers=tag.headers)


def _row(view: MetricRowView) -> MetricRow:
    return MetricRow(
        task=view.task,
        state=view.state,
        attempts=view.attempts,
        params=_texts(view.item) | view.summary.params,
        metrics={name: _values(each) for name, each in view.summary.metrics.items()},
        complete=view.complete,
        sub_run=view.sub_run,
    )


def _values(metric: MetricSummary) -> MetricValues:
    numbers = {name: json_number(getattr(metric, name)) for name in ("last", "least", "greatest")}
    return MetricValues.model_validate({**numbers, "step": metric.step})


def _texts(data: bytes | None) -> dict[str, str]:
    """Returns the fields of a JSON object as texts. Any other value is the field `item`."""
    with suppress(RecursionError):
        if data is not None:
            value = hide_passwords(msgspec.json.decode(data))
            fields: dict[str, Any] = value if isinstance(value, dict) else {"item": value}
            return {n: param_text(each) for n, each in islice(fields.items(), MAX_JOB_NAMES)}
    return {}
