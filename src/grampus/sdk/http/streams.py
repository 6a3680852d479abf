"""Follows events and logs of runs, even when a connection breaks.

A broken stream is opened again where it ended: by `Last-Event-ID`, or for logs by their offset.
Nothing is yielded twice. The pauses between the attempts grow, and after RECONNECT_TIMEOUT_MS
without data from any server the error is raised. An error of the first connection is raised
immediately. The callback `Transport.on_silence` is called when no server has answered for
REPORT_SILENCE_AFTER_MS, and when one does again.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from typing import Any

import msgspec

from grampus.clock import SystemClock
from grampus.errors import (
    GrampusError,
    NoQuorum,
    Overloaded,
    ProtocolError,
    ServerUnreachable,
)
from grampus.http_client.connections import ExchangeFailed, StreamedResponse
from grampus.http_client.transport import Transport
from grampus.sdk.answers import LogPiece, RunEvent
from grampus.sdk.http.sse import EventParser

#: Seconds without a byte after which a connection has failed. Servers send comments more often.
READ_TIMEOUT_S = 45.0
RECONNECT_TIMEOUT_MS = 60_000
REPORT_SILENCE_AFTER_MS = 1_500
NO_SERVER = "no server responds"
#: Reason for the end of a stream. A server without a majority ends its streams, because the others
#: may continue without it.
NO_MAJORITY = "no majority of the servers responds"
FIRST_PAUSE_S = 0.1
MAX_PAUSE_S = 3.0
MAX_LINE_BYTES = 8 * 1024 * 1024
#: The types of events after which a run has no further ones.
LAST_EVENTS = frozenset({"run.finished", "run.deleted"})

_EVENT = msgspec.json.Decoder(RunEvent)
_LOG_PIECE = msgspec.json.Decoder(LogPiece)


class Reconnects:
    """Policy that decides how long to wait before a stream is opened again, and when to give up."""

    def __init__(
        self,
        on_silence: Callable[[str], None],
        timeout: float | None = None,
        sleep: Callable[[float], object] = time.sleep,
    ) -> None:
        """`on_silence` is called with a reason when no server or no majority answers, and with ""
        when that is over. `timeout` replaces RECONNECT_TIMEOUT_MS. If it is infinite, the first
        connection is repeated too."""
        self._timeout = RECONNECT_TIMEOUT_MS if timeout is None else timeout
        self._sleep = sleep
        self._clock = SystemClock()
        self._on_silence = on_silence
        #: The reason that was reported last, or "".
        self._reported = ""
        #: True if the stream was open at least once.
        self._has_worked = False
        self._pause = FIRST_PAUSE_S
        #: Time since boot in ms since which no data arrive; None while they do.
        self._silent_since: int | None = None

    def on_data(self) -> None:
        """Handles the arrival of any bytes: resets the pause, and the time without data."""
        self._has_worked, self._silent_since, self._pause = True, None, FIRST_PAUSE_S

    def on_open(self) -> None:
        """Handles a successful response, whose body may still turn out to be empty."""
        self._has_worked = True
        if self._reported:
            self._reported = ""
            self._on_silence("")

    def wait(self, error: Exception | None) -> None:
        """Sleeps until the stream has to be opened again, or raises the error that ends it.

        `error`: why the stream ended; None when the server closed it."""
        now = self._clock.ticks()
        self._silent_since = now if self._silent_since is None else self._silent_since
        is_first = not self._has_worked and self._timeout < math.inf
        if is_first and (isinstance(error, ServerUnreachable) or type(error) is GrampusError):
            raise error
        if now - self._silent_since > self._timeout:
            raise (
                error
                if isinstance(error, ServerUnreachable | Overloaded)
                else ServerUnreachable("the server keeps closing the stream")
            )
        reason = NO_MAJORITY if isinstance(error, NoQuorum) else NO_SERVER
        if now - self._silent_since > REPORT_SILENCE_AFTER_MS and self._reported != reason:
            self._reported = reason
            self._on_silence(reason)
        self._sleep(self._pause)
        self._pause = min(self._pause * 2, MAX_PAUSE_S)


def follow_events(
    transport: Transport,
    path: str,
    after: int,
    final: Callable[[], bool],
    minimal: bool = False,
) -> Iterator[RunEvent]:
    """Yields the events of a run with a revision above `after`, until the run is final.

    `final` returns True if the run is final. `minimal`: the server may leave out the events of
    tasks that run normally."""
    reconnects = Reconnects(transport.on_silence)
    ended = False
    while True:
        headers = {"Accept": "text/event-stream", "Last-Event-ID": str(after)}
        if minimal:
            headers["Prefer"] = "return=minimal"
        error: Exception | None = None
        last = ""
        try:
            with transport.stream(path, headers=headers, read_timeout=READ_TIMEOUT_S) as response:
                reconnects.on_open()
                parser = EventParser()
                for piece in response.iter_bytes():
                    reconnects.on_data()
                    for event in parser.feed(piece):
                        run_event: RunEvent = decode_data(_EVENT, event.data)
                        if run_event.revision > after:
                            after, last = run_event.revision, run_event.type
                            yield run_event
                    transport.refresh_servers()
            # A server that shuts down closes its streams too. So the end of a stream is the end of
            # the events only if the run was final before the stream was opened, and it had no
            # further event.
            if last in LAST_EVENTS or (ended and not last):
                return
            ended = final()
            if ended:
                continue
        except (ExchangeFailed, ServerUnreachable, Overloaded) as broken:
            error = broken
        reconnects.wait(error)


def follow_logs(
    transport: Transport, path: str, query: dict[str, Any], final: Callable[[], bool] | None
) -> Iterator[LogPiece]:
    """Yields the pieces of logs that there are now. With `final`, continues with new ones until it
    returns True, which means that no more will be written."""
    reconnects = Reconnects(transport.on_silence)
    seen: dict[tuple[str, int, str], int] = {}
    notes: dict[tuple[str, int, str], str] = {}
    #: The last piece of each log that has named silent servers.
    silent: dict[tuple[str, int, str], LogPiece] = {}
    ended = final is None
    while True:
        if seen:
            # The log has grown, so `tail` could now leave out output that was not yielded yet.
            query = {**query, "tail": None}
        error: Exception | None = None
        has_grown = False
        #: Logs that may be incomplete, as far as this stream says.
        incomplete = set[tuple[str, int, str]]()
        try:
            with transport.stream(
                path,
                query=query,
                headers={"Accept": "application/x-ndjson"},
                read_timeout=READ_TIMEOUT_S,
            ) as response:
                reconnects.on_open()
                for line in _lines(response):
                    reconnects.on_data()
                    transport.refresh_servers()
                    if line.strip():
                        found: LogPiece = decode_data(_LOG_PIECE, line)
                        key = found.task, found.attempt, found.stream
                        piece = new_part(found, seen, notes)
                        if found.silent_servers:
                            silent[key] = found
                            incomplete.add(key)
                        else:
                            incomplete.discard(key)
                        if piece is not None:
                            if not piece.silent_servers:
                                silent.pop(key, None)
                            # Each stream may repeat its notes.
                            has_grown = has_grown or not piece.note
                            yield piece
            # As in `follow_events`: a server that shuts down may have closed this stream, too.
            if final is None or (ended and not has_grown):
                for key, told in silent.items():
                    if key not in incomplete:
                        # This stream has read all of it, and nothing was new.
                        yield msgspec.structs.replace(
                            told, text="", note="", silent_servers=[], missing=""
                        )
                return
            ended = final()
            if ended:
                continue
        except (ExchangeFailed, ServerUnreachable, Overloaded) as broken:
            error = broken
        reconnects.wait(error)


def new_part(
    piece: LogPiece, seen: dict[tuple[str, int, str], int], notes: dict[tuple[str, int, str], str]
) -> LogPiece | None:
    """Returns the part of `piece` that was not yielded before, or None.

    A second connection may divide the log into other pieces. `seen` has the offset reached in each
    stream, `notes` the last note."""
    key = (piece.task, piece.attempt, piece.stream)
    if piece.note:
        # Each new connection begins with the present note, which may have been yielded before.
        known_note, notes[key] = notes.get(key), piece.note
        return None if piece.note == known_note else piece
    known = seen.get(key, 0)
    if piece.next <= known:
        return None
    seen[key] = piece.next
    if piece.offset < known:
        text = piece.text.encode()[known - piece.offset :].decode("utf-8", "replace")
        return msgspec.structs.replace(piece, offset=known, text=text, skipped=0)
    return piece


def _lines(response: StreamedResponse) -> Iterator[str]:
    """Yields the lines of a body. Only a line feed ends a line: other separators are content."""
    rest = b""
    for piece in response.iter_bytes():
        *lines, rest = (rest + piece).split(b"\n")
        if len(rest) > MAX_LINE_BYTES:
            raise ProtocolError(f"the server sent a line of more than {MAX_LINE_BYTES} bytes")
        for line in lines:
            yield line.decode("utf-8", "replace")
    if rest:
        yield rest.decode("utf-8", "replace")


def decode_data(decoder: msgspec.json.Decoder[Any], text: str) -> Any:
    try:
        return decoder.decode(text)
    except msgspec.DecodeError as error:
        raise ProtocolError(f"the server sent what this client cannot read: {error}") from error
