"""Connects this process's input, output and terminal to a command in a running task.

Input and output have a thread each, so that the stream lives on while a pager holds them up.
"""

from __future__ import annotations

import errno
import os
import signal
import socket
import threading
import time
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from queue import Queue
from typing import Any

from grampus.errors import NoQuorum, NotLeader, Overloaded, ServerUnreachable, UsageError
from grampus.http_client.transport import Transport
from grampus.rpc.wire.command_stream import (
    FRAME_BYTES,
    KEY_BYTES,
    TERMINAL_SIZE,
    CommandStream,
    Kind,
)
from grampus.sdk.http.documents import Documents
from grampus.sdk.http.naming import segment

#: How long requests are repeated, as during an election, in seconds.
PATIENCE_S = 30.0
#: After so many seconds without a byte, the stream moves to another server.
SILENCE_S = 6.0
_CONNECT_S, _HANG_UP_S, _RETRY_S = 15.0, 2.0, 0.5
#: So many connections that are closed before the first answer are no accident.
MAX_UNANSWERED = 3
_PARSED = (
    "the connection to the command is closed as soon as it is used. This happens if a proxy before"
    " the API parses WebSocket frames. Let it copy the bytes unchanged, as nginx does, or connect"
    " to a server directly with --server"
)
_PASSING = ServerUnreachable, NotLeader, NoQuorum, Overloaded


def post_patiently(transport: Transport, path: str, body: dict[str, Any]) -> dict[str, Any]:
    until = time.monotonic() + PATIENCE_S
    while True:
        try:
            return Documents(transport).post(path, dict[str, Any], body)
        except (ServerUnreachable, NotLeader):
            if time.monotonic() > until:
                raise
            time.sleep(_RETRY_S)


class RemoteCommand:
    def __init__(self, transport: Transport, run: str, has_terminal: bool) -> None:
        self._transport, self._run, self._has_terminal = transport, run, has_terminal
        self._key = os.urandom(KEY_BYTES)
        self._stream = CommandStream(self._key, is_client=True)
        self._input: Queue[bytes] = Queue(2)
        self._output: Queue[tuple[int, bytes]] = Queue()
        #: The threads wake the stream's loop through this pair.
        self._bell, self._ringer = socket.socketpair()
        self._ringer.setblocking(False)
        #: The exit code, or what has ended one of the threads.
        self._outcome: int | Exception | None = None
        self._answered_at = time.monotonic()
        #: How many connections were closed before the first answer; None after that.
        self._unanswered: int | None = 0

    def run(self, task: str, command: list[str], first_input: bytes = b"") -> int:
        """Returns the exit code. The command is hung up on if this ends in any other way."""
        with self._bell, self._ringer:
            self._sent_size = self._size()
            self._path = self._start(task, command)
            for name in {"SIGINT", "SIGTERM", "SIGHUP"} & signal.Signals.__members__.keys():
                if signal.getsignal(signal.Signals[name]) is not signal.SIG_IGN:
                    signal.signal(signal.Signals[name], lambda number, _: self._end(128 + number))
            if first_input:
                self._input.put(first_input)
            try:
                with _raw_terminal() if self._has_terminal else nullcontext():
                    for work in (self._read_input, self._print_output):
                        threading.Thread(target=self._guard, args=(work,), daemon=True).start()
                    while self._outcome is None:
                        if self._stream.is_connected:
                            self._step()
                        else:
                            self._connect()
            finally:
                self._hang_up()
        if isinstance(self._outcome, Exception):
            raise self._outcome
        return self._outcome

    def _start(self, task: str, command: list[str]) -> str:
        """Returns the path of the command's stream."""
        body: dict[str, Any] = {"command": command, "key": self._key.hex()}
        if size := self._sent_size:
            body["terminal"] = {"rows": size[0], "columns": size[1]}
            body["term"] = os.environ.get("TERM") or "xterm"
        path = f"/runs/{self._run}/tasks/{segment(task)}/commands"
        id = Documents(self._transport).post(path, dict[str, Any], body, idempotent=False)["id"]
        self._answered_at = time.monotonic()
        return f"/api/v1/runs/{self._run}/commands/{id}"

    def _step(self) -> None:
        stream = self._stream
        if (size := self._size()) != self._sent_size and size and stream.has_room:
            stream.send(Kind.SIZE, TERMINAL_SIZE.pack(*size))
            self._sent_size = size
        while stream.has_room and not self._input.empty():
            stream.send(Kind.STDIN, self._input.get())
        if stream.wait([self._bell.fileno()]):
            self._bell.recv(4096)
        while stream.inbox:
            self._unanswered = None
            self._output.put(stream.inbox.popleft())
        if stream.is_answered:
            self._answered_at, self._unanswered = time.monotonic(), None
        elif self._unanswered is not None and not stream.is_connected:
            self._unanswered += 1
            if self._unanswered == MAX_UNANSWERED:
                raise UsageError(_PARSED)
        if stream.silence > SILENCE_S:
            stream.detach()
        if stream.is_connected:
            self._transport.refresh_servers()
        else:
            self._transport.demote_first()
            time.sleep(_RETRY_S)

    def _connect(self) -> None:
        if time.monotonic() > self._answered_at + 2 * PATIENCE_S:
            raise ServerUnreachable("the connection to the command keeps breaking")
        headers = {
            "Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Key": b64encode(os.urandom(16)).decode(),
        }  # fmt: skip
        try:
            with self._transport.stream(self._path, headers=headers, read_timeout=_CONNECT_S) as up:
                self._stream.attach(up.take_socket())
        except _PASSING:
            if time.monotonic() > self._answered_at + PATIENCE_S:
                raise
            self._transport.demote_first()
            time.sleep(_RETRY_S)

    def _hang_up(self) -> None:
        """Waits for the other end to close, because closing first could discard the frame."""
        self._stream.hang_up()
        until = time.monotonic() + _HANG_UP_S
        while self._stream.is_connected and time.monotonic() < until:
            self._stream.wait()
        self._stream.detach()

    def _size(self) -> tuple[int, int] | None:
        if not self._has_terminal:
            return None
        size = os.get_terminal_size(0)
        return size.lines or 24, size.columns or 80

    def _end(self, outcome: int | Exception) -> None:
        self._outcome = outcome
        self._wake()

    def _wake(self) -> None:
        with suppress(OSError):
            self._ringer.send(b"x")

    def _guard(self, work: Callable[[], None]) -> None:
        try:
            work()
        except Exception as error:
            self._end(error)

    def _read_input(self) -> None:
        data = None
        while data != b"":
            try:
                data = os.read(0, FRAME_BYTES)
            except OSError as error:
                if error.errno != errno.EBADF:
                    raise
                data = b""  # `nohup` leaves no input to read.
            self._input.put(data)
            self._wake()

    def _print_output(self) -> None:
        kind, data = self._output.get()
        while kind != Kind.EXIT:
            rest = memoryview(data)
            while rest:
                rest = rest[os.write(1 if kind == Kind.STDOUT else 2, rest) :]
            self._stream.confirm(len(data))
            if self._stream.owes_confirmation:
                self._wake()
            kind, data = self._output.get()
        self._end(data[0])


@contextmanager
def _raw_terminal() -> Iterator[None]:
    import termios
    import tty

    before = termios.tcgetattr(0)
    tty.setraw(0, termios.TCSANOW)
    try:
        yield
    finally:
        with suppress(termios.error):
            termios.tcsetattr(0, termios.TCSADRAIN, before)
