"""Watches what a fork server looks at while it imports, also through compiled code.

Tasks with `cache` begin with these observations, so preloading hides no read from the cache. A
module is only shared for as long as the files that it read stay the same.

Unlike the watcher, this tracer stops at every system call. A seccomp filter would be faster, but
can't be removed again.
"""

from __future__ import annotations

import ctypes
import json
import os
import resource
import signal
import struct
import sys
from collections.abc import Sequence
from typing import Any, NoReturn

from grampus.tasks.cache import watcher
from grampus.tasks.cache.hints import hint
from grampus.tasks.cache.observer import Observer
from grampus.tasks.cache.system_calls import FIRST_UNKNOWN, MACHINES, call_names

#: Has the tracer's PID and the descriptor on which it sends its observations.
_TRACER = "GRAMPUS_IMPORT_TRACER"
_CONTINUE, _NEXT_CALL, _INTERRUPT, _PR_SET_PTRACER = 7, 24, 0x4207, 0x59616D61
#: Mark the stops at system calls, follow forks, vforks and threads, and report execs.
_OPTIONS = 0x1 | 0x2 | 0x4 | 0x8 | 0x10
_AT_CALL, _ENTERING = signal.SIGTRAP | 0x80, 1
_DONE = "preloaded"
#: A process ignores these signals by default, but its tracer sees them.
_PAUSE, _RESUME = signal.SIGWINCH, signal.SIGURG
UNAVAILABLE = "this machine doesn't let Grampus watch a fork server"


def argv(command: Sequence[str]) -> list[str]:
    """Returns the command line that runs `command` with a tracer as its child."""
    return [*watcher.python_command(__name__), *command]


def pause(is_paused: bool) -> None:
    """Lets this process run at full speed, or watches it again."""
    signal.raise_signal(_PAUSE if is_paused else _RESUME)


def finish(tracer: str = "") -> dict[str, Any]:
    """Ends the tracing of this process, and returns the `Observer.result`. `tracer` is the result
    of `start`, unless the process was started with `argv`."""
    pid, descriptor = map(int, (tracer or os.environ.pop(_TRACER)).split())
    hint(_DONE, "")
    with open(descriptor, "rb") as pipe:
        data = pipe.read()
    if os.waitpid(pid, 0)[1]:
        return {"doubt": UNAVAILABLE}
    observed: dict[str, Any] = json.loads(data)
    observed["paths"] = {path: tuple(seen) for path, seen in observed.get("paths", {}).items()}
    return observed


def start() -> str:
    """Forks a tracer for this process, which must have one thread."""
    server, (report, report_writer) = os.getpid(), os.pipe()
    allowed, allow = os.pipe()
    if not (tracer := os.fork()):
        os.read(allowed, 1)
        _trace(server, report_writer)
    watcher.LIBC.prctl(_PR_SET_PTRACER, tracer, 0, 0, 0)  # Yama only lets ancestors trace.
    os.write(allow, b"1")
    for descriptor in (report_writer, allowed, allow):
        os.close(descriptor)
    os.read(report, 1)
    os.set_inheritable(report, True)
    return f"{tracer} {report}"


def main() -> None:
    os.execve(sys.argv[1], sys.argv[1:], watcher.first_variables() | {_TRACER: start()})


def _trace(server: int, report: int) -> NoReturn:
    """Its exit releases all traced threads."""
    code, ptrace = 1, watcher.LIBC.ptrace
    try:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # systemd's filter kills it for `ptrace`.
        if (
            ptrace(watcher.SEIZE, server, 0, _OPTIONS) == 0
            and ptrace(_INTERRUPT, server, 0, 0) == 0
        ):
            os.write(report, b" ")
            memory = _Memory()
            observer = Observer(os.getcwd(), [], memory.read)
            _follow(observer, memory)
            observed = json.dumps(observer.result()).encode()
            if not os.fork():  # The server can only read once its tracer has gone.
                with open(report, "wb") as pipe:
                    pipe.write(observed)
            code = 0
    finally:
        os._exit(code)


class _Memory:
    """Like `watcher.read_memory`, but keeps the file open for as long as one thread makes calls."""

    _thread = _descriptor = 0

    def read(self, thread: int, address: int, size: int) -> bytes:
        if thread != self._thread:
            self.close()
            self._thread, self._descriptor = thread, os.open(f"/proc/{thread}/mem", os.O_RDONLY)
        return os.pread(self._descriptor, size, address)

    def close(self) -> None:
        if self._thread:
            os.close(self._descriptor)
        self._thread = 0


def _follow(observer: Observer, memory: _Memory) -> None:
    machine, ptrace = os.uname().machine, watcher.LIBC.ptrace
    names, architecture = call_names(machine), MACHINES[machine][1]
    call = ctypes.create_string_buffer(88)
    unpack = struct.Struct("B3xI16x7Q").unpack_from
    request = _NEXT_CALL
    in_call = 0  # The thread that has entered a call at the last stop.
    while not observer.doubt and _DONE not in observer.hints:
        thread, status = os.waitpid(-1, watcher.ALL_THREADS)
        is_returning, in_call = thread == in_call, 0
        if status >> 8 != _AT_CALL or not os.WIFSTOPPED(status):
            memory.close()  # After an exec or an exit, a thread's number stands for other memory.
        elif is_returning:
            ptrace(request, thread, 0, 0)
            continue
        if not os.WIFSTOPPED(status):
            continue
        event, number = status >> 16, os.WSTOPSIG(status)
        if number == _AT_CALL:
            if ptrace(watcher.GET_CALL, thread, len(call), call) <= 0:
                raise OSError("the system call can't be read")
            phase, used_architecture, called, *arguments = unpack(call)
            in_call = thread if phase == _ENTERING and request == _NEXT_CALL else 0
            if phase != _ENTERING:
                pass
            elif used_architecture != architecture or called >= FIRST_UNKNOWN:
                observer.doubt = f"it made a system call that Grampus doesn't know ({called})"
            elif called in names:
                observer.on_call(thread, names[called], arguments)
        elif event == watcher.EVENT_EXEC:
            observer.on_exec(thread)
        elif not event and number in (_PAUSE, _RESUME):
            request, number = _CONTINUE if number == _PAUSE else _NEXT_CALL, 0
        ptrace(request, thread, 0, 0 if event or number == _AT_CALL else number)
