"""Routes for the requests that a service has recorded. They also work for a deleted service."""

from __future__ import annotations

import asyncio
from typing import Annotated

import msgspec
from fastapi import Query

from grampus.api.datasets.records import StoredRecords
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.router import may_be_heavy
from grampus.api.routes.services.services import Name
from grampus.api.schemas.services.records import (
    DifferenceAnswer,
    OutputPoint,
    OutputSeries,
    OutputSeriesList,
    RecordAnswer,
    RecordList,
)
from grampus.datasets.records.bodies import inflate
from grampus.datasets.records.listing import Listing
from grampus.datasets.records.parquet import describe
from grampus.datasets.records.rows import Row, read_rows
from grampus.datasets.records.segments import Record, recorded_id
from grampus.datasets.records.trends import find_trends
from grampus.errors import NotFound
from grampus.ledger.datasets.records import read_recording
from grampus.ledger.services.queries.services import read_service

router = new_router("/api/v1/services/{name}/records", wait_until_current, tags=["services"])

#: How many characters of a body are shown in a list, and for one ID.
_MAX_LISTED, _MAX_SHOWN = 500, 100_000
#: What a chart is made from.
_CHART_SEGMENTS, _CHART_RECORDS = 60, 3_000


@router.get(
    "",
    operation_id="listServiceRecords",
    summary="List a service's newest recorded requests, or find one by its ID",
    responses=responses("not-found"),
)
@may_be_heavy
async def list_records(
    backend: TheBackend,
    name: Name,
    id: Annotated[
        str | None, Query(max_length=65_536, description="An `X-Request-Id`, or V2's `id`.")
    ] = None,
    limit: Annotated[int, Query(ge=1, le=100, description="How many to list.")] = 20,
) -> RecordList:
    stored = await StoredRecords.open(backend.reads, backend.blobs, name, backend.clock.now())
    listing, most = stored.listing, _MAX_LISTED if id is None else _MAX_SHOWN
    if not listing.keep and await backend.reads.query(read_service, name) is None:
        raise NotFound(f"there is no service {name}")
    settings = await backend.reads.query(read_recording, name)
    found = await stored.newest(limit, None if id is None else recorded_id(id.encode()))
    return RecordList(
        items=await asyncio.to_thread(lambda: [_answer(each, listing, most) for each in found]),
        sample=settings.sample if settings else 0,
        stored=sum(each.records for each in listing.segments),
        size=sum(each.size for each in listing.segments),
        dropped=listing.dropped,
        differences=[DifferenceAnswer.of(each) for each in stored.differences],
    )


def _answer(record: Record, listing: Listing, most: int) -> RecordAnswer:
    rows, note = read_rows(record, listing.inputs.get(record.version, ()))
    return RecordAnswer(
        **describe(record) | {"version": record.version, "revision": record.revision},
        rows=len(rows),
        input=_show(rows[:most], "input", record.request, most),
        output=_show(rows[:most], "output", record.response, most),
        note=note,
    )


def _show(rows: list[Row], side: str, body: bytes | None, most: int) -> str:
    start = f"{side}_"
    values = [
        row.get(side, {n.removeprefix(start): x for n, x in row.items() if n.startswith(start)})
        for row in rows
    ]
    if any(each != {} for each in values):
        body = msgspec.json.encode(values if len(values) > 1 else values[0])
    try:
        text = (inflate(body) or b"").decode()
    except UnicodeDecodeError:
        return f"{len(body or b''):,} bytes"
    return text if len(text) <= most else text[:most] + "…"


@router.get(
    "/outputs",
    operation_id="getRecordedOutputs",
    summary="Show a service's outputs over time, by version",
    description=f"The values come from a sample of about {_CHART_RECORDS:,} records.",
    responses=responses("not-found"),
)
@may_be_heavy
async def get_outputs(backend: TheBackend, name: Name) -> OutputSeriesList:
    stored = await StoredRecords.open(backend.reads, backend.blobs, name, backend.clock.now())
    segments = stored.segments[:: len(stored.segments) // _CHART_SEGMENTS + 1]
    trends = await asyncio.to_thread(find_trends, await stored.sample(segments, _CHART_RECORDS))
    items = [OutputSeries.of(x, points=list(map(OutputPoint.of, x.points))) for x in trends]
    return OutputSeriesList(items=items)
