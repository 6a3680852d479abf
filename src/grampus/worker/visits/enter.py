"""The program that runs a command in the namespaces of an attempt.

It has three processes. The first stays outside, where the command can't signal it, and kills
everything below it when the attempt ends. The second, the keeper, adopts orphans, which would
otherwise go to the shim and delay the attempt's end. The third is the command. The first two stay
until nothing is left of what the command has started.

The socket `status` leads to the carrier, which sends a byte when the client has connected, and
closes it when the client is gone. It gets the exit code, with a second byte if the attempt is over.

It imports everything at the start, because an image doesn't have this Python's files.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import select
import shutil
import signal
import sys
import termios
import threading
import time
import warnings  # noqa: F401, `os.execvpe` imports it
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec import Struct

from grampus.protocol.visits import SSH_COMMAND
from grampus.system.core_dumps import forbid_for_good
from grampus.system.landlock import abi_version
from grampus.system.syscalls import forbid_new_privileges, pidfd_open
from grampus.worker.process.containment import become_subreaper, forbid_imports
from grampus.worker.process.isolation import landlock
from grampus.worker.process.isolation.walls import Walls
from grampus.worker.process.process_tree import descendants, kill_orphans

KILLED, _CANNOT_RUN, _NOT_FOUND = 137, 126, 127
_KILL_ROUNDS, _KILL_PAUSE_S = 200, 0.005
#: The shim first has to read from a cgroup why its attempt has ended. In seconds.
_CGROUP_DELAY_S = 2.0
_PR_SET_DUMPABLE, _PR_CAP_AMBIENT, _AMBIENT_RAISE = 4, 47, 2
_CAPABILITY_VERSION, _CAP_SYS_PTRACE = 0x20080522, 19
_libc = ctypes.CDLL(None, use_errno=True)


class Entry(Struct, frozen=True):
    """The line that the worker sends. It has secrets, so it can't be an argument."""

    shim: int
    #: The process whose surroundings the command gets, and a pidfd of it.
    pid: int
    pidfd: int
    argv: list[str]
    env: list[bytes]
    #: Whether the command keeps CAP_SYS_PTRACE. Without it, `py-spy` can't read a warm attempt.
    may_trace: bool
    walls: Walls | None = None


def main(control: int, status: int) -> int:
    with open(control, "rb", closefd=False) as file:
        entry = msgspec.json.decode(file.readline(), type=Entry)
    if not os.read(status, 1):
        return KILLED
    become_subreaper()
    cgroups = _find_cgroups(entry)
    for kind in ("user", "pid", "ipc"):
        _join(_open_namespace(entry.shim, kind))
    # Otherwise the attempt could reach hidden files through the keeper's `/proc/PID/root`.
    _prctl(_PR_SET_DUMPABLE, 0)
    keeper = _fork(lambda: _keep(entry, cgroups, status))
    try:
        done = pidfd_open(keeper)
        os.closerange(0, 3)
        if _wait_for_keeper(done, entry.pidfd, control):
            _report(status, _exit_code(os.waitpid(keeper, 0)[1]))
        else:
            _report(status, KILLED, 1)
            _kill_below(keeper)
    finally:
        _kill_all()
    _remove_cgroups(cgroups)
    return 0


def _wait_for_keeper(keeper: int, attempt: int, control: int) -> bool:
    """Returns False if the attempt ends first. Its worker may restart meanwhile."""
    poll = select.poll()
    for fd in (keeper, attempt, control):
        poll.register(fd, select.POLLIN)
    while (ready := dict(poll.poll())).keys() == {control} and not os.read(control, 1):
        poll.unregister(control)
    return keeper in ready


def _report(status: int, *report: int) -> None:
    """Only the first report counts."""
    with suppress(OSError):
        os.write(status, bytes(report))


def _kill_below(keeper: int) -> None:
    """If the keeper were killed first, its children would pass to the shim."""
    for _ in range(_KILL_ROUNDS):
        if not (found := descendants(keeper)):
            return
        for pid in found:
            with suppress(OSError):
                os.kill(pid, signal.SIGKILL)
        time.sleep(_KILL_PAUSE_S)


def _kill_all() -> None:
    while kill_orphans(()):
        time.sleep(_KILL_PAUSE_S)


def _find_cgroups(entry: Entry) -> list[Path]:
    """Returns the cgroups that limit the attempt."""
    own, shared = (
        Path(f"/proc/{pid}/cgroup").read_text().splitlines() for pid in (entry.pid, entry.shim)
    )
    return [_find_cgroup(*line.split(":", 2)[1:]) for line in set(own) - set(shared)]


def _find_cgroup(controllers: str, path: str) -> Path:
    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        _, _, _, root, point, *_, kind, _, options = line.split(" ")
        is_v1 = kind == "cgroup" and controllers.split(",")[0] in options.split(",")
        if (is_v1 if controllers else kind == "cgroup2") and Path(path).is_relative_to(root):
            return point / Path(path).relative_to(root)
    raise OSError(f"the cgroup {path} is not mounted")


def _remove_cgroups(cgroups: list[Path]) -> None:
    """The shim can't while a command is in them, and this fails while the attempt is."""
    time.sleep(_CGROUP_DELAY_S if cgroups else 0)
    for cgroup in cgroups:
        with suppress(OSError):
            cgroup.rmdir()


def _open_namespace(pid: int, kind: str) -> int | None:
    """Returns None if this process is already in that namespace."""
    path = f"/proc/{pid}/ns/{kind}"
    return None if os.path.samefile(path, f"/proc/self/ns/{kind}") else os.open(path, os.O_RDONLY)


def _join(namespace: int | None) -> None:
    if namespace is not None and _libc.setns(namespace, 0) != 0:
        raise OSError(ctypes.get_errno(), f"setns: {os.strerror(ctypes.get_errno())}")


def _keep(entry: Entry, cgroups: list[Path], status: int) -> int:
    for cgroup in cgroups:
        (cgroup / "cgroup.procs").write_text("0")
    forbid_for_good()
    folder = os.open(f"/proc/{entry.pid}/cwd", os.O_PATH)
    mounts, user = (_open_namespace(entry.pid, kind) for kind in ("mnt", "user"))
    _join(mounts)
    _join(user)
    if entry.walls is not None:
        forbid_new_privileges()
        forbid_imports()
        if mounts is None:
            landlock.restrict(entry.walls, abi_version())
    os.fchdir(folder)
    status = os.dup2(status, 3, inheritable=False)
    os.closerange(4, os.sysconf("SC_OPEN_MAX"))
    become_subreaper()
    if entry.may_trace and os.geteuid():
        _pass_on_trace_capability()
    command = _fork(lambda: _execute(entry))
    os.closerange(0, 3)
    has_ended = threading.Event()
    threading.Thread(target=_hang_up, args=(status, command, has_ended), daemon=True).start()
    while (ended := os.wait())[0] != command:
        continue
    has_ended.set()
    _report(status, _exit_code(ended[1]))
    with suppress(ChildProcessError):  # Nothing is left.
        while os.wait():
            continue
    return 0


def _hang_up(status: int, command: int, has_ended: threading.Event) -> None:
    """Does what a terminal does when its user leaves, so `nohup` and tmux work as usual."""
    with suppress(OSError):
        os.read(status, 1)
    if not has_ended.is_set():
        with suppress(OSError):
            os.killpg(command, signal.SIGHUP)


def _pass_on_trace_capability() -> None:
    header, sets = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION, 0), (ctypes.c_uint32 * 6)()
    _libc.capget(header, sets)
    sets[2] |= 1 << _CAP_SYS_PTRACE  # The inheritable set.
    _libc.capset(header, sets)
    _prctl(_PR_CAP_AMBIENT, _AMBIENT_RAISE, _CAP_SYS_PTRACE)


def _prctl(option: int, first: int, second: int = 0) -> None:
    _libc.prctl(option, *map(ctypes.c_ulong, (first, second, 0, 0)))


def _execute(entry: Entry) -> int:
    _prctl(_PR_SET_DUMPABLE, 1)
    with suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text("1000")
    os.setsid()
    if os.isatty(0):
        fcntl.ioctl(0, termios.TIOCSCTTY, 0)
    for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:
        signal.signal(number, signal.SIG_DFL)
    env = dict(os.fsdecode(each).split("=", 1) for each in entry.env)
    with suppress(KeyError, OSError):
        os.mkdir(env["TMUX_TMPDIR"], 0o700)
    with suppress(KeyError, OSError):
        os.mkdir(os.path.dirname(env["TMUX"]), 0o700)
    # Start-up files could put another Python first on PATH.
    bash = shutil.which("bash", path=env.get("PATH"))
    shell = [bash, "--norc"] if bash else ["/bin/sh"]
    argv = entry.argv or shell
    if argv == [SSH_COMMAND]:
        # Only sessions get the variables: the task's libraries could break `sshd`.
        argv, env = prepare_sshd(env, shell), {}
    try:
        os.execvpe(argv[0], argv, env)
    except OSError as error:
        print(f"grampus: can't run {argv[0]}: {error.strerror}", file=sys.stderr, flush=True)
        return _NOT_FOUND if isinstance(error, FileNotFoundError) else _CANNOT_RUN


def _fork(work: Callable[[], int]) -> int:
    if (pid := os.fork()) == 0:
        _exit_after(work)
    return pid


def _exit_after(work: Callable[[], int]) -> None:
    code = _CANNOT_RUN
    try:
        code = work()
    except Exception as error:
        print(f"grampus: can't enter the task: {error}", file=sys.stderr, flush=True)
    finally:
        os._exit(code)


def _exit_code(status: int) -> int:
    code = os.waitstatus_to_exitcode(status)
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    # The worker imports this module for `Entry`, and doesn't need this one.
    from grampus.worker.visits.sshd import prepare_sshd

    _exit_after(lambda: main(*map(int, sys.argv[1:])))
