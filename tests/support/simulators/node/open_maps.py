"""Simulation of dynamic runs, with the faults of `worker_fleet`. Drivers make random calls, which
can arrive late or twice, while a user cancels, pauses and retries their runs.

`python -m tests.support.simulators.node.open_maps --seed N` runs one seed.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

from msgspec.structs import replace

from grampus.domain.flow.calls import TIMER, Call, Changes, NewCall
from grampus.domain.run import FINAL_TASK, TaskState
from grampus.domain.workflow import Python, Retry, Task, Workflow
from grampus.ledger.calls.commands import AddCalls
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs import events
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    CancelRun,
    PauseRun,
    ResumeRun,
    RetryRun,
    pack_definition,
)
from grampus.ledger.runs.flow_commands import EndCleanup
from grampus.ledger.versions import OLDEST_APPLIED, newest
from grampus.storage.sqlite import Database
from tests.support.simulators.node.invariants.node import NodeInvariants
from tests.support.simulators.node.worker_fleet import WorkerFleet
from tests.support.simulators.world.seed_runner import Outcome, play, report
from tests.support.simulators.world.world import World

MODULE = "tests.support.simulators.node.open_maps"
_DRIVERS = """
SELECT a.run, a.token, h.calls, h.ends FROM attempt a JOIN call_history h ON h.run = a.run
WHERE a.task = 0 AND a.ended IS NULL ORDER BY a.run
"""


def check_histories(db: Database) -> None:
    """Calls and outcomes are numbered without gaps, and agree with the elements and their maps."""
    for run, calls, ends, cancelled, is_over in db.query(
        "SELECT run, calls, ends, cancelled, ended IS NOT NULL FROM call_history"
        " JOIN run ON id = run WHERE started IS NOT NULL"
    ):
        rows = db.query(
            "SELECT number, end_order, made_after, cancelled, state FROM call"
            " LEFT JOIN element USING (run, idx) WHERE run = ? ORDER BY number",
            (run,),
        )
        assert [row[0] for row in rows] == list(range(calls)), f"{run} has a gap in its calls"
        positions = [each for each in (cancelled, *(row[1] for row in rows)) if each is not None]
        assert sorted(positions) == list(range(ends)), f"{run} has a gap in its outcomes"
        for number, position, made_after, is_cancelled, state in rows:
            assert state is None or (state in FINAL_TASK) == (position is not None), (run, number)
            if position is None:
                assert not is_over, f"{run} is over, but call {number} is open"
                is_cleanup = cancelled is None or made_after > cancelled
                assert is_cancelled or is_cleanup, f"{run} is cancelled, but call {number} isn't"
        counted = db.value("SELECT total(open) FROM map WHERE run = ?", (run,))
        assert counted == sum(row[1] is None and row[4] is not None for row in rows), run


class CallInvariants(NodeInvariants):
    def __init__(self, world: World) -> None:
        super().__init__(world)
        self._succeeded: set[tuple[str, str]] = set()

    def on_applied(self, ledger: Ledger, new_events: list[object]) -> None:
        super().on_applied(ledger, new_events)
        if new_events:
            check_histories(ledger.database)

    def _check_event(self, event: events.Event) -> None:
        super()._check_event(event)
        match event:
            case events.TaskFinished(task=task, state=TaskState.SUCCEEDED) if "." in task:
                self._succeeded.add((event.run, task))
                self.counts["finished calls"] += 1
            case events.AttemptStarted(task=task):
                assert (event.run, task) not in self._succeeded, f"{event.run}/{task} runs again"


class DynamicRuns(WorkerFleet):
    make_invariants = CallInvariants
    runs, fault_period_s, recovery_timeout_s = 4, 50.0, 1_500.0
    durations = ((0.01, 1.0, 12.0),)

    def __init__(self, seed: int, folder: Path) -> None:
        super().__init__(seed, folder)
        self.disk.program_version = newest()

    def _apply(self) -> None:
        action, after_kill = Python("m:f"), Retry(max=5, on_exit=(137,))
        tasks = (
            Task("w", action, dynamic="driver", slots=0, max_lost=100, retry=after_kill),
            Task("a", action, dynamic="called", retry=Retry(max=1, delay=2_000), lease=10_000),
            Task("b", action, dynamic="called", slots=2, timeout=5_000),
        )
        packed = pack_definition(Workflow("w", tasks).content())
        self._send(
            lambda: ApplyWorkflow2(self.world.now(), "w", OLDEST_APPLIED, packed), self._submit
        )
        self._act()

    def _act(self) -> None:
        rng, db = self.world.rng, self.disk.ledger.database
        for (run,) in db.query("SELECT id FROM run WHERE state = 'PAUSED' ORDER BY id"):
            self._send_later(ResumeRun(0, run, "ann"))
        self.world.call_after(2.0, self._act)
        if self.world.time > self.fault_period_s:
            return
        for run, token, made, ends in db.query(_DRIVERS):
            names = rng.choices(["a", "b", TIMER], k=rng.randint(0, 3))
            calls = tuple(
                NewCall(Call(name, "", ends), data=b"[[],{}]", delay=3_000) for name in names
            )
            changes = Changes(made, calls, (rng.randint(0, made),))
            for _ in range(rng.randint(1, 2)):
                self._send_later(AddCalls(0, run, token, changes))
        run = f"run{rng.randint(1, self.runs)}"
        retry = RetryRun(0, run, rng.choice(["", "w"]), "ann")
        others = CancelRun(0, run, "ann"), EndCleanup(0, run, "ann"), PauseRun(0, run, "ann")
        self._send_later(rng.choice(others) if rng.random() < 0.3 else retry)

    def _send_later(self, command: Any) -> None:
        def send() -> None:
            self._send(lambda: replace(command, at=self.world.now()), lambda: None)

        self.world.call_after(self.world.rng.choice([0.0, 0.1, 3.0]), send)


def run_seed(seed: int) -> Outcome:
    """Runs one seed until it ends or fails."""
    return play(DynamicRuns, seed)


if __name__ == "__main__":
    raise SystemExit(report(MODULE, __doc__, run_seed))
