"""Runs a task's command as a child, and writes down what that child and its descendants look at.

A seccomp filter stops them at the calls in `system_calls`, and ptrace reads the arguments (Linux
5.3). Nothing is denied, and no other process is traced. Seccomp's user notifications are no
alternative: a signal interrupts them, and `os.path.exists` then misses a file that exists.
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
from contextlib import suppress
from typing import Any, NoReturn

from grampus.tasks.cache.hints import WATCHED
from grampus.tasks.cache.observer import Observer
from grampus.tasks.cache.system_calls import MACHINES, call_names, filter_steps

_CONTINUE, SEIZE, _LISTEN, GET_CALL = 7, 0x4206, 0x4208, 0x420E
EVENT_EXEC, _EVENT_SECCOMP, _EVENT_STOP = 4, 7, 128
#: Follow forks, vforks and threads, report execs and the filter's stops, and kill all if we die.
_OPTIONS = 0x2 | 0x4 | 0x8 | 0x10 | 0x80 | 0x100000
ALL_THREADS = 0x40000000
_PR_SET_SECCOMP, _PR_SET_NO_NEW_PRIVS, _MODE_FILTER = 22, 38, 2
#: How long other processes may outlive the command, in seconds: once before TERM, and once after.
_LINGER_S = 2
#: These name the files through which an attempt talks to its worker.
_CHANNELS = (
    "GRAMPUS_OUTPUT",
    "GRAMPUS_SPEC",
    "GRAMPUS_METRICS",
    "GRAMPUS_STOP",
    "GRAMPUS_IMPORT_REPORT",
)

LIBC = ctypes.CDLL(None, use_errno=True)
LIBC.ptrace.argtypes = [ctypes.c_long, ctypes.c_long, ctypes.c_void_p, ctypes.c_void_p]
LIBC.prctl.argtypes = [ctypes.c_int, *[ctypes.c_void_p] * 4]


def argv(report: str, own: str, cwd: str, ignored: list[str], command: Sequence[str]) -> list[str]:
    """Returns the command line that runs `command`, and writes its observations to `report`."""
    return [*python_command(__name__), json.dumps([report, own, cwd, ignored]), *command]


def python_command(module: str) -> list[str]:
    """Returns the command that calls `main` of one of our modules, whatever the task's `env` is."""
    from grampus.system.kept_release import import_root  # The watcher itself starts without it.

    root = import_root()
    code = f"import sys; sys.path.append({root!r}); from {module} import main; main()"
    return [sys.executable, "-I", "-S", "-X", "utf8", "-c", code]


class Tracer:
    """Lets the traced processes run, and shows their calls to an observer."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        machine = os.uname().machine
        self._names = call_names(machine) if machine in MACHINES else {}
        self._architecture = MACHINES.get(machine, (0, 0))[1]
        self._call = ctypes.create_string_buffer(88)
        self._threads: set[int] = set()
        self._is_stopping = False
        self.has_seen_calls = False

    def follow(self, child: int) -> int:
        """Returns the exit code of `child` when all traced processes have ended."""
        code = 1
        # This tells the shim that the handler for TERM isn't the task's, so that it doesn't hold
        # the result back (`worker/process/interruption.py`).
        signal.signal(signal.SIGURG, lambda *_: None)
        signal.signal(signal.SIGTERM, self._on_term)
        signal.pthread_sigmask(signal.SIG_SETMASK, ())  # A warm shim forks with signals blocked.
        with suppress(ChildProcessError, SystemExit):
            while True:
                thread, status = os.waitpid(-1, ALL_THREADS)
                if os.WIFSTOPPED(status):
                    self._threads.add(thread)
                    self._on_stop(thread, status >> 16, os.WSTOPSIG(status))
                    continue
                self._threads.discard(thread)
                if thread == child:
                    code = os.waitstatus_to_exitcode(status)
                    signal.signal(signal.SIGALRM, self._end_leftovers)
                    signal.alarm(_LINGER_S)
        signal.alarm(0)
        return code

    def _on_term(self, *_: object) -> None:
        self._is_stopping = True
        self._observer.doubt = "it was asked to stop"

    def _end_leftovers(self, *_: object) -> None:
        if self._is_stopping:
            return  # They have their grace period, and then the shim kills them.
        self._observer.doubt = "it left a process running"
        for thread in self._threads:
            with suppress(OSError):
                os.waitid(os.P_PID, thread, os.WEXITED | os.WNOHANG | os.WNOWAIT | ALL_THREADS)
                os.kill(thread, signal.SIGTERM)  # The line above fails unless it is still ours.
        signal.signal(signal.SIGALRM, lambda *_: sys.exit())
        signal.alarm(_LINGER_S)

    def _on_stop(self, thread: int, event: int, number: int) -> None:
        try:
            if event == _EVENT_SECCOMP and not self._observer.doubt:
                self._on_call(thread)
            elif event == EVENT_EXEC and not self._observer.doubt:
                self._observer.on_exec(thread)
        except Exception as error:  # The task must go on, whatever happens here.
            # A thread that was killed meanwhile never makes its call.
            if self._read_call(thread):
                self._observer.doubt = f"one of its system calls couldn't be read: {error}"
        is_paused = event == _EVENT_STOP and number != signal.SIGTRAP
        LIBC.ptrace(_LISTEN if is_paused else _CONTINUE, thread, 0, 0 if event else number)

    def _read_call(self, thread: int) -> bool:
        return bool(LIBC.ptrace(GET_CALL, thread, len(self._call), self._call) > 0)

    def _on_call(self, thread: int) -> None:
        if not self._read_call(thread):
            return
        self.has_seen_calls = True
        architecture, number, *arguments = struct.unpack_from("4xI16x7Q", self._call)
        if architecture == self._architecture and number in self._names:
            self._observer.on_call(thread, self._names[number], arguments)
        else:
            self._observer.doubt = f"it made a system call that Grampus doesn't know ({number})"


def read_memory(thread: int, address: int, size: int) -> bytes:
    descriptor = os.open(f"/proc/{thread}/mem", os.O_RDONLY)
    try:
        return os.pread(descriptor, size, address)
    finally:
        os.close(descriptor)


def first_variables() -> dict[str, str]:
    """Returns what this process started with. Python may have added a locale to `os.environ`."""
    with open("/proc/self/environ", "rb") as file:
        entries = os.fsdecode(file.read()).split("\0")
    return dict(each.split("=", 1) for each in entries if "=" in each)


def _install_filter() -> None:
    steps = filter_steps(os.uname().machine)
    code = ctypes.create_string_buffer(b"".join(steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    LIBC.prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    LIBC.prctl(_PR_SET_SECCOMP, _MODE_FILTER, program, 0, 0)


def main() -> None:
    command, env = sys.argv[2:], first_variables()
    if watch(sys.argv[1]):
        env[WATCHED] = "1"
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)  # Python ignores them, and `exec` would keep that.
    try:
        os.execvpe(command[0], command, env)
    except OSError as error:
        print(f"{command[0]} could not be started: {error.strerror}", file=sys.stderr, flush=True)
        os._exit(127)


def _may_call_ptrace() -> bool:
    """Tries it in a child, because a filter such as systemd's kills the caller."""
    if not (child := os.fork()):
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        LIBC.ptrace(_CONTINUE, os.getpid(), 0, 0)
        os._exit(0)
    return os.waitpid(child, 0)[1] == 0


def watch(settings: str, earlier: dict[str, Any] | None = None) -> bool:
    """Forks, and returns only in the child: True if that is traced. The parent ends in the same way
    as the child. `earlier` has what the fork server of this process has read."""
    can_trace = earlier is not None or (os.uname().machine in MACHINES and _may_call_ptrace())
    wait, go = os.pipe()
    if not (child := os.fork()):
        os.close(go)
        is_traced = os.read(wait, 1) == b"1"
        os.close(wait)
        if is_traced:  # Without a tracer, the filter would make the calls fail.
            _install_filter()
        return is_traced
    # Signals for the attempt reach its processes directly.
    for name in ("INT", "HUP", "QUIT", "USR1", "USR2", "ALRM"):
        signal.signal(signal.Signals[f"SIG{name}"], signal.SIG_IGN)
    if secrets := os.environ.get("GRAMPUS_SECRETS"):
        os.close(int(secrets))
    is_traced = can_trace and LIBC.ptrace(SEIZE, child, 0, _OPTIONS) == 0
    os.write(go, b"1" if is_traced else b"0")
    _follow(child, settings, earlier)


def _encode(result: dict[str, object]) -> bytes:
    if msgspec := sys.modules.get("msgspec"):  # A fork has it, along with thousands of paths.
        with suppress(UnicodeEncodeError):
            return bytes(msgspec.json.encode(result))
    return json.dumps(result).encode()


def _follow(child: int, settings: str, earlier: dict[str, Any] | None) -> NoReturn:
    report, own, cwd, ignored = json.loads(settings)
    ignored += filter(None, map(os.environ.get, _CHANNELS))
    if output := os.environ.get("GRAMPUS_OUTPUT"):  # `stream_order` looks at the attempt's logs.
        slot, run = output.removesuffix(".output"), os.environ.get("GRAMPUS_RUN")
        ignored += [f"{slot}.out", f"{slot}.err", f"{os.path.dirname(slot)}/{run}"]
    observer = Observer(own, ignored, read_memory)
    if earlier is not None:
        observer.continue_from(earlier)
    observer.add(cwd, False)
    tracer = Tracer(observer)
    code = tracer.follow(child)
    if not tracer.has_seen_calls:
        observer.doubt = "its worker can't watch tasks, which needs ptrace, seccomp and Linux 5.3"
    if code == 0:
        with suppress(OSError), open(report, "wb") as file:  # Without it, nothing is cached.
            file.write(_encode(observer.result()))
    if code < 0:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        with suppress(OSError):
            signal.signal(-code, signal.SIG_DFL)
        os.kill(os.getpid(), -code)
    os._exit(code)
