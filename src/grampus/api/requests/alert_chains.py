"""Tells the ledger which requests come from runs that alerts have led to, so that it can end loops
(`ledger.alerts.chains`).

The client names its run in the header `Grampus-Run`. That is read here for all routes, so that
none has to know about alerts.
"""

from __future__ import annotations

from contextvars import ContextVar

from starlette.datastructures import Headers
from starlette.types import ASGIApp, Receive, Scope, Send

from grampus.api.backend import ProposeCommands
from grampus.clock import Clock
from grampus.http_client.author import NO_RUN, RUN_HEADER
from grampus.ledger.actor import As
from grampus.ledger.alerts.chains import find_requesting_chain
from grampus.ledger.alerts.commands import AfterAlert
from grampus.ledger.commands import Command, encode_command
from grampus.ledger.runs.commands import COMMAND_LIMIT
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.topics.commands import DeliverEvent

#: Larger commands are not wrapped, because the result could be too large. They start no runs,
#: except events, which have a higher limit.
_MAX_WRAPPED = COMMAND_LIMIT - 4096
#: The current request, unless it only reads.
_request: ContextVar[Scope | None] = ContextVar("grampus_sending_request", default=None)


class RequestSenders:
    """Middleware that notes which run has sent a request."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or scope["method"] == "GET":
            await self._app(scope, receive, send)
            return
        token = _request.set(scope)
        try:
            await self._app(scope, receive, send)
        finally:
            _request.reset(token)


def _read_sender() -> str | None:
    """Returns the run that sends the current request: "" for a user, and None if it's unknown."""
    if (scope := _request.get()) is None:
        return ""
    headers = Headers(scope=scope)
    run = headers.get(RUN_HEADER)
    # Only browsers send `Sec-Fetch-Site`.
    return "" if run == NO_RUN or "sec-fetch-site" in headers else run


def with_chains(propose: ProposeCommands, reads: RunReaders, clock: Clock) -> ProposeCommands:
    """Returns a function like `propose` that passes on the chain of the request's sender."""

    async def propose_with_chain(*commands: Command) -> list[object]:
        sender, at = _read_sender(), clock.now()
        # A named sender's chain is found by its key. Any other has to be searched.
        query = reads.query if sender is None else reads.query_on_loop
        chain = None if sender == "" else await query(find_requesting_chain, sender, at)
        if chain is None or not chain.names:
            return await propose(*commands)
        wrapped: list[Command] = []
        for command in commands:
            data = encode_command(command)
            fits = len(data) <= _MAX_WRAPPED or isinstance(command, DeliverEvent)
            is_row = isinstance(command, As)
            wrapped.append(AfterAlert(at, *chain, data) if fits and not is_row else command)
        return await propose(*wrapped)

    return propose_with_chain
