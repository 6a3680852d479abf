"""The runner's part: starts the supervisor, and runs the task's code once the cluster is ready."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Any, NoReturn

import msgspec

from grampus.domain.training.engines import (
    DASHBOARD_VARIABLE,
    DROPPED_OUT_EXIT,
    ENGINE_SECRET,
    MEMBER_VARIABLE,
    NOT_STARTED_EXIT,
)
from grampus.domain.workbench import is_interpreter
from grampus.domain.workflow import Notebook, Shell
from grampus.system.kept_release import import_root
from grampus.system.started_python import started_python
from grampus.tasks.engines.adapting import command_variables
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
from grampus.tasks.startup.host import Host

_STOP_TIMEOUT_S, _REJOIN_PAUSE_S = 30.0, 0.5
#: For `notebook/sql_magic.py`, which can't decode a `Member`.
_NAME_VARIABLE = "_GRAMPUS_ENGINE_NAME"


def run_with_engine(host: Host, run: Callable[[], Any]) -> Any:
    """Returns the result of `run`, which helpers don't call."""
    is_command = host.owns_process and isinstance(host.spec.task.action, Shell)
    with ExitStack() as stack:
        member = _describe_member(host, stack)
        if member.is_interactive or isinstance(host.spec.task.action, Notebook):
            if not member.place.rank:  # The kernel starts the cluster: see `kernel.py`.
                described = msgspec.json.encode(member).decode()
                with added_variables({MEMBER_VARIABLE: described, _NAME_VARIABLE: member.engine}):
                    return run()
            _help_kernel(host, member)
        supervisor = start_supervisor(member)
        stack.callback(stop_supervisor, supervisor)
        started = wait_for_start(supervisor, member)
        if member.place.rank:
            code = DROPPED_OUT_EXIT if supervisor.wait() else 0
            if not code and not is_command:
                return None
            _exit_like(code)
        announce(member, started)
        stack.enter_context(added_variables(started.variables))
        stack.enter_context(added_variables(command_variables(member.engine)))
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
            if not code:
                _report_success(supervisor)
            elif started.unshared:
                host.warn(started.unshared)
    _exit_like(code)


def _help_kernel(host: Host, member: Member) -> NoReturn:
    """In the Workbench, it serves one cluster after another until the attempt is stopped."""
    from grampus.tasks.installer.layer import site_of
    from grampus.tasks.masking.cell_secrets import offered
    from grampus.tasks.notebook.with_secrets import cell_values

    if (command := host.spec.kernel) and command[0] != sys.executable:  # It has `requires`.
        sys.path.insert(0, str(site_of(Path(command[0]).parents[1])))
    with offered(cell_values(host.spec.task, host.secrets())):
        while True:
            with start_supervisor(member) as supervisor:
                try:
                    wait_for_start(supervisor, member)
                except TaskFailure as error:  # Member 0 reports it.
                    print(f"grampus: {error}", file=sys.stderr, flush=True)
                code = supervisor.wait()
            if not member.is_interactive or code < 0:
                _exit_like(DROPPED_OUT_EXIT if code else 0)
            time.sleep(_REJOIN_PAUSE_S)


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
        files=tuple(task.files),
        dashboard_port=free_port(LOOPBACK) if dashboard in ("on", "true") else 0,
        driver=os.getpid() if booked else 0,
        is_interactive=is_interpreter(host.spec.workflow),
        sets_threads="OMP_NUM_THREADS" in task.env,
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


def start_supervisor(member: Member) -> subprocess.Popen[bytes]:
    # Executors import what the task can. There is one for each processor, so it gets one thread.
    path = dict.fromkeys([*map(os.path.abspath, sys.path), import_root()])
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(path), "PYTHONUNBUFFERED": "1"}
    if not member.sets_threads:
        env["OMP_NUM_THREADS"] = "1"
    return subprocess.Popen(
        [started_python(), "-P", "-m", "grampus.tasks.engines.supervisor"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env=env,
        cwd=member.place.scratch,
        start_new_session=True,
    )


def wait_for_start(supervisor: subprocess.Popen[bytes], member: Member) -> Started:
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


def _report_success(supervisor: subprocess.Popen[bytes]) -> None:
    assert supervisor.stdin is not None
    with suppress(BrokenPipeError):
        os.write(supervisor.stdin.fileno(), b"\n")


def stop_supervisor(supervisor: subprocess.Popen[bytes]) -> None:
    with supervisor:
        supervisor.terminate()
        try:
            supervisor.wait(_STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            supervisor.kill()


def announce(member: Member, started: Started) -> None:
    nodes, port = member.place.nodes, member.dashboard_port
    text = f"{member.engine.title()} is ready on {nodes} node{'s' * (nodes > 1)}"
    if port and member.driver:
        run, task = os.environ["GRAMPUS_RUN"], os.environ["GRAMPUS_TASK"]
        text += f". For its dashboard, run `grampus run open {run} {port} --task {task}`."
    elif port:
        text += f". Its dashboard is at http://{LOOPBACK}:{port}"
    for line in filter(None, (text, started.unshared)):
        print(f"grampus: {line}", file=sys.stderr, flush=True)


@contextmanager
def added_variables(added: Mapping[str, str]) -> Iterator[None]:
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
