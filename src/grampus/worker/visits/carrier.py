"""The process that connects the pipes or terminal of one command to its client.

Its stdin is a socket to the worker. The first message has the key and the command's files, and each
later one a connection to the client. When this process ends, the command is hung up on.
"""

from __future__ import annotations

import os
import select
import socket
import termios
from contextlib import suppress

from grampus.rpc.wire.command_stream import (
    FRAME_BYTES,
    KEY_BYTES,
    TERMINAL_SIZE,
    CommandStream,
    Kind,
)

#: How long it waits for a client that it doesn't hear, in seconds.
PATIENCE_S = 60.0
_CANNOT_RUN = 126
_ENDED = b"\r\ngrampus: the task has ended\r\n"


class Carrier:
    def __init__(self, worker: socket.socket) -> None:
        """`_status` is described in `enter.py`, and `_attempt` a pidfd of the attempt's process."""
        key, files, _, _ = socket.recv_fds(worker, KEY_BYTES, 5)
        self._status, self._attempt, self._stdin, *outputs = files
        self._worker: socket.socket | None = worker
        self._stream = CommandStream(key, is_client=False)
        #: The outputs that haven't ended. A terminal has only one.
        self._outputs = dict(zip(outputs, (Kind.STDOUT, Kind.STDERR), strict=False))
        #: How much of the first frame in the inbox the command has taken.
        self._taken = 0
        #: What the command has reported at its end, and whether the client has been told.
        self._report: bytes | None = None
        self._is_over = False

    def run(self) -> None:
        stream, has_started = self._stream, False
        while not stream.has_hung_up and stream.silence < PATIENCE_S:
            if stream.is_answered and not has_started:
                has_started = True
                with suppress(OSError):
                    os.write(self._status, b"x")
            self._step()

    def _step(self) -> None:
        readers = [*self._outputs] if self._stream.has_room else []
        readers += [self._status] if self._report is None else []
        readers += [self._worker.fileno()] if self._worker else []
        for fd in self._stream.wait(readers, [self._stdin] if self._stream.inbox else []):
            if fd in self._outputs:
                self._send_output(fd)
            elif fd == self._status:
                self._report = _read(fd, 2) or bytes([_CANNOT_RUN])
            elif self._worker:
                self._take_connection(self._worker)
        self._deliver_input()
        if self._report is not None and not self._is_over:
            self._finish(self._report)

    def _take_connection(self, worker: socket.socket) -> None:
        if given := socket.recv_fds(worker, 1, 1)[1]:
            self._stream.attach(socket.socket(fileno=given[0]))
        else:
            self._worker = None  # The present connection outlasts the worker's process.

    def _send_output(self, fd: int) -> bool:
        """Returns False if there was none."""
        try:
            data = _read(fd, FRAME_BYTES)
        except BlockingIOError:
            return False
        if data:
            self._stream.send(self._outputs[fd], data)
        else:
            del self._outputs[fd]
        return bool(data)

    def _deliver_input(self) -> None:
        while self._stream.inbox:
            kind, data = self._stream.inbox[0]
            try:
                if kind == Kind.SIZE:
                    termios.tcsetwinsize(self._stdin, TERMINAL_SIZE.unpack(data))
                elif not data:
                    os.dup2(self._attempt, self._stdin)  # This closes it, and keeps its number.
                while kind == Kind.STDIN and self._taken < len(data):
                    self._taken += os.write(self._stdin, memoryview(data)[self._taken :])
            except BlockingIOError:
                return
            except (OSError, termios.error):
                pass  # The command reads no more.
            self._stream.inbox.popleft()
            self._stream.confirm(len(data))
            self._taken = 0

    def _finish(self, report: bytes) -> None:
        """Sends the output that is there, and then the exit code. What the command has left running
        may keep its outputs open."""
        for fd in list(self._outputs):
            while self._stream.has_room and self._send_output(fd):
                continue
        if not self._stream.has_room:
            return
        code, *is_stopped = report
        if code > 128 and (is_stopped or select.select([self._attempt], [], [], 0)[0]):
            self._stream.send(Kind.STDERR, _ENDED)
        self._stream.send(Kind.EXIT, bytes([code]))
        self._outputs, self._is_over = {}, True


def _read(fd: int, size: int) -> bytes:
    try:
        return os.read(fd, size)
    except BlockingIOError:
        raise
    except OSError:
        return b""  # That is how a terminal ends.


if __name__ == "__main__":
    Carrier(socket.socket(fileno=0)).run()
