"""Starts gateway processes within milliseconds, as forks of a process that has imported everything.

Without it, a gateway that was killed would be replaced only after the imports of Python, which take
about a quarter of a second. The fork server shares nearly all of its memory with the gateway.

`run_fork_server` runs in the fork server; `ForkServer` controls it from its parent.
"""

from __future__ import annotations

import contextlib
import gc
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable

from grampus.system.process_log import CHILD_VARIABLES

#: How long the fork server waits for the last gateway after its parent has ended, in s.
LAST_WAIT_S = 1.0


def run_fork_server(control: socket.socket, serve: Callable[[int, int, int, int], None]) -> None:
    """Runs `serve` in a fork for each set of descriptors that arrives: see `ForkServer.start`.
    Returns in a fork when `serve` returns, and in this process when `control` is closed. A gateway
    that has got no `Stop` continues without its parent (`succession.py`)."""
    # All forks share the objects that exist now. The garbage collector would write to them, which
    # copies their memory pages.
    gc.collect()
    gc.freeze()
    child = 0
    while True:
        data, given, _, _ = socket.recv_fds(control, 1, 4)
        if not given:
            if not data:
                _has_ended(child, LAST_WAIT_S)
            return
        if not _has_ended(child, 0):
            # Its connection for messages has ended, so it should have ended too.
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)
        child = os.fork()
        if not child:
            control.close()
            serve(*given)
            return
        for each in given:
            os.close(each)


def _has_ended(child: int, seconds: float) -> bool:
    """Waits up to `seconds` for the end of the child. Returns True if it has ended, or if `child`
    is 0."""
    until = time.monotonic() + seconds
    while child and os.waitpid(child, os.WNOHANG) == (0, 0):
        if time.monotonic() > until:
            return False
        time.sleep(0.01)
    return True


class ForkServer:
    """The fork server, as its parent controls it. The constructor starts the process, and raises
    OSError if that fails."""

    def __init__(self) -> None:
        self._control, theirs = socket.socketpair()
        command = [sys.executable, "-X", "utf8", "-m", "grampus.gateway"]
        # The gateway reads requests of unknown clients, so it gets no secrets. It runs in a POSIX
        # session of its own, so that Ctrl-C in a terminal does not end it: it ends with its parent.
        env = {name: value for name, value in os.environ.items() if not name.startswith("GRAMPUS_")}
        env |= CHILD_VARIABLES
        with theirs:
            self._process = subprocess.Popen(
                [*command, "--control", str(theirs.fileno())], env=env, stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL, pass_fds=(theirs.fileno(),), start_new_session=True,
            )  # fmt: skip

    def start(
        self,
        listener: socket.socket,
        messages: socket.socket,
        meeting_point: socket.socket,
        address: int,
    ) -> bool:
        """Starts a gateway, and ends the previous one. Returns False if the fork server has ended.

        `listener` is the listening socket for clients. At `meeting_point` the gateway waits for its
        next parent; `address` is a descriptor of the file of that socket."""
        if self._process.poll() is not None:
            return False
        try:
            given = [each.fileno() for each in (listener, messages, meeting_point)]
            socket.send_fds(self._control, [b"x"], [*given, address])
        except OSError:
            return False
        return True

    def end(self, *, waits: bool = True) -> None:
        """Ends the fork server; with `waits`, after its gateway has ended."""
        if not waits:
            with contextlib.suppress(OSError):
                self._control.send(b"x")
        self._control.close()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(2 * LAST_WAIT_S)
        self._process.kill()
        self._process.wait()
