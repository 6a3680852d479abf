"""Warm attempts, forks of a prepared process, are as durable as others: what `kill -9` does.

The node may die and its warm attempts go on. A prepared process that dies takes its own attempts
along and no others; they start again, at the expense of `max_lost`.
"""

from __future__ import annotations

import os
import select
import signal
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from grampus.domain.run import AttemptState, RunState, TaskState
from grampus.sdk.client import Client
from grampus.worker.process.mounts import Mounts
from tests.support.processes.node import Ground, Node, until

SOURCE = """
import os, sys, time
from pathlib import Path
from grampus import context, task, workflow

def note(place, word):
    here = context()
    warm = sys.orig_argv[-1] == __name__  # The last argument of a fork server is its module.
    with open(place + "/lines", "a") as lines:
        lines.write(f"{word} {here.run}.{here.task} {here.attempt} {'warm' if warm else 'cold'}\\n")

@task(max_lost=1)
def hold(place: str, go: str, name: str) -> str:
    note(place, "start")
    while not os.path.exists(place + "/" + go):
        time.sleep(0.02)
    print("through")
    note(place, "end")
    return name * 3

@workflow(reuse=False)
def MODULE(place: str, go: str):
    for name in ("a", "b"):
        hold.options(name=name)(place, go, name)
"""


class House:
    """A node, two workflows from modules of their own, and what their attempts wrote."""

    def __init__(self, ground: Ground, client: Client) -> None:
        self.ground = ground
        self.client = client
        self.place = ground.folder
        for name in ("first", "second"):
            client.apply(ground.write(f"{name}.py", SOURCE.replace("MODULE", name)))

    def start(self, workflow: str, go: str) -> str:
        return self.client.submit(workflow, {"place": str(self.place), "go": go}).id

    def lines(self, run: str = "") -> list[list[str]]:
        with suppress(FileNotFoundError):
            found = (self.place / "lines").read_text().splitlines()
            return [line.split() for line in found if run in line]
        return []

    def warm_up(self, workflow: str) -> None:
        """Until both tasks of a run start warm."""
        (self.place / "now").touch()

        def warm() -> bool:
            run = self.start(workflow, "now")
            assert self.client.wait(run, timeout=30).state is RunState.SUCCEEDED
            return all(line[3] == "warm" for line in self.lines(run))

        until(warm)

    def held(self, workflow: str, go: str) -> str:
        """A run whose two attempts have begun, both warm, and wait."""

        def begin() -> str | None:
            run = self.start(workflow, go)
            until(lambda: len(self.lines(run)) == 2)
            if all(line[3] == "warm" for line in self.lines(run)):
                return run
            # The warm processes are replaced when another test mounts a disk.
            self.client.cancel(run)
            self.warm_up(workflow)
            return None

        found: str = until(begin)
        return found

    def go(self, name: str) -> None:
        (self.place / name).touch()

    def prepared(self, module: str) -> int:
        """The prepared process: the oldest of those that bear its command line."""
        return min(
            (pid for pid, line in self.ground.processes().items()
             if "grampus.worker.warm_pool.forkserver_main" in line and line.split()[-1] == module),
            key=_born,
        )  # fmt: skip

    def attempts(self, run: str) -> list[list[AttemptState]]:
        return [[attempt.state for attempt in task.attempts] for task in self.client.tasks(run)]


def _born(pid: int) -> int:
    """Ticks since boot."""
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19])


@pytest.fixture
def ground(tmp_path: Path) -> Ground:
    return Ground(tmp_path)


@pytest.fixture
def node(ground: Ground) -> Iterator[Node]:
    with ground.up(slots=4) as node:
        yield node


@pytest.mark.covered_by(
    "acceptance/workers/test_warm.py"
    "::test_elements_with_reuse_share_processes_across_a_kill_of_the_node",
    "integration/workers/test_worker_recovery.py"
    "::test_a_python_attempt_is_taken_over_with_its_bundle_and_its_result",
)
def test_warm_attempts_outlive_kill_9_of_the_node(ground: Ground) -> None:
    mounts, changes = Mounts(), select.poll()
    node = ground.start(slots=4).ready()
    try:
        with ground.client() as client:
            house = House(ground, client)
            house.warm_up("first")
            house.warm_up("second")
            run, other = house.held("first", "go"), house.held("second", "later")
            changes.register(mounts.fileno(), select.POLLPRI)
            changes.poll(0)
        node.kill()
        node = ground.start(slots=4).ready()
        house.go("go")
        node.kill()
        # These end while nobody is there who could hear of it.
        house.go("later")
        until(lambda: len(house.lines(other)) == 4)
        node = ground.start(slots=4).ready()
        with ground.client() as client:
            house.client = client
            for each in (run, other):
                check_that_it_ran_once(house, each)
            # What was prepared is still there for those that follow.
            again = house.start("first", "now")
            assert client.wait(again, timeout=30).state is RunState.SUCCEEDED
            # The warm processes are replaced when another test mounts a disk.
            assert {line[3] for line in house.lines(again)} == {"warm"} or changes.poll(0)
        node.stop()
    finally:
        node.kill()
    until(lambda: not ground.processes(), 20)


def check_that_it_ran_once(house: House, run: str) -> None:
    client = house.client
    assert client.wait(run, timeout=30).state is RunState.SUCCEEDED
    assert [client.result(run, name) for name in ("a", "b")] == ["aaa", "bbb"]
    assert "".join(piece.text for piece in client.logs(run, "a")) == "through\n"
    assert house.attempts(run) == [[AttemptState.SUCCEEDED]] * 2
    # Each began once and ended once, in the process that was there from the beginning.
    words = Counter(tuple(line[1:]) for line in house.lines(run))
    assert words == {(f"{run}.{name}", "1", "warm"): 2 for name in ("a", "b")}


def test_a_killed_prepared_process_loses_its_own_attempts_and_charges_max_lost(
    ground: Ground, node: Node
) -> None:
    with ground.client() as client:
        house = House(ground, client)
        for name in ("first", "second"):
            house.warm_up(name)
        run, other = house.held("first", "go"), house.held("second", "go")
        os.kill(house.prepared("first"), signal.SIGKILL)
        # Without a retry they start again, cold: nothing is prepared for them any more.
        until(lambda: len(house.lines(run)) == 4)
        assert [line[2:] for line in house.lines(run)[2:]] == [["2", "cold"]] * 2
        # An attempt writes its line before the ledger hears that it runs.
        until(lambda: house.attempts(run) == [[AttemptState.LOST, AttemptState.RUNNING]] * 2)
        house.go("go")
        for each in (run, other):
            assert client.wait(each, timeout=30).state is RunState.SUCCEEDED
        assert house.attempts(run) == [[AttemptState.LOST, AttemptState.SUCCEEDED]] * 2
        assert house.attempts(other) == [[AttemptState.SUCCEEDED]] * 2
        ended = [line for line in house.lines(run) if line[0] == "end"]
        assert [line[2] for line in ended] == ["2", "2"]


def test_who_loses_more_often_than_max_lost_has_failed_by_the_infrastructure(
    ground: Ground, node: Node
) -> None:
    with ground.client() as client:
        house = House(ground, client)
        house.warm_up("second")
        run = house.held("second", "go")
        os.kill(house.prepared("second"), signal.SIGKILL)
        until(lambda: len(house.lines(run)) == 4)
        # Cold attempts: a shim is the parent of each.
        for shim in node.shims():
            with suppress(ProcessLookupError):
                os.kill(shim, signal.SIGKILL)
        assert client.wait(run, timeout=30).state is RunState.FAILED
        for task in client.tasks(run):
            assert task.state is TaskState.FAILED
            assert [attempt.state for attempt in task.attempts] == [AttemptState.LOST] * 2
            assert "lost 2 times (max_lost 1)" in task.reason


SHARED = """
import os, time
from grampus import context, task, workflow

ME = os.urandom(8).hex()

@task(reuse=True, retry=1, secrets=["word"])
def element(number: int, go: str):
    print(f"element {number} of {context().secrets['word']}")
    if number == 3 and context().attempt == 1:
        open("left", "w").close()
        raise ValueError("once")
    if number == 5:
        open(go + ".waits", "w").close()
        while not os.path.exists(go):
            time.sleep(0.02)
    assert not os.path.exists("left")
    return [ME, context().task]

@workflow(reuse=False)
def shared(go: str):
    element.map(list(range(60)), go)
"""


def test_elements_with_reuse_share_processes_across_a_kill_of_the_node(ground: Ground) -> None:
    go, node = ground.folder / "go", ground.start(slots=2).ready()
    try:
        with ground.client() as client:
            client.secrets.put("word", "very-secret-word")
            client.apply(ground.write("shared.py", SHARED))
            run = client.submit("shared", {"go": str(go)}).id
        until(go.with_suffix(".waits").exists)
        node.kill()
        go.touch()
        with ground.up(slots=2), ground.client() as client:
            assert client.wait(run, timeout=60).state is RunState.SUCCEEDED
            processes, names = zip(*client.result(run, "element"), strict=True)
            assert names == tuple(f"element.{number}" for number in range(60))
            assert len(set(processes)) < 20
            for number in (5, 59):
                text = "".join(piece.text for piece in client.logs(run, f"element.{number}"))
                assert text == f"element {number} of {'*' * 16}\n"
        assert not ground.processes()
    finally:
        ground.kill_all()
