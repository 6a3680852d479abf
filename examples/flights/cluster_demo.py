"""`make demo-cluster`: three servers and two workers on this machine run the flights workflow, and
the server that leads is killed in the middle.

    python examples/flights/cluster_demo.py [--out DIR] [--port N]

It prints what happened when, with measured times. Rule: whatever happens, nothing is left running,
and every wait ends. The exit code is 0 if all tasks succeeded, each of them once; 130 after Ctrl-C.
The report and the logs of all processes are below `--out` (default: `demo/cluster/` of the
project). The data of the nodes is deleted at the end.
"""

from __future__ import annotations

import argparse
import contextlib
import importlib.util
import os
import queue
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

from demo import (
    GONE,
    GRAMPUS,
    HERE,
    PROJECT,
    READY,
    DemoFailed,
    Terminated,
    end_with,
    environment,
    interrupted,
    say,
    shown,
    wait_for_person,
    wait_ready,
)
from grampus import Client, GrampusError

SERVERS, WORKERS = ("s1", "s2", "s3"), ("w1", "w2")
LISTENERS = ("dashboard", "cache")
#: The leader is killed when so many tasks have succeeded, so that others run and others wait.
KILL_AFTER = 3
#: Seconds until the run has to be over, and until another server has to lead.
RUN_TIMEOUT, ELECTION_TIMEOUT = 900, 60
#: Seconds between two looks at the cluster: while times are measured, and otherwise.
LOOK, CALM_LOOK = 0.02, 0.25
T = TypeVar("T")


class Machines:
    """The processes of the servers and workers."""

    def __init__(self, out: Path, port: int) -> None:
        self.out = out
        self.ports = dict(zip(SERVERS, free_ports(port, len(SERVERS)), strict=True))
        self.running: dict[str, subprocess.Popen[str]] = {}

    def url(self, *names: str) -> list[str]:
        return [f"http://127.0.0.1:{self.ports[name]}" for name in names or SERVERS]

    def server(self, name: str, *options: str | Path) -> None:
        listen = f"127.0.0.1:{self.ports[name]}"
        self._start(name, "server", "start", "--name", name, "--listen", listen, *options)

    def worker(self, name: str, token: Path) -> None:
        servers = ",".join(f"127.0.0.1:{port}" for port in self.ports.values())
        slots = str(max(2, (os.cpu_count() or 2) // len(WORKERS)))
        self._start(
            name, "worker", "start", "--name", name, "--slots", slots, "--join", servers,
            "--token-file", token,
        )  # fmt: skip

    def _start(self, name: str, *command: str | Path) -> None:
        with (self.out / f"{name}.log").open("a") as log:
            self.running[name] = subprocess.Popen(
                [GRAMPUS, *command, "--data", self.out / name],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                env=environment(),
                start_new_session=True,
                preexec_fn=end_with(os.getpid()),
            )

    def wait_ready(self, *names: str) -> None:
        for name in names:
            wait_ready(self.running[name], self.out / f"{name}.log")

    def kill(self, name: str) -> int:
        """`kill -9`; returns the process id."""
        process = self.running[name]
        process.kill()
        process.wait()
        return process.pid

    def stop(self) -> None:
        """Ends everything, and deletes the data. Workers end first, so that their tasks do."""
        if self.running:
            say("stopping servers and workers")
        for names in (WORKERS, SERVERS):
            stopping = [self.running[name] for name in names if name in self.running]
            for process in stopping:
                process.terminate()
            deadline = time.monotonic() + GONE
            for process in stopping:
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(timeout=max(0.1, deadline - time.monotonic()))
                if process.poll() is None:
                    with contextlib.suppress(ProcessLookupError):
                        os.killpg(process.pid, signal.SIGKILL)
                    process.wait()
        self.running.clear()
        self.delete_data()

    def delete_data(self) -> None:
        for name in (*SERVERS, *WORKERS):
            shutil.rmtree(self.out / name, ignore_errors=True)


class Timeline:
    """Prints what happened, with the seconds since the start of the run. Some events are only seen
    later, so lines wait for `flush`. At a terminal, a last line shows the tasks."""

    def __init__(self) -> None:
        self.began = time.time()
        self.clear = "\r\x1b[K" if sys.stdout.isatty() else ""
        self.waiting: list[tuple[float, str]] = []

    def add(self, text: str, at: float | None = None) -> None:
        self.waiting.append((time.time() if at is None else at, text))

    def flush(self) -> None:
        """Prints the waiting lines by their times. Call it once no earlier event can turn up."""
        for at, text in sorted(self.waiting):
            print(f"{self.clear}  {at - self.began:6.2f} s  {text}", flush=True)
        self.waiting.clear()

    def show_progress(self, run: Any) -> None:
        if self.clear:
            since, done = time.time() - self.began, run.counts.get("SUCCEEDED", 0)
            text = f"{done} of {run.tasks} tasks are done"
            print(f"{self.clear}  {since:6.2f} s  {text}", end="", flush=True)


class Bystanders:
    """Programs that use the metadata center: one is registered, and two listen for an event."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.entry = client.kv.register("dashboard", "127.0.0.1:8050")
        self.created = client.kv.get(self.entry.key).create_revision
        self.members = client.kv.members("dashboard")
        self.heard: queue.Queue[str] = queue.Queue()
        self.listeners = {name: client.listen("reload", name=name) for name in LISTENERS}
        for name in LISTENERS:
            threading.Thread(target=self._listen, args=(name,), daemon=True).start()

    def _listen(self, name: str) -> None:
        with contextlib.suppress(GrampusError), self.listeners[name] as events:
            next(events)
            self.heard.put(name)

    def show(self, timeline: Timeline) -> None:
        (member,) = self.members.wait()
        never_left = self.client.kv.get(member.key).create_revision == self.created
        state = "is still registered" if never_left else "has registered again"
        timeline.add(f"dashboard {state} at {member.address}")
        self.client.send_event("reload")
        wait_for(lambda: self.heard.qsize() == len(LISTENERS), READY, "the event did not arrive")
        timeline.add(f"the event reload has reached its listeners, {' and '.join(LISTENERS)}")


def main() -> int:
    options = arguments()
    if importlib.util.find_spec("grampus_raft") is None:
        raise DemoFailed(
            "servers of a cluster need grampus_raft, which is written in Rust: run `make"
            " demo-cluster`, which builds it"
        )
    out: Path = options.out.resolve()
    out.mkdir(parents=True, exist_ok=True)
    machines = Machines(out, options.port)
    machines.delete_data()
    for log in out.glob("*.log"):
        log.unlink()
    try:
        with started(machines) as client:
            code = show(machines, client, out)
            if sys.stdin.isatty() and sys.stdout.isatty():
                show_commands(machines)
                wait_for_person("the cluster")
    finally:
        machines.stop()
    farewell(out, code)
    return code


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n\n")[0])
    out = PROJECT / "demo" / "cluster"
    parser.add_argument("--out", type=Path, default=out, help="folder for all files")
    parser.add_argument("--port", type=int, default=18470, help="first port to try")
    return parser.parse_args()


@contextlib.contextmanager
def started(machines: Machines) -> Iterator[Client]:
    """Founds the cluster, and gives a client for it."""
    say(f"starting three servers and two workers; their logs are in {shown(machines.out)}/")
    machines.server("s1", "--init")
    machines.wait_ready("s1")
    with Client(machines.url("s1")) as first:
        for name in SERVERS[1:]:
            join = f"127.0.0.1:{machines.ports['s1']}"
            token = write_token(machines, first, name, "server")
            machines.server(name, "--join", join, "--token-file", token)
        machines.wait_ready(*SERVERS[1:])
        for name in WORKERS:
            machines.worker(name, write_token(machines, first, name, "worker"))
        machines.wait_ready(*WORKERS)
    for path in machines.out.glob("*.join"):
        path.unlink()
    with Client(machines.url()) as client:
        wait_for(lambda: is_complete(client), READY, "the three servers did not find each other")
        yield client


def write_token(machines: Machines, client: Client, name: str, role: str) -> Path:
    """A token with which that node can join once."""
    path = machines.out / f"{name}.join"
    path.unlink(missing_ok=True)
    path.touch(mode=0o600)
    path.write_text(client.join_token(role, name).token)
    return path


def is_complete(client: Client) -> bool:
    members = client.cluster().members
    return len(members) == sum(
        each.role == "voter" and each.state in ("leads", "follows") for each in members
    )


def show(machines: Machines, client: Client, out: Path) -> int:
    """Runs the workflow, kills the leader in the middle, and prints the timeline."""
    leader = client.cluster().leader or ""
    print(f"\n  Three servers ({leader} leads), two workers, a year of flights:\n")
    run = client.start(HERE / "flights.py", {"out": str(out)})
    timeline = Timeline()
    timeline.add(f"the workflow starts: {run.tasks} tasks")
    bystanders = Bystanders(client)
    timeline.add("a program registers as dashboard, and two listen for events")
    timeline.flush()

    def has_succeeded(count: int) -> bool:
        found = client.run(run.id)
        timeline.show_progress(found)
        return found.final or found.counts.get("SUCCEEDED", 0) >= count

    wait_for(lambda: has_succeeded(KILL_AFTER), RUN_TIMEOUT, "too few tasks succeeded", CALM_LOOK)

    survivors = [name for name in SERVERS if name != leader]
    with Client(machines.url(*survivors)) as others:
        pid = machines.kill(leader)
        killed = time.time()
        timeline.add(f"kill -9 {pid}: {leader}, the leader, is dead", killed)
        timeline.flush()
        successor = wait_for(
            lambda: next_leader(others, leader), ELECTION_TIMEOUT, "no other server leads"
        )
        elected = time.time()
        timeline.add(f"{successor} leads, {elected - killed:.2f} s later", elected)
        first = wait_for(
            lambda: first_start(others, run.id, killed), RUN_TIMEOUT, "no further task started"
        )
        task, worker, at = first
        timeline.add(f"{task} starts on {worker}, {at - killed:.2f} s after the kill", at)
        if not others.run(run.id).final:
            timeline.flush()
        bystanders.show(timeline)
        machines.server(leader)
        machines.wait_ready(leader)
        wait_for(lambda: is_complete(others), READY, f"{leader} did not catch up")
        timeline.add(f"{leader}, started again, has everything that it missed")

        def ended_run() -> Any:
            found = others.run(run.id)
            if not found.final:
                timeline.flush()
            timeline.show_progress(found)
            return found if found.final else None

        ended = wait_for(ended_run, RUN_TIMEOUT, "the run did not end", CALM_LOOK)
        timeline.add(f"the workflow has ended: {ended.state}", ended.ended.timestamp())
        timeline.flush()
        # The attempts of a task with `map` are those of its elements.
        tasks = [
            others.task(run.id, part.name)
            for task in others.tasks(run.id)
            for part in (others.elements(run.id, task.name) if task.elements else [task])
        ]
    print()
    return judge(tasks, ended, killed)


def next_leader(client: Client, dead: str) -> str | None:
    found = client.cluster().leader
    return None if found == dead else found


def first_start(client: Client, run: str, after: float) -> tuple[str, str, float] | None:
    """The first task to run of those assigned after that time, with its worker and its start.
    One that the old leader had assigned would start even if the cluster never recovered."""
    starts = [
        (attempt.running.timestamp(), task.name, attempt.worker)
        for task in client.tasks(run)
        for attempt in task.attempts
        if attempt.running is not None and attempt.started.timestamp() > after
    ]
    if not starts:
        return None
    at, name, worker = min(starts)
    return name, worker, at


def judge(tasks: list[Any], run: Any, killed: float) -> int:
    """Says what became of the tasks; returns the exit code."""
    through = [
        task.name
        for task in tasks
        for attempt in task.attempts
        if attempt.running
        and attempt.ended
        and attempt.running.timestamp() < killed < attempt.ended.timestamp()
    ]
    lost = [task.name for task in tasks if any(each.state == "LOST" for each in task.attempts)]
    once = [task for task in tasks if sum(each.state == "SUCCEEDED" for each in task.attempts) == 1]
    if through:
        print(f"  {', '.join(through)} ran while the leader died, and did not notice.")
    if run.state != "SUCCEEDED" or lost or len(once) != len(tasks):
        print(f"  Unexpected result: {run.state} {run.reason}; lost: {', '.join(lost) or 'none'}")
        return 1
    print(f"  All {run.tasks} tasks succeeded, each exactly once; nothing was lost.")
    print("  (airlines fails at its first try on purpose, to show a retry.)", flush=True)
    return 0


def show_commands(machines: Machines) -> None:
    """What a person can type while the cluster is there."""
    # One address is enough: the command finds the leader behind it.
    grampus = f"{shown(GRAMPUS)} --server {machines.url('s2')[0]}"
    print("\n  The cluster is still running. In another terminal:")
    print(f"    {grampus} cluster status")
    print(f"    {grampus} cluster drill     # another server leads, without a kill")
    print(f"    {grampus} run history last  # each event of the run, with its reason")
    print(f"    {grampus} console last      # the same in your browser")


def farewell(out: Path, code: int) -> None:
    print()
    if code == 0:
        print(f"  Report: {(out / 'report.html').as_uri()}")
    print(
        "  Nothing is left running. To set up a cluster of your own, see docs/operations/cluster.md"
    )
    print(flush=True)


def wait_for(
    look: Callable[[], T | None], timeout: float, problem: str, interval: float = LOOK
) -> T:
    """Asks again and again until the answer is true. Without a leader, there is none."""
    deadline = time.monotonic() + timeout
    while time.monotonic() < deadline:
        with contextlib.suppress(GrampusError):
            if answer := look():
                return answer
        time.sleep(interval)
    raise DemoFailed(f"{problem} within {timeout} s")


def free_ports(first: int, count: int) -> list[int]:
    """Ports that are free together with the two after them, which a node takes too."""
    found: list[int] = []
    for port in range(first, 32_000, 10):
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError):
            for each in range(port, port + 3):
                stack.enter_context(socket.socket()).bind(("127.0.0.1", each))
            found.append(port)
        if len(found) == count:
            return found
    raise DemoFailed(f"there are no free ports from {first} on")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, interrupted)
    try:
        sys.exit(main())
    except (DemoFailed, GrampusError) as error:
        say(str(error))
        sys.exit(1)
    except KeyboardInterrupt as interrupt:
        say("terminated" if isinstance(interrupt, Terminated) else "interrupted")
        sys.exit(130)
