"""Routes that replay or discard the events that a schedule has kept."""

from __future__ import annotations

from typing import Annotated, cast

from fastapi import Query

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import TheAuthor
from grampus.api.routes.workflows.schedules import Name, find_schedule
from grampus.api.schemas.workflows.schedules import NewerEvent, SettledEvents
from grampus.errors import NotFound
from grampus.ledger.topics.commands import MAX_SETTLED, SettleEvents
from grampus.ledger.topics.queries import read_kept_range

router = new_router("/api/v1", wait_until_current, tags=["schedules"])

OneEvent = Annotated[
    int | None, Query(ge=1, le=2**62, description="The number of one event. Default: all.")
]
_RESPONSES = responses(*WRITES, "not-found", "conflict")


@router.post(
    "/schedules/{name:path}/replay",
    operation_id="replayEvents",
    summary="Run the events that a pause or an error has stopped",
    description="Each gets one run, of the newest version. One that fails again is kept again.",
    responses=_RESPONSES,
)
async def replay_events(
    backend: TheBackend, name: Name, author: TheAuthor, event: OneEvent = None
) -> SettledEvents:
    return await _settle(backend, name, event, author, discards=False)


@router.post(
    "/schedules/{name:path}/discard",
    operation_id="discardEvents",
    summary="Drop the events that a pause or an error has stopped",
    responses=_RESPONSES,
)
async def discard_events(
    backend: TheBackend, name: Name, author: TheAuthor, event: OneEvent = None
) -> SettledEvents:
    return await _settle(backend, name, event, author, discards=True)


async def _settle(
    backend: Backend, name: str, event: int | None, by: str, *, discards: bool
) -> SettledEvents:
    if (kept := await backend.reads.query(read_kept_range, name, event)) is None:
        await find_schedule(backend, name)
        if event is not None:
            raise NotFound(f"{name} has no kept event {event}; see: grampus schedule ticks {name}")
        return SettledEvents(count=0, newer=[], newer_count=0)
    first, count = kept.first, 0
    while True:
        command = SettleEvents(backend.clock.now(), name, first, kept.last, discards, by)
        answer = unwrap_answer(await backend.propose(command))
        events = cast("list[int]", answer)
        count += len(events)
        if len(events) < MAX_SETTLED:
            break
        first = events[-1] + 1
    newer = [NewerEvent(event=number, run=run) for number, run in kept.newer]
    return SettledEvents(count=count, newer=newer, newer_count=kept.newer_count)
