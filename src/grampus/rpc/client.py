"""Opens connections to a server. One call makes one attempt; the caller decides about retries."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Generic, TypeVar

from grampus.errors import GrampusError, ProtocolError, ServerUnreachable
from grampus.rpc.connection import Connection, Handler
from grampus.rpc.dialer import DIRECT, Dialer, describe
from grampus.rpc.limits import Limits
from grampus.rpc.tls_errors import is_foreign, tls_fault
from grampus.rpc.wire.calls import ConnectionLost
from grampus.rpc.wire.codec import Codec

if TYPE_CHECKING:
    from grampus.rpc.tls import Tls

M = TypeVar("M")

#: Seconds for the answer to the Hello from a server that has done its part of the TLS handshake.
#: It is alive, and another try would only repeat the work that it has done.
BEGUN_TIMEOUT_S = 5.0


class HelloExchange(Generic[M]):
    """Owner of a client's connection: sends the Hello and waits for the answer."""

    def __init__(self, hello: M, accept: Callable[[M], int]) -> None:
        self._hello = hello
        self._accept = accept
        #: The answer, or the error that prevented it.
        self.answer: asyncio.Future[M] = asyncio.get_running_loop().create_future()

    def on_connected(self, connection: Connection[M]) -> None:
        try:
            connection.send(self._hello)
        except GrampusError as error:
            self._fail(error)
            connection.close("the Hello cannot be sent")

    def on_first_message(self, connection: Connection[M], message: M) -> None:
        if self.answer.done():
            connection.close("the caller does not wait for it any more")
            return
        try:
            connection.open(self._accept(message))
        except Exception as error:
            self._fail(error)
            connection.close("its response was not accepted")
        else:
            self.answer.set_result(message)

    def on_connection_lost(self, connection: Connection[M], reason: str) -> None:
        if not self.answer.done():
            self._fail(ConnectionLost(reason))

    def _fail(self, error: Exception) -> None:
        self.answer.set_exception(error)
        # marks the exception as retrieved, in case the caller was just cancelled
        self.answer.exception()


class ForeignServer(ServerUnreachable):
    """The server at an address has another authority, as it does after a restore."""


class NotGreeted(ServerUnreachable):
    """The port has accepted a direct connection, but the server hasn't answered in time."""


class ResponsesOnly(Generic[M]):
    """Handler for a connection on which only this side sends requests.

    Responses do not pass through a handler. Any other message raises ProtocolError, which closes
    the connection.
    """

    def on_messages(self, connection: Connection[M], batch: list[M]) -> None:
        raise ProtocolError("only responses are expected on this connection")

    async def on_request(self, connection: Connection[M], message: M) -> M:
        raise ProtocolError("only responses are expected on this connection")

    def on_closed(self, connection: Connection[M], reason: str) -> None:
        return


async def connect(
    host: str,
    port: int,
    codec: Codec[M],
    handler: Handler[M],
    hello: M,
    accept: Callable[[M], int],
    timeout: float,  # noqa: ASYNC109
    *,
    tasks: asyncio.TaskGroup,
    hello_limit: int = 1024,
    limits: Limits = Limits(),  # noqa: B008, a frozen value
    tls: Tls | None = None,
    patient: bool = False,
    dialer: Dialer = DIRECT,
) -> tuple[Connection[M], M]:
    """Connects to a server, sends `hello`, and returns the connection and the answer, within
    `timeout` seconds. If it is `patient`, it waits at least BEGUN_TIMEOUT_S after a TLS handshake.
    Looking up the name doesn't count.

    `accept(answer)` returns the longest frame, in bytes, that may be sent over the connection; or
    it raises, for example Refused after a Goodbye, and that error is raised here. The Hello and its
    answer have at most `hello_limit` bytes. The handler may receive messages before this function
    returns. Request handlers run in `tasks`, which must outlive the connection.

    With `tls` the Hello is sent only to a server that `tls` trusts; without it, only to a loopback
    address (UsageError). Raises ServerUnreachable, which names the address, when no server answers.
    """
    call = await dialer.prepare(host, port, encrypted=tls is not None)
    exchange: HelloExchange[M] = HelloExchange(hello, accept)
    loop = asyncio.get_running_loop()
    connection: Connection[M] | None = None
    try:
        async with asyncio.timeout(timeout) as limit:
            identify = tls.callee if tls is not None else None
            connection = await call.open(
                lambda: Connection(codec, handler, exchange, tasks, limits, hello_limit, identify),
                tls.client if tls is not None else None,
            )
            connection.route, connection.passed_on_by = call.route, call.passed_on_by
            if patient and tls is not None and not limit.expired():
                timeout = max(timeout, BEGUN_TIMEOUT_S)
                limit.reschedule(loop.time() + timeout)
            return connection, await exchange.answer
    except BaseException as error:
        if connection is not None:
            connection.close("it was not admitted")
        if isinstance(error, TimeoutError):
            step = "in the TLS handshake" if connection is None else "to the Hello"
            why = call.late(timeout, step)
            if call.is_connected and not call.route:
                raise NotGreeted(call.fail(why)) from error
        elif isinstance(error, ConnectionLost):
            hint = "; its log says why" if tls is not None else ""
            why = f"the connection ended before the Hello was answered: {error}{hint}"
        elif isinstance(error, OSError) and tls is not None:
            why = tls_fault(error)
        elif isinstance(error, OSError):
            why = describe(error)
        else:
            raise
        kind = ForeignServer if is_foreign(error) else ServerUnreachable
        raise kind(call.fail(why)) from error
