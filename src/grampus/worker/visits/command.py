"""A command that runs beside an attempt, with its terminal or pipes.

The worker keeps only the last piece of output, in case its answer is lost. The rest waits in the
kernel, so a slow client slows the command down.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import select
import socket
import subprocess
import sys
import termios
import time
from contextlib import ExitStack, suppress

import msgspec

from grampus.errors import Refused
from grampus.protocol import CommandState, UseCommand
from grampus.worker.visits import enter

#: How long a request waits for output, or for room for its input, in seconds.
WAIT_S = 2.0
_PIECE_BYTES = 1 << 19
_ENDED = b"\r\ngrampus: the task has ended\r\n"


class Command:
    def __init__(self, n: int, pidfd: int, size: tuple[int, int] | None, account: str) -> None:
        """`pidfd` refers to the main process of attempt `n`. Raises OSError."""
        self.n, self.account = n, account
        self._loop = asyncio.get_running_loop()
        self.used_at = time.monotonic()
        self._has_terminal = size is not None
        self._taken, self._piece, self._last = 0, 0, CommandState()
        self._reading, self._writing = asyncio.Lock(), asyncio.Lock()
        self._is_stopped = False
        with ExitStack() as ours, ExitStack() as theirs:
            if size is None:
                pairs = [os.pipe()[::-1], os.pipe(), os.pipe()]
                with suppress(OSError):  # With less room, a copy only takes more requests.
                    for own, _ in pairs[:2]:
                        fcntl.fcntl(own, fcntl.F_SETPIPE_SZ, _PIECE_BYTES)
            else:
                master, slave = os.openpty()
                termios.tcsetwinsize(master, size)
                pairs = [(master, slave), (os.dup(master), os.dup(slave))]
            for own, other in pairs:
                os.set_blocking(own, False)
                theirs.callback(os.close, other)
            self._stdin = ours.enter_context(open(pairs[0][0], "wb", buffering=0))
            self._outputs = [own for own, _ in pairs[1:]]
            self._at_end: set[int] = set()
            self._pidfd = os.dup(pidfd)
            for fd in (*self._outputs, self._pidfd):
                ours.callback(os.close, fd)
            self._control, control = socket.socketpair()
            ours.enter_context(self._control).setblocking(False)
            theirs.enter_context(control)
            self._process = subprocess.Popen(
                [sys.executable, "-P", "-m", enter.__name__, str(control.fileno())],
                stdin=pairs[0][1], stdout=pairs[1][1], stderr=pairs[-1][1], cwd="/",
                pass_fds=(control.fileno(), pidfd), start_new_session=True, env=_own_variables(),
            )  # fmt: skip
            self._files = ours.pop_all()

    @property
    def pid(self) -> int:
        """The process above all processes of the command; 0 when it has ended."""
        return self._process.pid if self._process.poll() is None else 0

    async def start(self, entry: enter.Entry) -> None:
        await self._loop.sock_sendall(self._control, msgspec.json.encode(entry) + b"\n")

    def stop(self) -> None:
        """Has all its processes killed. Their last output can still be read."""
        self._is_stopped = True
        with suppress(OSError):
            self._control.shutdown(socket.SHUT_RDWR)

    def release(self) -> bool:
        """Stops it. Returns True once its process is reaped and its files are closed."""
        self.stop()
        if self.pid or self._reading.locked() or self._writing.locked():
            return False
        self._files.close()
        self._at_end.update(self._outputs)
        return True

    async def use(self, request: UseCommand) -> CommandState:
        self.used_at = time.monotonic()
        if request.size is not None and self._has_terminal:
            termios.tcsetwinsize(self._outputs[0], request.size)
        if request.stdin or request.eof:
            async with self._writing:
                await self._write(request)
        if not request.piece:
            return CommandState(self._taken)
        async with self._reading:
            if request.piece == self._piece + 1:
                self._last, self._piece = await self._read(), request.piece
            elif request.piece != self._piece:
                raise Refused(f"the next piece of output is {self._piece + 1}")
            return self._last

    async def _write(self, request: UseCommand) -> None:
        if request.offset > self._taken:
            raise Refused(f"the input continues at byte {self._taken}")
        end, until = request.offset + len(request.stdin), time.monotonic() + WAIT_S
        while self._taken < end and time.monotonic() < until:
            try:
                rest = request.stdin[self._taken - request.offset :]
                self._taken += os.write(self._stdin.fileno(), rest)
            except BlockingIOError:
                await asyncio.sleep(0.005)
            except (OSError, ValueError):
                self._taken = end  # The command reads no more.
        if request.eof and self._taken == end:
            self._stdin.close()

    async def _read(self) -> CommandState:
        until = time.monotonic() + WAIT_S
        while True:
            code = self._process.poll()
            stdout, stderr, *_ = *map(self._take, self._outputs), b""
            if stdout or stderr or time.monotonic() >= until:
                return CommandState(self._taken, stdout, stderr)
            if code is not None:
                note = _ENDED if code > 128 and self._has_attempt_ended() else b""
                return CommandState(self._taken, b"", note, code if code >= 0 else enter.KILLED)
            await self._wait_for_output()

    def _has_attempt_ended(self) -> bool:
        poll = select.poll()
        poll.register(self._pidfd, select.POLLIN)
        return self._is_stopped or bool(poll.poll(0))

    def _take(self, fd: int) -> bytes:
        data = bytearray()
        while fd not in self._at_end and len(data) < _PIECE_BYTES:
            try:
                more = os.read(fd, _PIECE_BYTES - len(data))
            except BlockingIOError:
                break
            except OSError:
                more = b""  # That is how a terminal ends.
            if not more:
                self._at_end.add(fd)
            data += more
        return bytes(data)

    async def _wait_for_output(self) -> None:
        ready, watched = asyncio.Event(), set(self._outputs) - self._at_end
        for fd in watched:
            self._loop.add_reader(fd, ready.set)
        try:
            with suppress(TimeoutError):
                await asyncio.wait_for(ready.wait(), 0.5 if watched else 0.01)
        finally:
            for fd in watched:
                self._loop.remove_reader(fd)


def _own_variables() -> dict[str, str]:
    """Returns what Python needs to start. The attempt must not see the worker's other variables."""
    names = ("PYTHONPATH", "PYTHONHOME", "PYTHONUSERBASE", "LD_LIBRARY_PATH", "HOME")
    return {name: os.environ[name] for name in names if name in os.environ}
