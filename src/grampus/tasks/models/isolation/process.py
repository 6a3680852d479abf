"""Starts the process for a version's code, and calls functions in it."""

from __future__ import annotations

import codecs
import logging
import os
import pickle
import subprocess
import sys
import tempfile
import threading
import time
import warnings
import weakref
from collections.abc import Callable
from contextlib import closing, suppress
from multiprocessing.connection import Client, Connection
from pathlib import Path
from typing import Any, TextIO, TypeVar, cast

from grampus.system.started_python import started_python
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.isolation.draws import LENDER, Loan
from grampus.tasks.models.isolation.messages import (
    EXIT_S,
    STOP,
    Start,
    Surroundings,
    read_reply,
    write_call,
)

T = TypeVar("T")
#: How long Python may take to start. The model is opened afterwards.
START_S = 300.0
_RELAY_S = 0.1
_MAX_OUTPUT_BYTES = 1 << 20
_BOOT = Path(__file__).with_name("boot.py")
#: The IDs of the running processes. A task with `reuse` keeps them between its attempts.
running: set[int] = set()


class ModelProcess:
    """Ends with this object, or with the caller. Threads can call it at the same time, each over
    its own connection. It adds no thread to the caller, which may want to fork."""

    def __init__(self) -> None:
        self._owner = os.getpid()
        self._address, self._key = _new_address(), os.urandom(32)
        self._idle: list[Connection] = []
        self._stdout, self._stderr = _Output(), _Output()
        self._sent: Surroundings | None = None
        self._process = subprocess.Popen(
            [started_python(), "-P", "-u", "-X", f"utf8={sys.flags.utf8_mode}", _BOOT],
            bufsize=0, stdin=subprocess.PIPE, stdout=self._stdout.file, stderr=self._stderr.file,
        )  # fmt: skip
        running.add(self._process.pid)
        self.close = weakref.finalize(
            self, _stop, self._owner, self._process, self._idle, self._stdout, self._stderr
        )
        level = logging.root.level if logging.root.handlers else None
        start = Start(self._address, self._key, level)
        path = [os.path.abspath(each) for each in sys.path]
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):  # The first call says why it has ended.
            self._process.stdin.write(pickle.dumps((path, tuple(start))))

    @property
    def is_inherited(self) -> bool:
        """Whether the caller is a fork of the process that started it."""
        return self._owner != os.getpid()

    @property
    def has_ended(self) -> bool:
        return not self.is_inherited and self._process.poll() is not None

    def kill(self) -> None:
        self._process.kill()
        self._process.wait(START_S)

    def call(self, function: Callable[..., T], *arguments: Any) -> T:
        """Returns the result, or raises the exception. Like a plain call, it takes as long as the
        function does. Raises TaskFailure if the process ends."""
        with LENDER.lend() as loan:
            return self._call(loan, function, arguments)

    def call_unseeded(self, function: Callable[..., T], *arguments: Any) -> T:
        """Like `call`, but it leaves the caller's random generators alone."""
        return self._call(Loan(None, {}), function, arguments)

    def _call(self, loan: Loan, function: Callable[..., T], arguments: tuple[Any, ...]) -> T:
        now = Surroundings.here()
        has_changed = now != self._sent and not self.is_inherited
        request = write_call(now if has_changed else None, loan.given, function, arguments)
        try:
            reply = self._ask_as_fork(request) if self.is_inherited else self._ask(request)
        except (EOFError, ConnectionError):
            raise self._describe_end() from None
        self._sent = now
        value, error, notices, states = read_reply(reply)
        loan.changed.update(states)
        for notice in notices:
            warnings.warn_explicit(*notice)
        if error is not None:
            raise error
        return cast("T", value)

    def _ask(self, request: bytes) -> bytes:
        try:
            connection = self._idle.pop()
        except IndexError:
            connection = self._connect()
        try:
            connection.send_bytes(request)
            while not connection.poll(_RELAY_S):
                self._relay()
                if self.has_ended:  # Its own children may keep the connection open.
                    raise EOFError
            reply = connection.recv_bytes()
        except BaseException:
            connection.close()  # A late reply must not reach the next call.
            raise
        self._idle.append(connection)
        self._relay()
        self._stdout.shrink()
        self._stderr.shrink()
        return reply

    def _ask_as_fork(self, request: bytes) -> bytes:
        with Client(self._address, authkey=self._key) as connection:
            connection.send_bytes(request)
            return connection.recv_bytes()

    def _connect(self) -> Connection:
        deadline = time.monotonic() + START_S
        while not self.has_ended:
            with suppress(ConnectionRefusedError, FileNotFoundError):
                return Client(self._address, authkey=self._key)
            if time.monotonic() > deadline:
                self.kill()
                raise TaskFailure(f"the model's process didn't start within {START_S:.0f} s")
            time.sleep(0.005)
        raise EOFError

    def _relay(self) -> None:
        self._stdout.copy_to(sys.stdout)
        self._stderr.copy_to(sys.stderr)

    def _describe_end(self) -> TaskFailure:
        if self.is_inherited:
            return TaskFailure("the model's process has ended: load the model again")
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(EXIT_S)
        self.kill()
        self._relay()
        code = self._process.returncode
        how = f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"
        return TaskFailure(f"the model's process {how}")


class _Output:
    """One stream of the process. It goes through the caller's `sys.stdout` or `sys.stderr`, which
    may lead to another cell or another attempt's log by now."""

    def __init__(self) -> None:
        # The file is opened twice, so that reading doesn't move the position of the writer.
        with tempfile.NamedTemporaryFile(prefix="grampus-output-") as named:
            self.file = open(named.name, "ab", 0, opener=_open_temporary)
            self._reader = open(named.name, "rb", 0, opener=_open_temporary)
        self._copied = 0
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        self._lock = threading.Lock()

    def copy_to(self, stream: TextIO | None) -> None:
        with self._lock:
            size = self._size()
            while self._copied < size:
                self._reader.seek(self._copied)
                data = self._reader.read(_MAX_OUTPUT_BYTES)
                self._copied += len(data)
                size = min(size, self._size())
                if stream is not None:
                    stream.write(self._decoder.decode(data))
                    stream.flush()

    def shrink(self) -> None:
        """Frees the disk once everything is copied."""
        with self._lock:
            if _MAX_OUTPUT_BYTES < self._copied == self._size():
                self.file.truncate(0)
                self.file.seek(0)
                self._copied = 0

    def close(self) -> None:
        self.file.close()
        self._reader.close()

    def _size(self) -> int:
        return os.fstat(self.file.fileno()).st_size


def _open_temporary(path: str, flags: int) -> int:
    return os.open(path, flags | getattr(os, "O_TEMPORARY", 0))  # Windows requires it.


def _new_address() -> str:
    name = f"grampus-{os.urandom(12).hex()}"
    # On Linux it is no file, because an attempt's TMPDIR can be too long for a socket.
    prefixes = {"linux": "\0", "win32": "\\\\.\\pipe\\"}
    return prefixes.get(sys.platform, tempfile.gettempdir() + os.sep) + name


def _stop(
    owner: int,
    process: subprocess.Popen[bytes],
    idle: list[Connection],
    stdout: _Output,
    stderr: _Output,
) -> None:
    """Lets the process exit normally. Closing isn't enough, because forks have copies."""
    if owner != os.getpid():
        return
    for connection in idle:
        with suppress(OSError), connection:
            connection.send_bytes(STOP)
    try:
        process.communicate(STOP, EXIT_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait(START_S)
    running.discard(process.pid)
    for output, stream in ((stdout, sys.stdout), (stderr, sys.stderr)):
        with suppress(OSError, ValueError), closing(output):  # The caller's stream may be closed.
            output.copy_to(stream)
