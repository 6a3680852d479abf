"""Lists the notes of a folder, and streams the changes of all notes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from functools import partial
from typing import Annotated

from fastapi import Header, Query, Request, Response
from starlette.responses import StreamingResponse

from grampus.api.dependencies import AppState, Stale, TheState, new_router, wait_until_current
from grampus.api.notes.note_access import NoteAccess, TheNotes
from grampus.api.problems import responses
from grampus.api.requests import paging
from grampus.api.responses import respond
from grampus.api.router import offload_response
from grampus.api.routes.runs.streams import SSE, check_stream_limit, sse
from grampus.api.routes.workbench.notes import note_answer
from grampus.api.run_notifier import (
    HEARTBEAT_INTERVAL_S,
    PROBE_INTERVAL_S,
    Barrier,
    has_lost_majority,
)
from grampus.api.schemas.base import PAGE, PAGE_LIMIT
from grampus.api.schemas.workbench.notes import NoteChangeAnswer, NotePage
from grampus.domain.access.notes import home_of
from grampus.domain.note_path import read_note_path
from grampus.errors import Compacted, InvalidInput, Problem, Refused
from grampus.ledger.notes.events import NoteChanged
from grampus.ledger.notes.queries import (
    NoteChanges,
    newest_revision,
    note_changes,
)

router = new_router("/api/v1", wait_until_current, tags=["notes"])


@router.get(
    "/notes",
    operation_id="listNotes",
    summary="List a folder of notes, or follow all changes",
    description="Returns what is directly in the folder. With `watch`, returns server-sent events"
    " instead: `id` is the revision, `event` is `change`, `data` the change. The stream begins"
    " with the next change, or after `Last-Event-ID` or `after`. Without changes, a comment with a"
    " new `id` is sent every 15 s. If changes that it needs have been deleted, the response is"
    " 410: read the notes again.",
    response_model=NotePage,
    responses={
        200: {
            "content": {
                SSE: {"schema": {"$ref": f"#/components/schemas/{NoteChangeAnswer.__name__}"}}
            }
        },
        **responses("not-found", "conflict", "compacted"),
    },
)
async def list_folder(
    shared: TheState,
    notes: TheNotes,
    stale: Stale,
    request: Request,
    folder: Annotated[str, Query(description="Path of a folder. Default: the root.")] = "",
    deleted: Annotated[
        bool, Query(description="Notes that can be restored instead, in any folder, newest first.")
    ] = False,
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")] = PAGE,
    cursor: Annotated[
        str | None, Query(max_length=2000, description="Value of `next` of the page before.")
    ] = None,
    watch: Annotated[bool, Query(description="Stream changes instead of a list.")] = False,
    after: Annotated[
        int | None, Query(ge=0, le=2**53, description="For a watch: changes after this revision.")
    ] = None,
    last_event_id: Annotated[
        str | None, Header(max_length=20, description="As `after`, which it overrides.")
    ] = None,
) -> Response:
    if watch:
        return await _watch(shared, notes, stale, after, last_event_id)
    return await offload_response(request, partial(_list, notes, folder, deleted, limit, cursor))


async def _list(
    notes: NoteAccess, folder: str, deleted: bool, limit: int, cursor: str | None
) -> Response:
    if deleted:
        found = await notes.list_deleted(limit)
        return respond(NotePage(items=[note_answer(*each) for each in found], next=None))
    path = read_note_path(folder, "query.folder")
    if path and (await notes.find(path)).kind != "folder":
        raise Refused(f"{path} is not a folder")
    views = await notes.list(path, limit + 1, paging.read_name(cursor))
    more = paging.of_name(views[limit - 1].path) if len(views) > limit else None
    return respond(NotePage(items=[note_answer(view) for view in views[:limit]], next=more))


async def _watch(
    shared: AppState, notes: NoteAccess, stale: bool, after: int | None, last_event_id: str | None
) -> Response:
    if last_event_id:
        if not (last_event_id.isascii() and last_event_id.isdecimal()):
            message = "must be the id of an event of this stream"
            raise InvalidInput([Problem(message, field="header.last-event-id")])
        after = min(int(last_event_id), 2**53)
    check_stream_limit(shared)
    await notes.record_reads([home_of("*")])
    if after is None:
        after = await shared.backend.reads.query(newest_revision)
    # Read once before the status is sent, because it can raise Compacted.
    page = await shared.backend.reads.query(note_changes, after, PAGE)
    barrier = None if stale else shared.backend.barrier
    return StreamingResponse(_changes(shared, notes, page, barrier), media_type=SSE)


async def _changes(
    shared: AppState, notes: NoteAccess, page: NoteChanges, barrier: Barrier
) -> AsyncIterator[bytes]:
    """Yields changes until the server stops or has lost the majority."""
    # This position is before the first change, because a client that loses the connection here
    # continues after the position.
    yield _progress(page.changes[0].revision - 1 if page.changes else page.until)
    silent = 0.0
    with shared.notifier.watch("", (NoteChanged,)) as waiter:
        while not waiter.closed:
            for change in filter(None, map(notes.seen_change, page.changes)):
                yield sse(_encode(change), "change", str(change.revision))
            waiter.clear()
            try:
                page = await shared.backend.reads.query(note_changes, page.until, PAGE)
            except Compacted:
                return
            if any(map(notes.seen_change, page.changes)):
                silent = 0.0
                continue
            if page.changes:
                # Without this, a stream of changes that the caller may not see would look dead.
                yield _progress(page.until)
                continue
            if await waiter.wait(PROBE_INTERVAL_S):
                continue
            if await has_lost_majority(barrier):
                return
            silent += PROBE_INTERVAL_S
            if silent >= HEARTBEAT_INTERVAL_S:
                silent = 0.0
                yield _progress(page.until)


def _progress(revision: int) -> bytes:
    """Returns a comment with an id: no event, but a client that reconnects continues after it."""
    return b": told up to revision %d\nid: %d\n\n" % (revision, revision)


def _encode(change: NoteChanged) -> bytes:
    answer = NoteChangeAnswer.of(change)
    return answer.model_dump_json().encode()
