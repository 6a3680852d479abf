"""Runs a function of the API in the server, or in a work process if it has much to do.

Rule: size decides. The function starts in the server with an allowance, which its queries use up
(`system.allowance`). If that runs out, it starts again in a work process, with the same arguments.
Once it has proposed a command, it stays where it is.
"""

from __future__ import annotations

import inspect
import pickle
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import Concatenate, ParamSpec, TypeVar, cast

from fastapi import Request

from grampus.api.backend import Backend
from grampus.api.offloading.remote_backend import Call, Outcome, Setting, pack_work, run_work
from grampus.api.offloading.waiting_client import check_patience, check_waiting
from grampus.errors import GrampusError, OutcomeUnknown, Overloaded
from grampus.ledger.access.acting import ACTING
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.work_process.frames import dumps
from grampus.system.allowance import TooHeavy, allowing, current_allowance, spend

#: The estimated microseconds of work that may stay in the server.
ALLOWANCE = 25_000
#: Requests without a caller, such as those of webhooks, take their turns as one user.
_ANONYMOUS = "(anonymous)"
_MONITORING = "(monitoring)"
P = ParamSpec("P")
T = TypeVar("T")


async def offload(
    backend: Backend, function: Callable[P, Awaitable[T]], *args: P.args, **kwargs: P.kwargs
) -> T:
    """Awaits a module's function, which must not change its arguments.

    The server has to pickle them and to unpickle the result, so both should be small, or bytes.
    The arguments can include the backend, the request, and what routes get from dependencies."""
    return await _offload(backend, partial(function, *args, **kwargs))


async def offload_for(request: Request, function: Callable[[], Awaitable[T]]) -> T:
    """Like `offload`, for a request that may still be refused: see `waiting_client`."""
    return await _offload(request.app.state.shared.backend, function, request)


async def _offload(
    backend: Backend,
    function: Callable[[], Awaitable[T]],
    request: Request | None = None,
    turn: str = "",
) -> T:
    if current_allowance() is not None or getattr(backend.reads, "is_remote", False):
        return await function()
    with suppress(TooHeavy), allowing(ALLOWANCE):
        return await function()
    if request is not None:
        check_patience(request)
    acting, server = ACTING.get(), _Server(backend)
    caller = None if acting is None else acting.caller
    setting = Setting(caller, backend.url, backend.notes_limit, backend.keys.history)
    turn = turn or (caller.user if caller else _ANONYMOUS)
    check = None if request is None else partial(check_waiting, request)
    try:
        answer = await backend.reads.work.run(
            turn, run_work, setting, pack_work(function), serve=server.answer, check_wanted=check
        )
    except Overloaded as error:
        if server.has_proposed:
            raise OutcomeUnknown(f"the change may have been made, but {error}") from None
        raise
    return cast(T, pickle.loads(answer).unwrap())


async def offload_query(
    backend: Backend,
    query: Callable[Concatenate[RunQueries, P], T],
    *args: P.args,
    **kwargs: P.kwargs,
) -> T:
    """Like `offload`, for a query that may read much to return little."""
    return await offload(backend, _query, backend, query, args, kwargs)


async def offload_scrape(request: Request, query: Callable[..., T], *args: object) -> T:
    """Like `offload_query`. Monitoring may share a user's token, but can't wait for their turn."""
    backend = request.app.state.shared.backend
    return await _offload(backend, partial(_query, backend, query, args, {}), request, _MONITORING)


async def _query(
    backend: Backend, query: Callable[..., T], args: tuple[object, ...], kwargs: dict[str, object]
) -> T:
    return await backend.reads.query(query, *args, **kwargs)


async def compute(
    backend: Backend, cost: float, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs
) -> T:
    """Like `offload`, for a plain function whose cost is known."""
    return await offload(backend, _spend_and_call, cost, partial(function, *args, **kwargs))


async def _spend_and_call(cost: float, function: Callable[[], T]) -> T:
    spend(cost)
    return function()


class _Server:
    """Calls the real backend for a work process, within the request's own task."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self.has_proposed = False

    async def answer(self, question: bytes) -> bytes:
        call: Call = pickle.loads(question)
        self.has_proposed |= call.method == "propose"
        token = ACTING.set(ACTING.get() if call.is_for_caller else None)
        is_awaited = False
        try:
            value = attrgetter(call.method)(self._backend)(*call.args, **call.kwargs)
            if is_awaited := inspect.isawaitable(value):
                value = await value
        except GrampusError as error:
            return dumps(Outcome(None, error, is_awaited))
        finally:
            ACTING.reset(token)
        if call.method == "blobs.open_file":
            value.close()
            value = value.name
        return dumps(Outcome(value, None, is_awaited))
