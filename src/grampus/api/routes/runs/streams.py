"""Routes that stream the events and logs of a run.

Rule: the revision of an event is its id. A stream that continues after an id neither loses nor
repeats an event. Both streams end when the run, or the selected task, has ended.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from typing import Annotated

import msgspec
from fastapi import Header, Query, Request, Response
from starlette.responses import StreamingResponse

from grampus.api.dependencies import AppState, Stale, TheState, new_router, wait_until_current
from grampus.api.logs.cursor import Selection, Stream
from grampus.api.logs.reader import Signal, followed_log, stored_log
from grampus.api.problems import responses
from grampus.api.requests import preferences
from grampus.api.requests.task_waits import TaskWait, TheTaskWait
from grampus.api.routes.runs.runs import TheRun
from grampus.api.run_notifier import (
    HEARTBEAT_INTERVAL_S,
    MAX_STREAMS,
    PROBE_INTERVAL_S,
    Barrier,
    RunNotifier,
    has_lost_majority,
)
from grampus.api.schemas.base import time_text
from grampus.api.schemas.runs.story import EventAnswer, LogEntry
from grampus.consensus.interfaces import Stopped
from grampus.domain.run import FINAL_RUN
from grampus.errors import InvalidInput, NotFound, Overloaded, Problem
from grampus.ledger.runs.events import Event
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.views import EventView

router = new_router("/api/v1", wait_until_current, tags=["runs"])

SSE = "text/event-stream"
NDJSON = "application/x-ndjson"
SSE_COMMENT = b": still here\n\n"
#: Number of events that are read at once.
PAGE = 200
#: Pause before the next read, per event of the last page, and its maximum.
PAUSE_PER_EVENT_S, MAX_PAUSE_S = 0.005, 0.1
_TIMES = ("at", "due", "ended")
Revision = Annotated[int, Query(ge=0, le=2**53, description="Only events after this revision.")]


def check_stream_limit(shared: AppState) -> None:
    """Raises Overloaded if too many streams are open, and Stopped if the server is stopping: the
    end of an empty stream would look like that of a run that has ended."""
    if shared.notifier.is_closed:
        raise Stopped("the server stops: continue at another one")
    if shared.notifier.streams >= MAX_STREAMS:
        raise Overloaded(f"{MAX_STREAMS} streams are open", retry_after=5)


def _doc(media: str, component: str) -> dict[str, object]:
    return {media: {"schema": {"$ref": f"#/components/schemas/{component}"}}}


@router.get(
    "/runs/{id}/events",
    operation_id="streamEvents",
    summary="Follow the events of a run",
    description="Sends server-sent events: `id` is the revision, `event` the type, `data` the"
    " event "
    "as JSON. The stream begins with the first event, or after `Last-Event-ID` or `after`. Without "
    "events, a comment is sent every 15 s. The stream ends when the run has ended. It also ends, "
    "without the last event, when this server stops or loses the majority: continue at another "
    "server. A request with the `Last-Event-ID` of the last event gets 204, after which an "
    "EventSource does not reconnect. With `Prefer: return=minimal`, only events of the run itself, "
    "retries, and attempts and tasks that do not succeed are sent, the last two up to "
    f"{PROBE_INTERVAL_S:g} s late.",
    response_class=StreamingResponse,
    responses={
        200: {"content": _doc(SSE, EventAnswer.__name__), "description": "The events."},
        204: {"description": "The run has ended, and all its events were sent."},
        **responses("not-found", "ambiguous-id", "conflict"),
    },
)
async def stream_events(
    shared: TheState,
    run: TheRun,
    stale: Stale,
    task_wait: TheTaskWait,
    after: Revision = 0,
    last_event_id: Annotated[
        str | None,
        Header(max_length=20, description="Continue after this event. Overrides `after`."),
    ] = None,
    prefer: Annotated[
        str | None, Header(description="`return=minimal` sends only some events, see above.")
    ] = None,
) -> Response:
    if last_event_id:
        if not (last_event_id.isascii() and last_event_id.isdecimal()):
            message = "must be the id of an event of this stream"
            raise InvalidInput([Problem(message, "header.last-event-id", found=last_event_id)])
        after = min(int(last_event_id), 2**53)
        if await _is_complete(shared.backend.reads, run, after):
            return Response(status_code=204)
    check_stream_limit(shared)
    barrier = None if stale else shared.backend.barrier
    minimal = preferences.is_minimal(prefer)
    events = run_events(shared.backend.reads, shared.notifier, run, after, barrier, minimal)
    if task_wait.waiter is not None:
        await task_wait.refuse_cycle(run)
        events = _until_cycle(events, task_wait, run)
    return StreamingResponse(events, media_type=SSE)


async def _until_cycle(
    events: AsyncGenerator[bytes], task_wait: TaskWait, run: str
) -> AsyncGenerator[bytes]:
    """Ends the stream of a task that would wait forever. It reconnects, and then gets the error."""
    with task_wait.waiting_for(run):
        async with aclosing(events):
            async for piece in events:
                yield piece
                if piece == SSE_COMMENT and await task_wait.find_cycle(run):
                    return


async def _is_complete(reads: RunReaders, run: str, after: int) -> bool:
    """Returns True if the run has ended and has no event after the revision `after`."""
    view = await reads.query(RunQueries.run, run)
    if view is None or view.state not in FINAL_RUN:
        return False
    return not await reads.query(RunQueries.events, run, after, 1)


@router.get(
    "/runs/{id}/logs",
    operation_id="readLogs",
    summary="Read or follow the output of tasks",
    description=f"Sends one JSON object per piece of output: as lines ({NDJSON}), or with "
    f"`Accept: {SSE}` as server-sent events named `log`, with an event `end` after the last."
    " Attempts "
    "come in the order of their start, stdout before stderr. With `follow`, the stream continues "
    "until the run or the task has ended; empty lines and comments keep the connection alive. The "
    "stream also ends, without `end`, when this server stops or loses the majority: continue at "
    "another server.",
    response_class=StreamingResponse,
    responses={
        200: {
            "content": {**_doc(NDJSON, LogEntry.__name__), **_doc(SSE, LogEntry.__name__)},
            "description": "The pieces of output.",
        },
        **responses("not-found", "ambiguous-id"),
    },
)
async def read_logs(
    shared: TheState,
    run: TheRun,
    request: Request,
    stale: Stale,
    task: Annotated[
        str | None, Query(max_length=64, description="Only this task. Default: all tasks.")
    ] = None,
    attempt: Annotated[
        int | None, Query(ge=1, le=2**31, description="Only this attempt. Default: all attempts.")
    ] = None,
    stream: Annotated[
        Stream | None,
        Query(
            description="Only this stream. Default: stdout and stderr. `metrics` has lines of JSON."
        ),
    ] = None,
    offset: Annotated[
        int,
        Query(
            ge=0, le=2**53, description="Number of bytes to skip at the beginning of each stream."
        ),
    ] = 0,
    limit: Annotated[
        int | None,
        Query(
            ge=1,
            le=2**53,
            description="Maximum number of bytes of each stream, from `offset` on. Less than 4 can"
            " be too few for the next character. Not together with `follow`.",
        ),
    ] = None,
    tail: Annotated[
        int | None,
        Query(
            ge=1,
            le=2**53,
            description="Only so many of the last bytes of each stream. With `follow`, what is"
            " written later is complete. Not together with `offset` or `limit`.",
        ),
    ] = None,
    follow: Annotated[
        bool, Query(description="Continue until the run or the task has ended.")
    ] = False,
    grep: Annotated[
        str | None,
        Query(
            min_length=1,
            max_length=1000,
            pattern=r"^[^\n]*$",
            description="Only lines that contain this text.",
        ),
    ] = None,
    timestamps: Annotated[
        bool,
        Query(
            description="Send `at`, begin a new piece where it changes, and send both streams of an"
            " attempt in the order in which they were written."
        ),
    ] = False,
) -> Response:
    if tail is not None and (offset or limit is not None):
        raise InvalidInput(
            [Problem("is not allowed together with `offset` or `limit`", field="query.tail")]
        )
    if limit is not None and follow:
        raise InvalidInput([Problem("is not allowed together with `follow`", field="query.limit")])
    selection = Selection(task, attempt, stream, offset, limit, tail, grep, timestamps)
    if task is not None:
        view = await shared.backend.reads.query(RunQueries.task, run, task)
        if view is None:
            raise NotFound(f"run {run} has no task {task}")
        known = [a.attempt for a in view.attempts]
        if attempt is not None and attempt not in known and not follow:
            raise NotFound(f"task {task} of run {run} has no attempt {attempt}")
    check_stream_limit(shared)
    wanted_sse = SSE in request.headers.get("accept", "")
    return StreamingResponse(
        _written(shared, run, selection, follow, wanted_sse, stale),
        media_type=SSE if wanted_sse else NDJSON,
    )


async def _written(
    shared: AppState, run: str, selection: Selection, follow: bool, as_sse: bool, stale: bool
) -> AsyncIterator[bytes]:
    entries: AsyncIterator[LogEntry | Signal] = (
        followed_log(shared.backend, shared.notifier, run, selection, stale)
        if follow
        else stored_log(shared.backend, run, selection)
    )
    ended = not follow
    async for entry in entries:
        if entry is Signal.END:
            ended = True
        elif entry is Signal.SILENCE:
            yield SSE_COMMENT if as_sse else b"\n"
        elif as_sse:
            yield sse(entry.model_dump_json().encode(), "log")
        else:
            yield entry.model_dump_json().encode() + b"\n"
    if as_sse and ended:
        yield sse(b"{}", "end")


def sse(data: bytes, event: str = "", id: str = "") -> bytes:
    """Formats a server-sent event. `data` must be without line breaks, as compact JSON is."""
    head = (f"id: {id}\n" if id else "") + (f"event: {event}\n" if event else "")
    return head.encode() + b"data: " + data + b"\n\n"


async def run_events(
    reads: RunReaders,
    notifier: RunNotifier,
    run: str,
    after: int,
    barrier: Barrier,
    minimal: bool = False,
) -> AsyncGenerator[bytes]:
    """Yields the events of a run after the revision `after`, until the run has ended or this server
    has lost the majority.

    With `minimal`, only the end of the run wakes the stream, which saves work for a busy run."""
    silent = 0.0
    facts = preferences.END_EVENTS if minimal else (Event,)
    with notifier.watch(run, facts, has_elements=False) as waiter:
        while not waiter.closed:
            waiter.clear()
            # Read the state first: if the run has ended, the page read after it has the last event.
            view = await reads.query(RunQueries.run, run)
            page = await reads.query(RunQueries.events, run, after, PAGE)
            for event in page:
                after = event.revision
                if not (minimal and is_expected(event)):
                    yield sse(event_data(event), event.kind, str(event.revision))
            if len(page) == PAGE:
                continue
            if view is None or view.state in FINAL_RUN:
                return
            # Pause longer after many events, so that a busy run is read in large pages.
            await asyncio.sleep(min(len(page) * PAUSE_PER_EVENT_S, MAX_PAUSE_S))
            pause = min(PROBE_INTERVAL_S, HEARTBEAT_INTERVAL_S)
            if await waiter.wait(pause):
                silent = 0.0
                continue
            if await has_lost_majority(barrier):
                return
            silent += pause
            if silent >= HEARTBEAT_INTERVAL_S:
                silent = 0.0
                yield SSE_COMMENT


class _Outcome(msgspec.Struct):
    """Fields of events that show whether a task succeeds."""

    state: str = ""
    attempt: int = 0


_OUTCOME = msgspec.json.Decoder(_Outcome)


def is_expected(event: EventView) -> bool:
    """Returns True for a normal step of a task that has not failed. `minimal` omits these."""
    match event.kind:
        case "attempt.started" | "attempt.running":
            return True
        case "attempt.finished" | "task.finished":
            return _OUTCOME.decode(event.data).state == "SUCCEEDED"
        case "task.ready":
            return _OUTCOME.decode(event.data).attempt <= 1
    return False


def event_data(event: EventView) -> bytes:
    """Returns the event as JSON, with times in RFC 3339 instead of milliseconds."""
    fact = msgspec.json.decode(event.data)
    for name in _TIMES:
        if isinstance(fact.get(name), int):
            fact[name] = time_text(fact[name])
    return msgspec.json.encode(fact)
