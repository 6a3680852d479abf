"""Routes for sessions and locks.

Rules: a session lives while the leader confirms its keep-alives; any server forwards them. The
client counts the time to live from the moment when it *sent* the last confirmed keep-alive. A
session keeps its position in the queue for a lock until it releases the lock or ends, so a request
can be repeated at any server. A request for a lock whose client has closed the connection changes
nothing.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Annotated

from fastapi import Depends, Path, Query, Request

from grampus.api.dependencies import TheBackend, TheState, new_router
from grampus.api.problems import HttpProblem, responses
from grampus.api.requests.bodies import json_body
from grampus.api.rights.keys import check_break, check_end, check_session, check_write, owns_session
from grampus.api.rights.rights import TheRights
from grampus.api.routes.keys.kv import KEY_WRITES
from grampus.api.schemas.keys.keys import NUMBER, key_bytes, value_bytes
from grampus.api.schemas.keys.sessions import LockAnswer, SessionAnswer, SessionRequest
from grampus.cluster.locks import place_key

router = new_router("/api/v1", tags=["sessions"])

#: Longest time that one request waits for a lock. Then the client repeats it.
MAX_WAIT_MS = 20_000
#: Maximum number of requests that wait for locks. Further ones are answered after one try.
MAX_WAITING = 128
#: Timeout of one try, which needs a write, and a read unless the lock is free.
FIRST_TRY_S = 0.5
#: Timeout of the lock operation itself. It is long, because the request ends before.
_QUEUE_TIMEOUT_S = 7 * 86_400.0
#: Number of iterations of the event loop before a request for a lock is carried out. If the end of
#: its connection has arrived together with it, the server notices that after 2, with TLS after 3.
_CLOSE_ITERATIONS = 5

TheSession = Annotated[int, Path(ge=1, le=NUMBER, description="ID of the session.")]
OfSession = Annotated[int, Query(ge=1, le=NUMBER, description="ID of the session.")]
LockName = Annotated[str, Path(description="Name of the lock: at most 128 bytes, without `/`.")]


async def notice_close() -> None:
    """Gives the server time to see the end of a connection that has arrived with its request."""
    for _ in range(_CLOSE_ITERATIONS):
        await asyncio.sleep(0)


async def check_connected(request: Request) -> None:
    """Raises HttpProblem if the client has closed the connection.

    While a server hangs, the client goes on with another one. If the old request was carried out
    afterwards, the session would hold a lock, or lose it, without knowing that."""
    await notice_close()
    if await request.is_disconnected():
        raise HttpProblem("request-timeout", "the client has closed the connection")


@router.post(
    "/sessions",
    operation_id="openSession",
    summary="Open a session",
    description="When the session ends, its ephemeral keys and its locks are deleted. Send a "
    "keep-alive several times within its `ttl`.",
    status_code=201,
    responses=responses(*KEY_WRITES),
)
async def open_session(
    backend: TheBackend, rights: TheRights, body: Annotated[SessionRequest, json_body()]
) -> SessionAnswer:
    keys = backend.keys
    if body.put is None:
        session = await keys.open_session(body.name, body.ttl, body.instance)
    else:
        key, value = key_bytes(body.put.key, "put.key"), value_bytes(body.put.value, "put.value")
        check_write(rights, key)
        await check_break(rights, keys, key)
        session = await keys.open_session_with_key(body.name, body.ttl, body.instance, key, value)
    if body.instance:
        await check_session(rights, keys, session)
    return SessionAnswer(session=session, ttl=body.ttl)


@router.post(
    "/sessions/{session}/keep-alive",
    operation_id="keepAlive",
    summary="Keep a session alive",
    description="After a successful response, the `ttl` counts from the moment when the request"
    " was sent. After `unknown-outcome` or `stopped` the session may still be alive: ask another"
    " server.",
    responses=responses("session-unknown", "unknown-outcome", "stopped"),
)
async def keep_alive(backend: TheBackend, rights: TheRights, session: TheSession) -> None:
    await check_session(rights, backend.keys, session)
    await backend.keep_alive(session)


@router.delete(
    "/sessions/{session}",
    operation_id="closeSession",
    summary="End a session",
    description="Its ephemeral keys and its locks are deleted before the response is sent. If"
    " it is another user's session, its locks are broken instead, as by `breakLock`.",
    responses=responses(*KEY_WRITES, "session-unknown"),
)
async def close_session(backend: TheBackend, rights: TheRights, session: TheSession) -> None:
    await check_end(rights, backend.keys, session)
    await backend.keys.close_session(session)


@router.post(
    "/locks/{name:path}",
    dependencies=[Depends(check_connected)],
    operation_id="takeLock",
    summary="Acquire a lock, or wait for it",
    description="Sessions get the lock in the order of their first requests. Repeat the request"
    " until "
    "`held` is true: the session keeps its position in the queue until it releases the lock or "
    "ends. A repeated request of the holder returns the same token.",
    responses=responses(*KEY_WRITES, "session-unknown", "lock-lost", "lagging"),
)
async def take_lock(
    shared: TheState,
    rights: TheRights,
    name: LockName,
    session: OfSession,
    wait: Annotated[
        int, Query(ge=0, le=MAX_WAIT_MS, description="Maximum time in ms to wait for the lock.")
    ] = 0,
) -> LockAnswer:
    check_write(rights, place_key(name, session))
    await check_session(rights, shared.backend.keys, session)
    token, me = None, object()
    seconds = FIRST_TRY_S if len(shared.waiting) >= MAX_WAITING else max(wait / 1000, FIRST_TRY_S)
    shared.waiting.add(me)
    try:
        # After the timeout, the session keeps its position in the queue.
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                token = await shared.backend.keys.lock(name, session, _QUEUE_TIMEOUT_S)
    finally:
        shared.waiting.discard(me)
    return LockAnswer(held=token is not None, token=token)


@router.delete(
    "/locks/{name:path}",
    dependencies=[Depends(check_connected)],
    operation_id="giveUpLock",
    summary="Release a lock, or stop waiting for it",
    responses=responses(*KEY_WRITES, "session-unknown", "lock-lost"),
)
async def give_up_lock(
    backend: TheBackend, rights: TheRights, name: LockName, session: OfSession
) -> None:
    check_write(rights, place_key(name, session))
    if not owns_session(rights, backend.keys, session):  # `apply` lets an owner's session live on.
        await check_break(rights, backend.keys, place_key(name, session))
    await backend.keys.unlock(name, session)
