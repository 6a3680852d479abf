"""Route that streams the events of a topic to programs that listen.

Rule: the id of an event is its revision. A stream that continues after an id neither loses nor
repeats an event, or the answer is 410.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AbstractContextManager
from typing import Annotated

import msgspec
from fastapi import Header, Path, Query, Request, Response
from msgspec import Struct
from starlette.responses import StreamingResponse

from grampus.api.dependencies import AppState, TheState, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.rights.rights import TheRights, name_of_topic
from grampus.api.routes.runs.streams import SSE, check_stream_limit, sse
from grampus.api.run_notifier import PROBE_INTERVAL_S, has_lost_majority
from grampus.api.schemas.base import time_text
from grampus.api.schemas.workflows.hooks import ListenerList, ReceivedEvent, TopicListener
from grampus.domain.schedules.event_schedule import TOPIC_FORMAT, is_topic
from grampus.errors import Compacted, InvalidInput, Problem
from grampus.http_client.transport import HEARTBEAT_HEADER
from grampus.ledger.topics.events import TopicEventPublished
from grampus.ledger.topics.packing import unpack_event
from grampus.ledger.topics.queries import KeptEvent, KeptEvents, read_kept_events

router = new_router("/api/v1", wait_until_current, tags=["schedules"])

#: Number of events that are read at once. Each is unpacked only when it is sent.
PAGE = 20


_SCHEMA = f"#/components/schemas/{ReceivedEvent.__name__}"


class _Event(Struct):
    """An event as `ReceivedEvent` describes it, with its data as it was sent."""

    event: int
    topic: str
    at: str
    data: msgspec.Raw


@router.get(
    "/topics/{topic:path}",
    operation_id="followTopic",
    summary="Listen to the events of a topic",
    description="Returns server-sent events: `id` is the number of the event, `event` is `event`,"
    " `data` has the fields below. The stream begins with the next event, or after `Last-Event-ID`"
    " or `after`. Without events, a comment with a new `id` is sent every 5 s. The stream ends"
    " when this server stops or loses the majority: continue at another server. The newest 16 MiB"
    " of events are stored; if some that the stream needs are deleted, the response is 410.",
    response_class=StreamingResponse,
    responses={
        200: {
            "content": {SSE: {"schema": {"$ref": _SCHEMA}}},
            "description": "The events.",
        },
        **responses("compacted", "version-mismatch"),
    },
)
async def follow_topic(
    shared: TheState,
    rights: TheRights,
    request: Request,
    topic: Annotated[str, Path(description="Topic of the events.", examples=["restart"])],
    name: Annotated[
        str | None,
        Query(
            max_length=64,
            description="Name of the receiver: also the events of the topic `TOPIC/NAME`, which are"
            " for it alone.",
        ),
    ] = None,
    after: Annotated[
        int | None, Query(ge=0, le=2**53, description="Only events after this number.")
    ] = None,
    last_event_id: Annotated[
        str | None, Header(max_length=20, description="As `after`, which it overrides.")
    ] = None,
) -> Response:
    topics = (topic,) if name is None else (topic, f"{topic}/{name}")
    for each in topics:
        rights.require(name_of_topic(each))
        _check_topic(each)
    if last_event_id:
        if not (last_event_id.isascii() and last_event_id.isdecimal()):
            message = "must be the id of an event of this stream"
            raise InvalidInput([Problem(message, field="header.last-event-id")])
        after = min(int(last_event_id), 2**53)
    check_stream_limit(shared)
    shared.backend.listeners.check_share(rights.caller.account, shared.notifier.streams)
    # Read once before the status is sent, because it can raise Compacted.
    page = await shared.backend.reads.query(read_kept_events, topics, after, PAGE)
    peer = "" if request.client is None else request.client.host
    host = shared.backend.find_client(peer, request.headers.raw)
    listed = shared.backend.listeners.listening(topics, name or "", rights.caller, host)
    headers = {HEARTBEAT_HEADER: f"{PROBE_INTERVAL_S:g}"}
    return StreamingResponse(_events(shared, topics, page, listed), headers=headers, media_type=SSE)


@router.get(
    "/listeners/{topic:path}",
    operation_id="listListeners",
    summary="List who is listening to a topic, at any server",
    description="For `TOPIC/NAME`, these include the listeners of `TOPIC` with that name. A program"
    " that is reconnecting isn't listed, but still gets the events that it has missed.",
)
async def list_listeners(
    shared: TheState,
    topic: Annotated[str, Path(description="Topic of the events.", examples=["restart"])],
) -> ListenerList:
    _check_topic(topic)
    found, silent = await shared.backend.listeners.everywhere(topic)
    items = [TopicListener.of(each) for each in found.items]
    return ListenerList(count=found.count, items=items, silent_servers=silent)


def _check_topic(topic: str) -> None:
    if not is_topic(topic):
        raise InvalidInput([Problem("not a topic", field="topic", found=repr(topic[:80]),
                                    allowed=TOPIC_FORMAT)])  # fmt: skip


async def _events(
    shared: AppState,
    topics: tuple[str, ...],
    page: KeptEvents | None,
    listed: AbstractContextManager[None],
) -> AsyncIterator[bytes]:
    """Yields events until the server stops or has lost the majority."""
    assert page is not None
    facts = (TopicEventPublished,)
    with listed, shared.notifier.watch("", facts, topics=frozenset(topics)) as waiter:
        # This position is before the first event, because a client that loses the connection here
        # continues after the position.
        yield _progress(page.events[0].revision - 1 if page.events else page.until)
        while not waiter.closed:
            for event in page.events:
                yield sse(_encode(event), "event", str(event.revision))
            waiter.clear()
            try:
                page = await shared.backend.reads.query(read_kept_events, topics, page.until, PAGE)
            except Compacted:
                return  # The client connects again, and gets Compacted as the answer.
            assert page is not None
            if page.events:
                continue
            if await waiter.wait(PROBE_INTERVAL_S):
                continue
            if await has_lost_majority(shared.backend.barrier):
                return
            yield _progress(page.until)


def _progress(revision: int) -> bytes:
    """Returns a comment with an id: no event, but a client that reconnects continues after it."""
    return b": sent up to number %d\nid: %d\n\n" % (revision, revision)


def _encode(event: KeptEvent) -> bytes:
    return msgspec.json.encode(
        _Event(
            event.revision, event.topic, time_text(event.at), msgspec.Raw(unpack_event(event.data))
        )
    )
