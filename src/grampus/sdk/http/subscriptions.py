"""Follows the changes of keys and notes, and the events of topics, from the moment of the call.

The first line of a stream says where it begins. A subscription reads that line before it is
returned, so that it misses nothing, even if its connection breaks before the first iteration.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Generator, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Generic, Self, TypeVar

import msgspec

from grampus.errors import (
    Compacted,
    GrampusError,
    Lagging,
    NotLeader,
    Overloaded,
    ServerUnreachable,
)
from grampus.http_client.connections import ExchangeFailed, StreamedResponse
from grampus.http_client.transport import HEARTBEAT_HEADER, SEEN_HEADER, Transport
from grampus.sdk.http.sse import EventParser
from grampus.sdk.http.streams import READ_TIMEOUT_S, Reconnects, decode_data
from grampus.sdk.http.threads import Closable, result_of, start_thread

if TYPE_CHECKING:
    from collections.abc import Callable
    from concurrent.futures import Future

T = TypeVar("T")
#: A client leaves a server that misses so many of the signs of life that it has announced.
MISSED_HEARTBEATS = 3


def is_outage(error: Exception) -> bool:
    """Returns True if the same request may succeed later. A proxy's 502 is a plain GrampusError."""
    passing = (ExchangeFailed, ServerUnreachable, Overloaded, Lagging, NotLeader)
    return isinstance(error, passing) or type(error) is GrampusError


class Source(msgspec.Struct, Generic[T], frozen=True):
    """A route that streams items of one kind."""

    path: str
    kind: type[T]
    query: dict[str, Any]
    #: The part of the query that says where the first connection begins.
    begin: dict[str, int | None]
    #: The field of an item that has its position.
    number: str = "revision"


class Subscription(Closable, Generic[T]):
    """A watch or a listener. Iterate over it with `for` or `async for`. To cancel it, leave its
    `with` block, or call `close()` from any thread."""

    def __init__(
        self,
        transport: Transport,
        source: Source[T],
        reconnect_timeout: float | None,
        *,
        on_error: Callable[[GrampusError], None] = lambda error: None,
    ) -> None:
        # The reader doesn't refer back to this object, so dropping it closes the connection.
        self._reader = _Reader(transport, source, reconnect_timeout)
        self._items = self._reader.items()
        self._on_error = on_error
        #: Why it could not start. The first iteration raises it, which is where programs catch it.
        self._error: GrampusError | None = None
        #: The read of an `async for`. If that is cancelled, the next iteration gets its item.
        self._reading: Future[T | None] | None = None

    def _start(self) -> Self:
        """Returns once a server has said where the stream begins."""
        try:
            next(self._items, None)
        except GrampusError as error:
            self._error = error
        return self

    @property
    def connected(self) -> bool:
        """False while it is looking for a server. It only notices that while you iterate."""
        return self._reader.response is not None

    def close(self) -> None:
        """Cancels the subscription. A loop that is waiting for the next item ends."""
        self._reader.cancel()
        with suppress(ValueError):  # Another thread is reading, and closes the connection itself.
            self._items.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        try:
            error, self._error = self._error, None
            if error is not None:
                raise error
            item = None if self._reader.cancelled.is_set() else next(self._items)
        except GrampusError as failure:
            self._on_error(failure)
            raise
        if item is None:
            raise StopIteration
        return item

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        if self._reading is None:
            self._reading = start_thread(lambda: next(self, None))
        item = await result_of(self._reading)
        self._reading = None
        if item is None:
            raise StopAsyncIteration
        return item


class _Reader(Generic[T]):
    """Opens a stream again and again, each time at the position that it has reached."""

    def __init__(self, transport: Transport, source: Source[T], timeout: float | None) -> None:
        self._transport = transport
        self._source = source
        self._decoder = msgspec.json.Decoder(source.kind)
        self.cancelled = threading.Event()
        self._reconnects = Reconnects(
            lambda reason: transport.on_silence(reason),
            math.inf if timeout is None else timeout * 1000,
            self.cancelled.wait,
        )
        self.response: StreamedResponse | None = None
        self._position: int | None = None
        #: The cluster history that the changes belong to; "" unless they are changes of keys.
        self._history = ""

    def cancel(self) -> None:
        self.cancelled.set()
        if response := self.response:
            response.interrupt()

    def items(self) -> Generator[T | None, None, None]:
        """Yields None as soon as the position is known, and then the items."""
        while not self.cancelled.is_set():
            error: Exception | None = None
            try:
                yield from self._read_once()
            except (ExchangeFailed, GrampusError) as broken:
                if not is_outage(broken):
                    raise
                error = broken
            finally:
                self.response = None
            if self.cancelled.is_set():
                return
            if isinstance(error, ExchangeFailed):
                self._transport.demote_first()
            self._reconnects.wait(error)

    def _read_once(self) -> Iterator[T | None]:
        source = self._source
        query, headers = dict(source.query), {"Accept": "text/event-stream"}
        if self._position is None:
            query |= source.begin
        else:
            headers["Last-Event-ID"] = str(self._position)
            if self._history:
                # After a recovery of the cluster, changes that were yielded may be undone.
                headers[SEEN_HEADER] = f"{self._history}:{self._position}"
        with self._transport.stream(
            source.path, query=query, headers=headers, read_timeout=READ_TIMEOUT_S
        ) as response:
            self.response = response
            if self.cancelled.is_set():
                return
            self._reconnects.on_open()
            self._history = response.headers.get(SEEN_HEADER, "").rpartition(":")[0]
            if (interval := response.headers.get(HEARTBEAT_HEADER, "")).isdecimal():
                response.set_timeout(MISSED_HEARTBEATS * int(interval))
            parser = EventParser()
            for piece in response.iter_bytes():
                self._reconnects.on_data()
                yield from self._parse(parser, piece)
                self._transport.refresh_servers()

    def _parse(self, parser: EventParser, piece: bytes) -> Iterator[T | None]:
        events = parser.feed(piece)
        if self._position is None and (events or parser.last_id.isdecimal()):
            yield None
        for event in events:
            if event.type == "compacted":
                raise Compacted(
                    "some of the changes are no longer stored: read the keys again",
                    decode_data(_FIRST, event.data).first,
                )
            item = decode_data(self._decoder, event.data)
            position = getattr(item, self._source.number)
            if self._position is None or position > self._position:
                self._position = position
                yield item
        # The server sends ids without changes too, so that a new connection does not search the
        # same revisions again.
        if parser.last_id.isdecimal():
            self._position = max(self._position or 0, int(parser.last_id))


class _First(msgspec.Struct):
    """The data of an event `compacted`: the first revision that can still be watched."""

    first: int


_FIRST = msgspec.json.Decoder(_First)
