"""Gives each request of a connection either to the short path for keys, or to h11 and FastAPI.

The connection keeps the bytes of a plain request until it is answered, so the short path can hand
it over at any time before it has had an effect.
"""

from __future__ import annotations

import asyncio
import contextvars
import logging
from collections.abc import Callable, Coroutine
from typing import Protocol
from urllib.parse import unquote

import h11
import uvicorn
from starlette.types import Scope
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.server import ServerState

from grampus.api.http.plain_requests import Head, HeadReader, encode_headers

log = logging.getLogger("uvicorn.error")

#: Seconds after which a request whose body is still on its way goes to h11, with its timeouts.
BODY_WAIT_S = 0.2
_CONNECTION = "grampus.connection"


class PlainHandler(Protocol):
    """Handles the plain requests of one connection, one at a time."""

    def start(self, head: Head, body: bytes) -> None:
        """Leads to one call of the connection's `finish` or `hand_over`."""

    def on_connection_lost(self) -> None: ...


MakeHandler = Callable[["PlainConnection"], PlainHandler]


def start_task(
    work: Coroutine[object, object, None], tasks: set[asyncio.Task[None]]
) -> asyncio.Task[None]:
    """Starts a task of the listener, which waits for its `tasks` when it stops."""
    task = asyncio.get_running_loop().create_task(work, context=contextvars.Context())
    tasks.add(task)
    task.add_done_callback(tasks.discard)
    return task


def connection_of(scope: Scope) -> PlainConnection | None:
    """Returns the connection of a request that has gone to h11."""
    connection: PlainConnection | None = scope.get("state", {}).get(_CONNECTION)
    return connection


class PlainConnection(H11Protocol):
    """h11 is idle during a plain request, and doesn't see its bytes."""

    def __init__(self, config: uvicorn.Config, state: ServerState, make: MakeHandler) -> None:
        super().__init__(config, state, {_CONNECTION: self})
        self._handler = make(self)
        self._heads = HeadReader()
        #: The plain request, and what the client has sent after it without waiting.
        self._received = b""
        #: The length of that request while the handler has it, and otherwise 0.
        self._request_size = 0
        self._body_timer: asyncio.TimerHandle | None = None
        self._is_stopping = False
        #: When the last plain request was answered, if nothing has arrived since.
        self._idle_since: float | None = None
        self._idle_timer: asyncio.TimerHandle | None = None
        #: A request must not inherit the caller of another one.
        self._context = contextvars.copy_context()
        self._dated: tuple[object, bytes] = (None, b"")
        #: The `Once.receipt` under which the short path has proposed the present request, or 0.
        self.receipt = 0

    def take_receipt(self) -> int:
        """Returns `receipt` to the path that takes over, which must not seem to be a second one."""
        receipt, self.receipt = self.receipt, 0
        return receipt

    @property
    def is_busy(self) -> bool:
        """True from the end of a request's head until the end of its response."""
        if self._received:
            return True
        return self.cycle is not None and not self.cycle.response_complete

    def data_received(self, data: bytes) -> None:
        self._idle_since = None
        if self._request_size:
            self._received += data
            self.flow.pause_reading()
            return
        if self._received:
            data = self._received + data
        is_plain = self._received or self._is_between_requests()
        if not is_plain or (head := self._heads.read(data)) is None:
            super().data_received(data)
            return
        self._unset_keepalive_if_required()
        self._received = data
        size = head.end + head.headers.body_size
        if len(data) >= size:
            self._stop_body_timer()
            self._request_size = size
            self._handler.start(head, data[head.end : size])
        elif self._body_timer is None:
            self._body_timer = self.loop.call_later(BODY_WAIT_S, self.hand_over)

    def _is_between_requests(self) -> bool:
        # If the client doesn't read its responses, uvicorn's code makes the next one wait.
        is_idle = self.conn.their_state is h11.IDLE and not self.conn.trailing_data[0]
        return is_idle and not self.flow.write_paused

    def _stop_body_timer(self) -> None:
        if self._body_timer is not None:
            self._body_timer.cancel()
            self._body_timer = None

    def scope_of(self, head: Head) -> Scope:
        """Returns the scope that h11 would give to the application."""
        raw_path, _, query = head.target.partition(b"?")
        return {
            "type": "http",
            "server": self.server,
            "client": self.client,
            "scheme": self.scheme,
            "method": head.method.decode(),
            "path": unquote(raw_path.decode()),
            "raw_path": raw_path,
            "query_string": query,
            "headers": list(head.headers.by_name.items()),
        }

    def date_header(self) -> bytes:
        """Returns the first header of every response. uvicorn replaces it each second."""
        if self._dated[0] is not (headers := self.server_state.default_headers):
            self._dated = headers, encode_headers(headers)
        return self._dated[1]

    def spawn(self, work: Coroutine[object, object, None]) -> asyncio.Task[None]:
        """Starts a task for the present request. If it fails, the client isn't left waiting."""
        task = start_task(work, self.tasks)
        task.add_done_callback(self._close_if_failed)
        return task

    def _close_if_failed(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            log.error("Exception on the short path", exc_info=error)
            self.transport.close()

    def hand_over(self) -> None:
        """Lets h11 read what has arrived, as if it had just arrived."""
        self._stop_body_timer()
        data, self._received, self._request_size = self._received, b"", 0
        if self.transport.is_closing():
            return
        self.flow.resume_reading()
        self._context.copy().run(super().data_received, data)
        if self._is_stopping:
            super().shutdown()

    def finish(self, response: bytes) -> None:
        """Writes a response, or its last piece, and goes to the next request."""
        self.receipt = 0
        rest = self._received[self._request_size :]
        self._received, self._request_size = b"", 0
        if self.transport.is_closing():
            return
        self.transport.write(response)
        if self._is_stopping:
            self.transport.close()
        elif rest:
            self.flow.resume_reading()
            self._context.copy().run(self.data_received, rest)
        else:
            self._idle_since = self.loop.time()
            if self._idle_timer is None:
                self._close_if_idle()

    def _close_if_idle(self) -> None:
        """One timer serves many requests, which is cheaper than setting it for each."""
        self._idle_timer = None
        if self._idle_since is None:
            return
        deadline = self._idle_since + self.timeout_keep_alive
        if self.loop.time() >= deadline:
            self.transport.close()
        else:
            self._idle_timer = self.loop.call_at(deadline, self._close_if_idle)

    def shutdown(self) -> None:
        if self._received:
            self._is_stopping = True
        else:
            super().shutdown()

    def connection_lost(self, exc: Exception | None) -> None:
        self._stop_body_timer()
        if self._idle_timer is not None:
            self._idle_timer.cancel()
        self._handler.on_connection_lost()
        super().connection_lost(exc)
