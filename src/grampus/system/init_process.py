"""Reaps orphans when a node is the first process of a container.

The node can't do that itself, because it would take the exit codes of its own children from the
code that waits for them. So PID 1 stays behind, and the node continues as its child.
"""

from __future__ import annotations

import os
import signal
from typing import NoReturn

#: `si_code` of a signal from the terminal, which the child has received as well.
_SI_KERNEL = 0x80


def fork_if_init() -> None:
    """Returns in a child if this process is PID 1. Call it before any thread starts."""
    if os.getpid() != 1:
        return
    signals = {signal.SIGCHLD, signal.SIGINT, signal.SIGTERM}
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    before = signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    if child := os.fork():
        _supervise(child, signals)
    signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _supervise(child: int, signals: set[signal.Signals]) -> NoReturn:
    while True:
        received = signal.sigwaitinfo(signals)
        if received.si_signo != signal.SIGCHLD and received.si_code != _SI_KERNEL:
            os.kill(child, received.si_signo)
        while True:
            pid, status = os.waitpid(-1, os.WNOHANG)
            if pid == 0:
                break
            if pid == child:
                code = os.waitstatus_to_exitcode(status)
                os._exit(code if code >= 0 else 128 - code)
