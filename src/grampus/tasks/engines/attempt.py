"""The runner's part: starts the supervisor, and runs the task's code once the cluster is ready."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from typing import Any, NoReturn

import msgspec

from grampus.domain.training.engines import DASHBOARD_VARIABLE, DROPPED_OUT_EXIT, ENGINE_SECRET, NOT_STARTED_EXIT
from grampus.domain.workflow import Shell
from grampus.system.kept_release import import_root
from grampus.tasks.engines.member import (
    LOOPBACK,
    PLACE_VARIABLE,
    Member,
    Place,
    Started,
    free_port,
    load_engine,
)
from grampus.tasks.failure import TaskFailure
from grampus.tasks.host import Host

_STOP_TIMEOUT_S = 30.0


def run_with_engine(host: Host, run: Callable[[], Any]) -> Any:
    """Returns the result of `run`, which helpers don't call."""
    is_command = host.owns_process and isinstance(host.spec.task.action, Shell)
    with ExitStack() as stack:
        member = _describe_member(host, stack)
        supervisor = _start_supervisor(member, host.spec.task.env)
        stack.callback(_stop, supervisor)
        started = _wait_for_start(supervisor, member)
        if member.place.rank:
            code = DROPPED_OUT_EXIT if supervisor.wait() else 0
            if not code and not is_command:
                return None
            _exit_like(code)
        _announce(host, member, started)
        stack.enter_context(_variables(started.variables))
        code = 1
        try:
            if not is_command:
                with load_engine(member.engine).client(started.variables):
                    result, code = run(), 0
                return result
            # A command replaces its process, and this one still has to stop the cluster.
            if (child := os.fork()) == 0:
                kept = stack.pop_all()  # noqa: F841 (Dropping it would restore the variables.)
                return run()
            signal.signal(signal.SIGTERM, signal.SIG_IGN)  # The command gets its own.
            code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        finally:
            if code and started.unshared:
                host.warn(started.unshared)
    _exit_like(code)


def _describe_member(host: Host, stack: ExitStack) -> Member:
    task = host.spec.task
    assert task.engine is not None
    if booked := os.environ.pop(PLACE_VARIABLE, ""):
        place = msgspec.json.decode(booked, type=Place)
        secret = host.secrets().values[ENGINE_SECRET]
        os.makedirs(place.scratch, mode=0o700)
    else:
        secret, place = _local_secret(), _local_place(host, stack)
    dashboard = os.environ.get(DASHBOARD_VARIABLE, "off" if place.is_isolated else "on").lower()
    if dashboard not in ("on", "true", "off", "false"):
        raise TaskFailure(f"env.{DASHBOARD_VARIABLE} is {dashboard!r}: write on or off")
    return Member(
        engine=task.engine,
        place=place,
        secret=secret,
        cwd=host.working_directory(),
        reads=tuple(map(os.path.abspath, host.spec.reads.values())),
        dashboard_port=free_port(LOOPBACK) if dashboard in ("on", "true") else 0,
        driver=os.getpid() if booked else 0,
    )


@cache
def _local_secret() -> str:
    """Ray reads its token once in each process."""
    return os.urandom(32).hex()


def _local_place(host: Host, stack: ExitStack) -> Place:
    """In `local()` and `run debug`, the cluster has one member, which fits this machine."""
    from grampus.tasks.engines.keys import make_certificate

    if os.name != "posix":
        raise TaskFailure("`engine` doesn't work on Windows: use WSL, or run the task on a node")
    resources = host.spec.task.resources
    return Place(
        folder=os.getcwd(),
        scratch=stack.enter_context(tempfile.TemporaryDirectory(prefix="grampus-")),
        cpus=max(1, min(resources.cpu // 1000, os.cpu_count() or 1)),
        memory=min(resources.memory, os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")),
        gpus=-(-resources.gpu // 1000),
        certificate=make_certificate(_local_secret()),
    )


def _start_supervisor(member: Member, declared: Mapping[str, str]) -> subprocess.Popen[bytes]:
    # Executors import what the task can. There is one for each processor, so it gets one thread.
    path = dict.fromkeys([*map(os.path.abspath, sys.path), import_root()])
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(path), "PYTHONUNBUFFERED": "1"}
    if "OMP_NUM_THREADS" not in declared:
        env["OMP_NUM_THREADS"] = "1"
    return subprocess.Popen(
        [sys.executable, "-P", "-m", "grampus.tasks.engines.supervisor"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env=env,
        cwd=member.place.scratch,
        start_new_session=True,
    )


def _wait_for_start(supervisor: subprocess.Popen[bytes], member: Member) -> Started:
    assert supervisor.stdin is not None
    assert supervisor.stdout is not None
    supervisor.stdin.write(msgspec.json.encode(member) + b"\n")
    supervisor.stdin.flush()
    if line := supervisor.stdout.readline():
        started = msgspec.json.decode(line, type=Started)
    elif supervisor.wait() != NOT_STARTED_EXIT and member.place.rank:
        started = Started()  # It was stopped or has dropped out, which member 0 reports.
    else:
        started = Started(error=f"its supervisor ended with exit code {supervisor.returncode}")
    if started.error:
        raise TaskFailure(f"{member.engine.title()} could not start: {started.error}")
    return started


def _stop(supervisor: subprocess.Popen[bytes]) -> None:
    with supervisor:
        supervisor.terminate()
        try:
            supervisor.wait(_STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            supervisor.kill()


def _announce(host: Host, member: Member, started: Started) -> None:
    nodes, port = member.place.nodes, member.dashboard_port
    text = f"{member.engine.title()} is ready on {nodes} node{'s' * (nodes > 1)}"
    if port and member.driver:
        task = os.environ["GRAMPUS_TASK"]
        text += f". For its dashboard, run `grampus run open {host.spec.run} {port} --task {task}`."
    elif port:
        text += f". Its dashboard is at http://{LOOPBACK}:{port}"
    for line in filter(None, (text, started.unshared)):
        print(f"grampus: {line}", file=sys.stderr, flush=True)


@contextmanager
def _variables(added: Mapping[str, str]) -> Iterator[None]:
    before = {name: os.environ[name] for name in added if name in os.environ}
    os.environ.update(added)
    try:
        yield
    finally:
        for name in added:
            os.environ.pop(name, None)
        os.environ.update(before)


def _exit_like(code: int) -> NoReturn:
    """Ends without writing a result. A negative code is a signal."""
    if code < 0:
        with suppress(OSError):  # SIGKILL has no handler.
            signal.signal(-code, signal.SIG_DFL)
        os.kill(os.getpid(), -code)
    os._exit(code)
