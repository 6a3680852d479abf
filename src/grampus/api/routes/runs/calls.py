"""Routes for the calls of dynamic runs: one for people, and three for the run's driver.

A driver's credential names its run and its fencing token, so it can't reach any other run.
"""

from __future__ import annotations

import asyncio
from typing import Annotated

import msgspec
from fastapi import Depends, Path, Query, Request, Response

from grampus.api.backend import Backend
from grampus.api.dependencies import AppState, TheBackend, TheState, new_router, wait_until_current
from grampus.api.notes.note_room import require_spare
from grampus.api.problems import WRITES, HttpProblem, responses, unwrap_answer
from grampus.api.requests.bodies import read_body
from grampus.api.requests.ledger_tag import NOT_MODIFIED, TheTag
from grampus.api.responses import respond
from grampus.api.rights.uploads import TheUploads, get_uploads
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.results import raw_result
from grampus.api.routes.runs.runs import RAW, TheRun
from grampus.api.schemas.base import PAGE, PAGE_LIMIT
from grampus.api.schemas.runs.calls import CallAnswer, CallList
from grampus.auth.endpoints import read_attempt_credential
from grampus.domain.flow.calls import (
    MAX_ARGUMENTS,
    MAX_CALLS,
    WAIT_S,
    Changes,
    Exchange,
    HistoryPage,
)
from grampus.domain.flow.parking import SHORT_WAIT_S
from grampus.domain.secrets.url_passwords import hide_passwords
from grampus.domain.values.references import REFERRING
from grampus.errors import NotFound, Overloaded, Refused
from grampus.ledger.calls.commands import AddCalls, ParkDriver
from grampus.ledger.calls.places import would_park
from grampus.ledger.calls.queries import is_driver, list_calls, read_call_value, read_page
from grampus.ledger.runs.commands import COMMAND_LIMIT
from grampus.ledger.runs.events import CallsChanged

router = new_router("/api/v1", tags=["runs"])

_BINARY = {RAW: {"schema": {"type": "string", "format": "binary"}}}
_TAKES_BINARY = {"requestBody": {"required": True, "content": _BINARY}}
_FOR_DRIVERS = "Only the process that runs the function of a dynamic workflow can use this route."
_NO_DRIVER = "only the running driver of a dynamic workflow can use this route"


@router.get(
    "/runs/{id}/calls",
    operation_id="listCalls",
    summary="List the calls of a dynamic run",
    description="In the order in which they were made. A run of a graph workflow has none.",
    dependencies=[Depends(wait_until_current)],
    response_model=CallList,
    responses={**NOT_MODIFIED, **responses("not-found", "ambiguous-id")},
)
@may_be_heavy
async def list_all(
    backend: TheBackend,
    tag: TheTag,
    run: TheRun,
    first: Annotated[
        int | None,
        Query(ge=0, le=MAX_CALLS, description="The number to begin with. Default: the last page."),
    ] = None,
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")] = PAGE,
) -> Response:
    views, total = await backend.reads.query(list_calls, run, first, limit)
    items = [CallAnswer.of(view, arguments=hide_passwords(view.arguments)) for view in views]
    return respond(CallList(items=items, total=total), headers=tag.headers)


def _attempt_of(state: AppState, request: Request) -> tuple[str, int]:
    """Returns the run and the fencing token in the request's credential."""
    credential = request.headers.get("authorization", "").partition(" ")[2].strip()
    found = read_attempt_credential(state.node_token.endpoint_key, credential)
    if found is None:
        raise Refused(_NO_DRIVER)
    return found


async def _run_of_driver(state: AppState, request: Request) -> str:
    run, token = _attempt_of(state, request)
    await state.backend.barrier()
    if not await state.backend.reads.query(is_driver, run, token):
        raise Refused(_NO_DRIVER)
    return run


@router.post(
    "/calls",
    operation_id="addCalls",
    summary="Make calls, and wait for their outcomes",
    description=_FOR_DRIVERS,
    response_class=Response,
    responses={
        200: {"content": _BINARY},
        **responses(*WRITES, "malformed", "too-large", "conflict"),
    },
    openapi_extra=_TAKES_BINARY,
)
async def exchange(state: TheState, request: Request) -> Response:
    run, token = _attempt_of(state, request)
    body = b"".join([piece async for piece in read_body(request, COMMAND_LIMIT)])
    try:
        asked = msgspec.msgpack.decode(body, type=Exchange)
    except (ValueError, RecursionError) as error:
        await _run_of_driver(state, request)  # Other tasks are refused, whatever they send.
        raise HttpProblem("malformed", str(error)) from None
    for blob in {each.blob for each in asked.changes.calls if each.blob}:
        if not await (await get_uploads(request)).has(blob):
            raise Refused(f"the arguments {blob} were not uploaded")
        with await state.backend.blobs.open_file(blob) as file:
            _refuse_references(await asyncio.to_thread(file.read, len(REFERRING)))
    for call in asked.changes.calls:
        _refuse_references(call.data)
    page = await _exchange(state, run, token, asked)
    return Response(msgspec.msgpack.encode(page), media_type=RAW)


def _refuse_references(start: bytes) -> None:
    """Only servers refer to results by hash. Otherwise, knowing a hash would give access."""
    if start.startswith(REFERRING):
        raise Refused("the arguments of a call can't refer to stored results")


async def _exchange(state: AppState, run: str, token: int, asked: Exchange) -> HistoryPage:
    backend = state.backend

    async def read(is_short: bool = False) -> HistoryPage:
        known = asked.known_calls, asked.known_outcomes
        query = backend.reads.query_on_loop if is_short else backend.reads.query
        page = await query(read_page, run, token, *known)
        if page is None:
            raise Refused(_NO_DRIVER)
        return page

    with state.notifier.watch(run, (CallsChanged,), is_stream=False) as waiter:
        if waiter.closed:
            raise Overloaded("the server is stopping")
        if asked.changes.is_empty:
            page = await read()
            if page.outcomes or not asked.waits:
                return page
            due = page.due
        else:
            outcomes, due = await _add(backend, run, token, asked.changes)
            if not asked.waits:
                return HistoryPage()
            if outcomes > asked.known_outcomes:
                return await read()
        left = WAIT_S if due is None else (due - backend.clock.now() + 1) / 1000
        waited = 0.0
        while not await waiter.wait(min(left - waited, SHORT_WAIT_S)):
            waited += SHORT_WAIT_S
            if waited >= left:
                if due is not None:
                    await _add(backend, run, token, Changes())  # This ends the timer.
                break
            if await _park(backend, run, token, asked, waited):
                return HistoryPage(suspends=True)
            if waited >= WAIT_S:
                break
        return await read(is_short=len(asked.changes.calls) == 1)


async def _park(backend: Backend, run: str, token: int, asked: Exchange, waited: float) -> bool:
    """Offers the place of a driver after `waited` seconds. Returns True if it must exit."""
    patience = asked.patience
    if waited < patience.if_full or (patience.keeps and waited > SHORT_WAIT_S):
        return False
    is_long = waited >= patience.anyway
    command = ParkDriver(
        backend.clock.now(), run, token, asked.known_outcomes, patience.keeps, is_long
    )
    if not await backend.reads.query(would_park, command):
        return False
    return bool(unwrap_answer(await backend.propose(command)))


async def _add(backend: Backend, run: str, token: int, changes: Changes) -> tuple[int, int | None]:
    answer = unwrap_answer(
        await backend.propose(AddCalls(backend.clock.now(), run, token, changes))
    )
    assert isinstance(answer, tuple | list)
    return answer[0], answer[1]


@router.put(
    "/calls/arguments/{hash}",
    operation_id="putCallArguments",
    summary="Store the large arguments of a call",
    description=_FOR_DRIVERS,
    responses=responses("malformed", "request-timeout", "too-large", "conflict"),
    openapi_extra=_TAKES_BINARY,
)
async def put_arguments(
    state: TheState,
    uploads: TheUploads,
    hash: Annotated[str, Path(pattern="^[0-9a-f]{64}$", description="SHA-256 of the body.")],
    request: Request,
) -> None:
    await _run_of_driver(state, request)
    length = request.headers.get("content-length", "")
    size = min(int(length), MAX_ARGUMENTS) if length.isdecimal() else MAX_ARGUMENTS
    await require_spare(state.backend, size)
    await state.backend.blobs.put(hash, read_body(request, MAX_ARGUMENTS, "the arguments"))
    await uploads.record(hash)


@router.get(
    "/calls/{number}/value",
    operation_id="getCallValue",
    summary="Read the large result or exception of a call",
    description=_FOR_DRIVERS,
    response_class=Response,
    responses={200: {"content": _BINARY}, **responses("not-found", "conflict")},
)
async def get_value(
    state: TheState,
    number: Annotated[int, Path(ge=0, le=MAX_CALLS, description="The number of the call.")],
    request: Request,
) -> Response:
    run = await _run_of_driver(state, request)
    value = await state.backend.reads.query(read_call_value, run, number)
    if value is None:
        raise NotFound(f"call {number} of run {run} has no value")
    return await raw_result(state.backend, value)
