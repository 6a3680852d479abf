"""A command that runs beside an attempt. The worker starts its two processes, and sees none of its
bytes: `enter.py` runs the command, and `carrier.py` talks to the client."""

from __future__ import annotations

import asyncio
import fcntl
import os
import socket
import subprocess
import sys
import termios
from contextlib import ExitStack, suppress

import msgspec

from grampus.protocol import StartCommand
from grampus.system.socket_handover import send_socket
from grampus.worker.visits import enter

_PIPE_BYTES = 1 << 19


class Command:
    def __init__(self, request: StartCommand, pidfd: int) -> None:
        """`pidfd` refers to the main process of the attempt. Raises OSError."""
        self.n, self.account = request.n, request.account
        with ExitStack() as kept, ExitStack() as given:
            pairs = _open_pipes() if request.size is None else _open_terminal(request.size)
            for own, other in pairs:
                os.set_blocking(own, False)
                given.callback(os.close, own)
                given.callback(os.close, other)
            self._control, control = socket.socketpair()
            self._to_carrier, to_worker = socket.socketpair(type=socket.SOCK_SEQPACKET)
            status, reports = socket.socketpair(type=socket.SOCK_SEQPACKET)
            for each in self._control, self._to_carrier:
                kept.enter_context(each).setblocking(False)
            for each in control, to_worker, status, reports:
                given.enter_context(each)
            files = [status.fileno(), pidfd, *(own for own, _ in pairs)]
            socket.send_fds(self._to_carrier, [request.key], files)
            self._carrier = subprocess.Popen(
                [sys.executable, "-P", "-m", "grampus.worker.visits.carrier"],
                stdin=to_worker.fileno(), stdout=subprocess.DEVNULL, cwd="/",
                start_new_session=True, env=_own_variables(),
            )  # fmt: skip
            passed = control.fileno(), reports.fileno()
            self._process = subprocess.Popen(
                [sys.executable, "-P", "-m", enter.__name__, *map(str, passed)],
                stdin=pairs[0][1], stdout=pairs[1][1], stderr=pairs[-1][1], cwd="/",
                pass_fds=(*passed, pidfd), start_new_session=True, env=_own_variables(),
            )  # fmt: skip
            self._files = kept.pop_all()

    @property
    def pid(self) -> int:
        """The process above all processes of the command; 0 when none is left."""
        return self._process.pid if self._process.poll() is None else 0

    @property
    def has_client(self) -> bool:
        return self._carrier.poll() is None

    async def start(self, entry: enter.Entry) -> None:
        line = msgspec.json.encode(entry) + b"\n"
        await asyncio.get_running_loop().sock_sendall(self._control, line)

    def connect(self, sock: socket.socket) -> None:
        """Replaces the connection to the client. Raises OSError."""
        send_socket(self._to_carrier, sock)

    def stop(self) -> None:
        """Has all its processes killed. Their last output still reaches the client."""
        with suppress(OSError):
            self._control.send(b"x")

    def close(self) -> None:
        """Its processes go on, and end with the attempt's process."""
        self._files.close()


def _open_pipes() -> list[tuple[int, int]]:
    """Returns the carrier's end and the command's end of stdin, stdout and stderr."""
    pairs = [os.pipe()[::-1], os.pipe(), os.pipe()]
    with suppress(OSError):  # With less room, a copy is only slower.
        for own, _ in pairs[:2]:
            fcntl.fcntl(own, fcntl.F_SETPIPE_SZ, _PIPE_BYTES)
    return pairs


def _open_terminal(size: tuple[int, int]) -> list[tuple[int, int]]:
    master, slave = os.openpty()
    termios.tcsetwinsize(master, size)
    return [(master, slave), (os.dup(master), os.dup(slave))]


def _own_variables() -> dict[str, str]:
    """Returns what Python needs to start. The attempt must not see the worker's other variables."""
    names = ("PYTHONPATH", "PYTHONHOME", "PYTHONUSERBASE", "LD_LIBRARY_PATH", "HOME")
    return {name: os.environ[name] for name in names if name in os.environ}
