"""Simulation of tasks that write and read datasets, with the faults of `worker_fleet`.

Every writer appends its name to a file as soon as it starts, also if it then fails. So a version's
bytes say which attempts have contributed to it. The workers use real folders.

`python -m tests.support.simulators.node.datasets --seed N` runs one seed.
"""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NoReturn, TypeVar
from unittest import mock

from grampus.datasets.index import read_index
from grampus.datasets.progress import Step
from grampus.datasets.restore import read_file
from grampus.domain.datasets.latest import LATEST
from grampus.domain.datasets.versions import Content
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Retry, Shell, Task, Workflow
from grampus.ledger.datasets.commands import RestoreDataset
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.commands import ApplyWorkflow2, pack_definition
from grampus.ledger.versions import newest
from grampus.worker.datasets.copies import Copy
from grampus.worker.process.warden_messages import Launch
from grampus.worker.staging.datasets import committing, filling
from tests.support.simulators.node.invariants.node import Execution, NodeInvariants
from tests.support.simulators.node.worker_fleet import WorkerFleet
from tests.support.simulators.world.seed_runner import Outcome, play, report
from tests.support.simulators.world.world import World

T = TypeVar("T")

MODULE = "tests.support.simulators.node.datasets"
#: The datasets that each task writes and reads. A dataset's folder has its name.
WRITES = {"t0": ("a",), "t1": ("a", "b"), "t2": ("b",), "t3": ()}
READS = {"t0": (), "t1": (), "t2": ("a",), "t3": ("a",)}
#: No writer decides its version, so only its first attempt does.
READS_LATEST = "t3"
_FILE = "writers"

_VERSIONS = """
SELECT name, version, base, run, task, attempt, restored, hash, data, size, files
FROM dataset_version ORDER BY name, version
"""
_SUCCESSES = "SELECT run, task, attempt FROM attempt WHERE state = ?"


class DatasetInvariants(NodeInvariants):
    """After each entry of the log, versions and the accepted successes of writers match one to one,
    apart from puts. Each version continues the one before it."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        #: The lines of each version that has ever existed.
        self.versions: dict[str, list[list[str]]] = {"a": [[]], "b": [[]]}
        self._committed: set[tuple[Execution, str]] = set()

    def on_applied(self, ledger: Ledger, new_events: list[object]) -> None:
        super().on_applied(ledger, new_events)
        for name, version, base, run, task, attempt, restored, *rest in ledger.database.query(
            _VERSIONS
        ):
            known, lines = self.versions[name], _read_lines(Content(*rest))
            if version < len(known):
                assert lines == known[version], f"{name}@{version} has changed"
                continue
            assert version == len(known) == base + 1, f"{name}@{version} has the base {base}"
            if run:
                writer = Execution(run, task, attempt)
                assert lines == [*known[base], _line(writer)], f"{name}@{version} has {lines}"
                self._committed.add((writer, name))
            else:
                assert lines == known[restored], f"{name}@{version} is not what was put"
            self.counts["version of a task" if run else "version of a put"] += 1
            known.append(lines)
        accepted = {
            (Execution(run, f"t{index}", attempt), name)
            for run, index, attempt in ledger.database.query(_SUCCESSES, (AttemptState.SUCCEEDED,))
            for name in WRITES[f"t{index}"]
        }
        assert accepted == self._committed, f"half committed: {sorted(accepted ^ self._committed)}"


def _line(writer: Execution) -> str:
    return f"{writer.run}/{writer.task}.{writer.attempt}"


def _read_lines(content: Content) -> list[str]:
    def fetch(hash: str) -> NoReturn:
        raise AssertionError("these versions are small enough to need no blob")

    index = read_index(content, fetch)
    return b"".join(read_file(index, index.entries[_FILE.encode()], fetch)).decode().split()


class _LockstepThread:
    """Stands in for `CopyThread`. The thread and the event loop take turns, so that a seed always
    gives the same history."""

    def __init__(self, copy: Copy, on_progress: Callable[[str], None]) -> None:
        self._to_loop = queue.SimpleQueue[Coroutine[Any, Any, Any] | Callable[[], Any]]()
        self._to_thread = queue.SimpleQueue[Callable[[], Any]]()

    async def run(self, work: Callable[[], T]) -> T:
        def main() -> None:
            try:
                self._to_loop.put(_returning(work()))
            except BaseException as error:
                self._to_loop.put(_raising(error))

        threading.Thread(target=main, daemon=True).start()
        while not callable(step := self._to_loop.get()):
            try:
                self._to_thread.put(_returning(await step))
            except BaseException as error:
                self._to_thread.put(_raising(error))
        result: T = step()
        return result

    def call(self, coroutine: Coroutine[Any, Any, T]) -> T:
        self._to_loop.put(coroutine)
        result: T = self._to_thread.get()()
        return result

    def start(self, coroutine: Coroutine[Any, Any, None]) -> None:
        self.call(coroutine)

    def wait_for_started(self, leaving: int = 0) -> None:
        """They have all ended within `start`."""

    def progress(self, step: Step, done: int, total: int) -> None:
        """No virtual time passes, so there is nothing to report."""


@contextmanager
def threads_in_lockstep() -> Iterator[None]:
    with (
        mock.patch.object(filling, "CopyThread", _LockstepThread),
        mock.patch.object(committing, "CopyThread", _LockstepThread),
    ):
        yield


def _returning(value: T) -> Callable[[], T]:
    return lambda: value


def _raising(error: BaseException) -> Callable[[], NoReturn]:
    def raise_it() -> NoReturn:
        raise error

    return raise_it


class Datasets(WorkerFleet):
    make_invariants = DatasetInvariants
    invariants: DatasetInvariants
    runs, fault_period_s, run_pause_s = 6, 60.0, 8.0
    durations = ((0.2, 4.0, 12.0),)
    leases = (10_000, 10_000, 15_000, None)

    def __init__(self, seed: int, folder: Path) -> None:
        super().__init__(seed, folder)
        self.disk.program_version = newest()
        for machine in self.machines.values():
            machine.on_start = self._execute
        #: What each reader has seen in its first attempt.
        self._seen: dict[tuple[str, str, str], list[str]] = {}

    def run(self) -> None:
        with threads_in_lockstep():
            super().run()

    def _execute(self, launch: Launch) -> None:
        me = Execution.of(launch.stem)
        for name in READS[me.task]:
            lines = Path(launch.cwd, name, _FILE).read_text().split()
            assert lines in self.invariants.versions[name], f"{launch.stem} reads no version"
            first = self._seen.setdefault((me.run, me.task, name), lines)
            assert lines == first, f"{launch.stem} reads another version than its first attempt"
        for name in WRITES[me.task]:
            with Path(launch.cwd, name, _FILE).open("a") as file:
                print(_line(me), file=file)

    def _apply(self) -> None:
        if self.disk.ledger.apply_version < newest():
            self.world.call_after(1.0, self._apply)
            return
        rng = self.world.rng
        tasks = tuple(
            Task(
                name=name, action=Shell("true"), after=("t0",) if READS[name] else (),
                writes={each: each for each in WRITES[name]},
                reads={x + (LATEST if name == READS_LATEST else ""): x for x in READS[name]},
                retry=Retry(max=2), max_lost=100, lease=rng.choice(self.leases),
            )
            for name in WRITES
        )  # fmt: skip
        packed = pack_definition(Workflow("w", tasks, on_failure="continue").content())
        self._send(lambda: ApplyWorkflow2(self.world.now(), "w", newest(), packed), self._submit)
        self.world.call_after(rng.uniform(15, 50), self._go_back)

    def _go_back(self) -> None:
        """Is refused, and repeated, for as long as it is a run's turn at the dataset."""

        def command() -> RestoreDataset:
            version = max(1, len(self.invariants.versions["b"]) - 2)
            return RestoreDataset(self.world.now(), "b", version, "user", "request")

        if not self.invariants.counts["version of a put"]:
            self._send(command, self._go_back_later)

    def _go_back_later(self) -> None:
        self.world.call_after(3.0, self._go_back)

    def _find_unfinished(self) -> str:
        can_go_back = len(self.invariants.versions["b"]) > 2
        is_due = can_go_back and not self.invariants.counts["version of a put"]
        return super()._find_unfinished() or ("the put" if is_due else "")

    def _check_end(self) -> None:
        super()._check_end()
        assert self.disk.ledger.database.query("SELECT name FROM dataset_writer") == []


def run_seed(seed: int) -> Outcome:
    """Runs one seed until it ends or fails."""
    return play(Datasets, seed)


if __name__ == "__main__":
    raise SystemExit(report(MODULE, __doc__, run_seed))
