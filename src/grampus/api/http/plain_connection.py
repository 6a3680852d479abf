"""Decides for each request of a connection whether `plain_requests` or h11 reads it."""

from __future__ import annotations

import asyncio
import contextvars
from typing import Any
from urllib.parse import unquote

import h11
from starlette.types import Scope
from uvicorn.protocols.http.h11_impl import H11Protocol

from grampus.api.http.plain_requests import Head, HeadReader, PlainExchange


class PlainConnection(H11Protocol):
    """h11 is idle during a plain request, and never sees its bytes."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._heads = HeadReader()
        #: The plain request, until it is both answered and received in full.
        self._exchange: PlainExchange | None = None
        #: What the client has sent after that request, without waiting for the response.
        self._pipelined = b""
        self._is_stopping = False
        #: When the last plain request was answered, if nothing has arrived since.
        self._idle_since: float | None = None
        self._idle_timer: asyncio.TimerHandle | None = None
        #: A request must not inherit the caller of the one before it.
        self._context = contextvars.copy_context()

    @property
    def is_busy(self) -> bool:
        """True from the end of a request's head until the end of its response."""
        if self._exchange is not None:
            return not self._exchange.is_answered
        return self.cycle is not None and not self.cycle.response_complete

    def data_received(self, data: bytes) -> None:
        self._idle_since = None
        if self._exchange is None:
            head = self._heads.read(data) if self._is_between_requests() else None
            if head is None:
                super().data_received(data)
                return
            self._exchange, data = self._start(head), data[head.end :]
        if rest := self._exchange.feed(data):
            self._pipelined += rest
            self.flow.pause_reading()
        if self._exchange.is_answered:
            self._continue()

    def _is_between_requests(self) -> bool:
        # If the client doesn't read its responses, uvicorn's code makes the next one wait.
        is_idle = self.conn.their_state is h11.IDLE and not self.conn.trailing_data[0]
        return is_idle and not self.flow.write_paused

    def _start(self, head: Head) -> PlainExchange:
        self._unset_keepalive_if_required()
        headers = self.server_state.default_headers
        exchange = PlainExchange(self.transport, head.body_size, headers, self._continue)
        running = exchange.run(self.app, self._scope_of(head))
        task = self.loop.create_task(running, context=self._context.copy())
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)
        return exchange

    def _scope_of(self, head: Head) -> Scope:
        raw_path, _, query = head.target.partition(b"?")
        return {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.3"},
            "http_version": "1.1",
            "server": self.server,
            "client": self.client,
            "scheme": self.scheme,
            "method": head.method,
            "root_path": "",
            "path": unquote(raw_path.decode()),
            "raw_path": raw_path,
            "query_string": query,
            "headers": head.headers,
            "state": {},
        }

    def _continue(self) -> None:
        """Goes on to the next request after a response, once the whole body has arrived."""
        if self._is_stopping:
            self.transport.close()
        if self._exchange is None or self.transport.is_closing():
            return
        self._idle_since = self.loop.time()
        if self._idle_timer is None:
            self._close_if_idle()
        if self._exchange.missing:
            return
        self._exchange = None
        if self._pipelined:
            data, self._pipelined = self._pipelined, b""
            self.flow.resume_reading()
            self._context.copy().run(self.data_received, data)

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
        if self._exchange is not None and self.is_busy:
            self._is_stopping = True
        else:
            super().shutdown()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._idle_timer is not None:
            self._idle_timer.cancel()
        if self._exchange is not None:
            self._exchange.disconnect()
        super().connection_lost(exc)
