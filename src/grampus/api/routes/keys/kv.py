"""Routes for keys: read, write, delete, list and watch.

Rule: a key is the rest of the path, percent-decoded byte by byte: `/api/v1/kv/%2Fa` and
`/api/v1/kv//a` are the key `/a`. Reads are linearizable unless the client allows outdated data. The
`ETag` of a key is its `mod_revision`, for the conditional requests of HTTP.
"""

from __future__ import annotations

from collections.abc import Sequence, Sized
from typing import Annotated
from urllib.parse import unquote_to_bytes

from fastapi import Depends, Header, Path, Query, Request, Response

from grampus.api.dependencies import TheBackend, TheState, new_router
from grampus.api.headers import header_of
from grampus.api.identity.on_behalf import TARGET
from grampus.api.notes.interpreter_heartbeats import with_heartbeats
from grampus.api.problems import WRITES, HttpProblem, responses
from grampus.api.requests.bodies import read_body
from grampus.api.requests.conditional_requests import MAX_HEADER_LENGTH, is_unchanged, write_if
from grampus.api.responses import respond
from grampus.api.rights.keys import (
    check_break,
    check_list,
    check_read,
    check_session,
    check_write,
    find_closed_name,
    may_read,
)
from grampus.api.rights.rights import Rights, TheRights, rights_of
from grampus.api.routes.keys.watch_response import WatchResponse
from grampus.api.routes.runs.streams import SSE
from grampus.api.schemas.base import PAGE, PAGE_LIMIT
from grampus.api.schemas.keys.keys import (
    NUMBER,
    KeyAnswer,
    KeyDeleted,
    KeyPage,
    KeyWritten,
    RevisionAnswer,
    encode_key_page,
    key_answer,
    key_bytes,
)
from grampus.api.stale_header import mark_stale
from grampus.cluster.client_side.messages import Seen, View
from grampus.cluster.server_side.server import ClusterServer
from grampus.consensus.interfaces import Stopped
from grampus.domain.access.key_teams import name_of_key
from grampus.domain.service import INTERPRETER_KEYS
from grampus.errors import InvalidInput, NotFound, Problem
from grampus.http_client.transport import HEARTBEAT_HEADER
from grampus.ledger.keys.commands import DeleteOp, Origin, PutOp
from grampus.ledger.keys.limits import KEY_LIMIT, VALUE_LIMIT
from grampus.ledger.keys.queries import Page
from grampus.ledger.keys.values import KeyValue

router = new_router("/api/v1", tags=["keys"])

RAW = "application/octet-stream"
SEEN = "Grampus-Seen"
#: Seconds between the signs of life of a watch. A client leaves a server that misses a few.
HEARTBEAT_S = 2
#: A new watch waits a second longer for each so many open ones, or they would occupy the server.
WATCHES_PER_SECOND = 256
MAX_SEEN_LENGTH = 100
_KEYS = b"/api/v1/kv/"
_LAST_CHARACTER = "\U0010ffff".encode()
#: Problems that any read of keys can have.
READS = ("invalid-input", "too-large", "wrong-history", "no-quorum", "lagging", "stopped")
KEY_WRITES = (*WRITES, "invalid-input", "too-large", "conflict", "no-quorum")


async def key_of(
    request: Request,
    key: Annotated[
        str, Path(description="The key, percent-encoded; at most 512 bytes.", examples=["%2Fa"])
    ],
) -> bytes:
    """Returns the key from the raw path, because the framework decodes the path differently."""
    raw: bytes = request.scope.get("raw_path") or b""
    if raw.startswith(_KEYS):
        return unquote_to_bytes(raw.partition(b"?")[0][len(_KEYS) :])
    return key_bytes(key, "path.key")


async def view_of(
    request: Request,
    backend: TheBackend,
    stale: Annotated[
        bool,
        Query(
            description="Read from this server only. The response may be out of date. Its header"
            " `Grampus-Stale` is the time in ms since the server last heard from the leader."
        ),
    ] = False,
    seen: Annotated[
        str | None,
        Header(
            alias=SEEN,
            max_length=MAX_SEEN_LENGTH,
            description="This header from an earlier response. The new response will be at least as"
            " recent.",
        ),
    ] = None,
) -> View:
    if stale:
        mark_stale(request, backend)
    return View(stale, None if seen is None else read_seen(seen))


def read_seen(seen: str) -> Seen:
    """Raises InvalidInput."""
    history, _, revision = seen.rpartition(":")
    if not (history and revision.isascii() and revision.isdecimal() and len(revision) < 20):
        message = "must be the value of this header in an earlier response"
        raise InvalidInput([Problem(message, field=f"header.{SEEN}", found=repr(seen))])
    return Seen(history, int(revision))


TheKey = Annotated[bytes, Depends(key_of)]
TheView = Annotated[View, Depends(view_of)]
IfMatch = Annotated[
    str | None,
    Header(
        max_length=MAX_HEADER_LENGTH,
        description='Only if `mod_revision` of the key is one of these, such as `"12"`; `*`: only '
        "if the key exists.",
    ),
]
IfNoneMatch = Annotated[
    str | None,
    Header(
        max_length=MAX_HEADER_LENGTH,
        description="Only if `mod_revision` of the key is none of these; `*`: only if the key does "
        "not exist.",
    ),
]


def revision_headers(keys: ClusterServer, revision: int, etag: int | None = None) -> dict[str, str]:
    headers = {SEEN: f"{keys.history}:{revision}"}
    return headers if etag is None else {**headers, "ETag": f'"{etag}"'}


def heartbeat_for(watches: Sized) -> int:
    return HEARTBEAT_S + len(watches) // WATCHES_PER_SECOND


def watch_headers(keys: ClusterServer, revision: int, heartbeat_s: int) -> dict[str, str]:
    return revision_headers(keys, revision) | {HEARTBEAT_HEADER: str(heartbeat_s)}


@router.get(
    "/kv",
    operation_id="listKeys",
    summary="List or watch keys by prefix",
    description="Returns keys in the order of their bytes. With `watch`, returns server-sent"
    " events: "
    "`id` is the revision, `event` is `change`, and `data` has all changes of that revision under "
    "the prefix. The stream begins with revision `from`, or after `Last-Event-ID`, or with the"
    " next "
    "change. Without changes, a comment with a new `id` is sent every 2 s; the stream ends if no "
    "majority of the servers responds, unless `stale` is set. If the history that it needs has "
    "been deleted, the last event is `compacted`: list the keys, then watch from the revision"
    " after "
    "that of the list.",
    response_class=Response,
    responses={
        200: {
            "content": {
                "application/json": {
                    "schema": {"$ref": f"#/components/schemas/{KeyPage.__name__}"}
                },
                SSE: {"schema": {"$ref": f"#/components/schemas/{RevisionAnswer.__name__}"}},
            },
            "description": "A page of keys, or a stream of changes.",
        },
        **responses(*READS, "compacted"),
    },
)
async def list_keys(
    shared: TheState,
    rights: TheRights,
    view: TheView,
    prefix: Annotated[
        str, Query(description="Only keys that begin with it. Default: all keys.")
    ] = "",
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")] = PAGE,
    after: Annotated[
        str, Query(description="Only keys after this one: `next` of the page before.")
    ] = "",
    watch: Annotated[bool, Query(description="Stream changes instead of a list.")] = False,
    first: Annotated[
        int | None,
        Query(alias="from", ge=0, le=NUMBER, description="First revision of a watch."),
    ] = None,
    last_event_id: Annotated[
        str | None,
        Header(
            max_length=20, description="For a watch: continue after this event. Overrides `from`."
        ),
    ] = None,
) -> Response:
    keys = shared.backend.keys
    start = key_bytes(prefix, "query.prefix")
    check_list(rights, start)
    if not watch:
        page = await _read_page(keys, rights, start, limit, key_bytes(after, "query.after"), view)
        found: Sequence[KeyValue] = page.items
        if not view.stale and INTERPRETER_KEYS.startswith(start[: len(INTERPRETER_KEYS)]):
            found = await with_heartbeats(shared.backend, found)
        headers = revision_headers(keys, page.revision)
        body = encode_key_page(page.revision, found, page.more)
        return Response(body, headers=headers, media_type="application/json")
    if last_event_id:
        if not (last_event_id.isascii() and last_event_id.isdecimal()):
            message = "must be the id of an event of this stream"
            raise InvalidInput([Problem(message, field="header.last-event-id")])
        first = min(int(last_event_id), NUMBER) + 1
    if shared.notifier.is_closed:
        raise Stopped("the server stops: continue at another one")
    heartbeat_s = heartbeat_for(shared.watches)
    pieces = keys.watch(start, first, view, heartbeat_s)
    # Wait for the first piece, so that `compacted` becomes a 410 and not an event.
    begun = await anext(pieces)
    headers = watch_headers(keys, begun.until, heartbeat_s)
    return WatchResponse(shared, rights, start, pieces, begun.until, headers)


async def _read_page(
    keys: ClusterServer, rights: Rights, prefix: bytes, limit: int, after: bytes, view: View
) -> Page:
    """Returns a page of the keys that the caller may read. It reads on past the others, and has
    the revision of its first read, so that a watch from there misses nothing."""
    first = page = await keys.range(prefix, limit, after, view)
    if may_read(rights, prefix, is_prefix=True):
        return page
    items = [each for each in page.items if may_read(rights, each.key)]
    has_skipped = len(items) < len(page.items)
    while page.more and has_skipped and len(items) <= limit:
        page = await keys.range(prefix, PAGE_LIMIT, _skip(rights, page.items[-1].key), view)
        found = [each for each in page.items if may_read(rights, each.key)]
        items += found
        has_skipped = len(found) < len(page.items)
    return Page(first.revision, tuple(items[:limit]), page.more or len(items) > limit)


def _skip(rights: Rights, key: bytes) -> bytes:
    """Returns after which key a list goes on. It passes over the rest of another team's name."""
    if name := find_closed_name(rights, key).encode():
        start, folder, _ = key.partition(name + b"/")
        last = start + folder + _LAST_CHARACTER
        if folder and len(last) <= KEY_LIMIT and name_of_key(last) == name_of_key(key):
            return max(key, last)
    return key


@router.get(
    "/kv/{key:path}",
    operation_id="getKey",
    summary="Read a key",
    description=f"With `Accept: {RAW}`, the response is the raw value. With `If-None-Match`, the"
    " response is 304 if the key has not changed.",
    response_model=KeyAnswer,
    responses={
        200: {"content": {RAW: {"schema": {"type": "string", "format": "binary"}}}},
        304: {"description": "The key has not changed."},
        **responses(*READS, "not-found", "precondition-failed"),
    },
)
async def get_key(
    backend: TheBackend,
    key: TheKey,
    view: TheView,
    request: Request,
    if_match: IfMatch = None,
    if_none_match: IfNoneMatch = None,
) -> Response:
    check_read(rights_of(request), key)
    got = await backend.keys.get(key, view)
    if got.item is None:
        raise NotFound(f"there is no key {key.decode()}")
    headers = revision_headers(backend.keys, got.revision, got.item.modified)
    if is_unchanged(got.item.modified, if_match, if_none_match):
        return Response(status_code=304, headers=headers)
    (item,) = [got.item] if view.stale else await with_heartbeats(backend, [got.item])
    if RAW in header_of(request.scope, b"accept"):
        return Response(item.value, headers=headers, media_type=RAW)
    return respond(key_answer(item), headers=headers)


@router.put(
    "/kv/{key:path}",
    operation_id="putKey",
    summary="Write a key",
    description="The body is the value: any bytes, at most 64 KiB. The server responds after the"
    " commit.",
    response_model=KeyWritten,
    responses=responses(
        *KEY_WRITES, "precondition-failed", "malformed", "request-timeout", "session-unknown"
    ),
    openapi_extra={
        "requestBody": {
            "required": False,
            "content": {RAW: {"schema": {"type": "string", "format": "binary"}}},
        }
    },
)
async def put_key(
    backend: TheBackend,
    key: TheKey,
    request: Request,
    if_match: IfMatch = None,
    if_none_match: IfNoneMatch = None,
    session: Annotated[
        int | None,
        Query(ge=1, le=NUMBER, description="Delete the key when this session ends."),
    ] = None,
) -> Response:
    if "content-range" in request.headers:
        text = "a put replaces the whole value: send all of it, without Content-Range"
        raise HttpProblem("malformed", text)
    rights = rights_of(request)
    check_write(rights, key)
    await check_break(rights, backend.keys, key)
    await check_session(rights, backend.keys, session)
    value = b"".join([piece async for piece in read_body(request, VALUE_LIMIT, "a value")])
    origin, ephemeral = (None, False) if session is None else (Origin(session), True)
    if if_match is not None or if_none_match is not None:
        put = PutOp(key, value, ephemeral)
        revision = (
            await write_if(backend.keys, key, put, if_match, if_none_match, origin)
        ).revision
    else:
        revision = (await backend.keys.put(key, value, origin=origin, ephemeral=ephemeral)).revision
    return respond(
        KeyWritten(revision=revision), headers=revision_headers(backend.keys, revision, revision)
    )


@router.delete(
    "/kv/{key:path}",
    operation_id="deleteKey",
    summary="Delete a key",
    response_model=KeyDeleted,
    responses=responses(*KEY_WRITES, "precondition-failed", "not-found"),
)
async def delete_key(
    backend: TheBackend,
    rights: TheRights,
    request: Request,
    key: TheKey,
    if_match: IfMatch = None,
    if_none_match: IfNoneMatch = None,
) -> Response:
    check_write(rights, key)
    await check_break(rights, backend.keys, key)
    request.scope[TARGET] = key.decode()
    if if_match is not None or if_none_match is not None:
        done = await write_if(backend.keys, key, DeleteOp(key), if_match, if_none_match)
        revision, count = done.revision, 1
    else:
        deleted = await backend.keys.delete(key)
        revision, count = deleted.revision, deleted.count
        if not count:
            raise NotFound(f"there is no key {key.decode()}")
    return respond(
        KeyDeleted(revision=revision, deleted=count),
        headers=revision_headers(backend.keys, revision),
    )
