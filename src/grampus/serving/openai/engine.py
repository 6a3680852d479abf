"""Runs the chat server as a child of the replica, and sends it requests.

The server has no authentication and can load other models, so it gets no port. It listens on a Unix
socket in a folder that only the replica's user can open.
"""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import tempfile
import threading
from collections.abc import Callable, Generator, Iterator, Sequence
from pathlib import Path

import httptools
import msgspec

from grampus.serving.refusal import Refusal
from grampus.tasks.failure import TaskFailure

#: How often a request that waits for the server checks that its caller is still there, in s.
_LOOK_S = 0.05
_STOP_S = 5.0


class _Response:
    """Receives the calls of the HTTP parser."""

    def __init__(self) -> None:
        self.pieces: list[bytes] = []
        self.is_complete = False

    def on_body(self, data: bytes) -> None:
        self.pieces.append(data)

    def on_message_complete(self) -> None:
        self.is_complete = True


class Engine:
    def __init__(self, command: Sequence[str], on_exit: Callable[[str], None]) -> None:
        """Starts `command` with the descriptor of its listening socket as the last argument. It has
        to exit when its input ends. If it exits by itself, a thread calls `on_exit` with the
        reason, which the command may write to the file `$GRAMPUS_ENGINE_FAILURE`."""
        self._folder = tempfile.mkdtemp(prefix="grampus-chat-")
        # The path of a socket has at most 107 bytes, and that of the folder can be longer.
        self._descriptor = os.open(self._folder, os.O_RDONLY)
        self._path = f"/proc/self/fd/{self._descriptor}/socket"
        self._is_stopped = False
        self._failure = Path(self._folder, "failure")
        quiet = {"HF_HUB_OFFLINE": "1", "HF_HUB_DISABLE_PROGRESS_BARS": "1"}
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(self._path)
            listener.listen()
            self._process = subprocess.Popen(
                [*command, str(listener.fileno())],
                stdin=subprocess.PIPE,
                pass_fds=[listener.fileno()],
                env={**os.environ, **quiet, "GRAMPUS_ENGINE_FAILURE": str(self._failure)},
            )
        threading.Thread(target=self._watch, args=[on_exit], name="engine", daemon=True).start()

    def _watch(self, on_exit: Callable[[str], None]) -> None:
        code = self._process.wait()
        try:
            cause = self._failure.read_text(errors="replace")
        except OSError:
            cause = ""
        shutil.rmtree(self._folder, ignore_errors=True)
        if not self._is_stopped:
            how = f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"
            on_exit(cause or f"the chat server {how}: see the replica's log")

    def stop(self) -> None:
        self._is_stopped = True
        assert self._process.stdin is not None
        self._process.stdin.close()
        try:
            self._process.wait(_STOP_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
        shutil.rmtree(self._folder, ignore_errors=True)
        os.close(self._descriptor)

    def ask(self, body: object, is_wanted: Callable[[], bool]) -> Generator[bytes, None, None]:
        """Yields the answer to a chat request in pieces. It blocks, also while the server starts.
        The server stops generating when the connection is closed, so close the iterator.

        Raises Refusal if the server refuses the request or nobody wants the answer any more, and
        TaskFailure if it fails."""
        content = msgspec.json.encode(body)
        head = (
            b"POST /v1/chat/completions HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n"
            b"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n" % len(content)
        )
        try:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.connect(self._path)
                connection.sendall(head + content)
                connection.settimeout(_LOOK_S)
                yield from _receive(connection, is_wanted)
        except (OSError, httptools.HttpParserError) as error:
            raise TaskFailure(f"the chat server doesn't answer: {error}") from None


def _receive(connection: socket.socket, is_wanted: Callable[[], bool]) -> Iterator[bytes]:
    response = _Response()
    parser = httptools.HttpResponseParser(response)
    while not response.is_complete:
        if not is_wanted():
            raise Refusal(504, "the client has left, or its deadline has passed")
        try:
            data = connection.recv(1 << 16)
        except TimeoutError:
            continue
        if not data:
            raise TaskFailure("the chat server closed the connection before its answer ended")
        parser.feed_data(data)
        if response.pieces and parser.get_status_code() == 200:
            yield b"".join(response.pieces)
            response.pieces.clear()
    status, why = (
        parser.get_status_code(),
        b"".join(response.pieces).decode(errors="replace")[:2000],
    )
    if status == 400:
        raise Refusal(400, f"the model can't answer this request: {why}")
    if status != 200:
        raise TaskFailure(f"the chat server has failed with status {status}: {why}")
