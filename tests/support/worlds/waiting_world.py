"""Workflows that wait for others or start them, with backfills and a leader in memory."""

from __future__ import annotations

from typing import Any

import msgspec

from grampus.domain.flow.start_params import resolve_given
from grampus.domain.run import AttemptState
from grampus.domain.schedules.schedule import ticks_between
from grampus.domain.workflow import Schedule, Shell, Task, Wait, Workflow
from grampus.ledger.backfills.commands import StartBackfill, StartReverseBackfill
from grampus.ledger.backfills.queries import running_backfills
from grampus.ledger.runs.commands import Refusal, RetryRun, SubmitRun
from grampus.ledger.runs.flow_commands import DecideTasks, DecideWaits, Decision, NewRun
from grampus.ledger.runs.queries.work.open_work import open_work, read_work
from grampus.ledger.runs.queries.work.waits import waits_for_workflows
from grampus.scheduler.starts.backfill_planner import BackfillPlanner
from grampus.scheduler.starts.link_driver import next_commands as link_commands
from grampus.scheduler.starts.repair_planner import RepairPlanner
from grampus.scheduler.work.awaited_waits import look_at_workflows
from grampus.scheduler.work.start_work import with_sub_run_windows
from grampus.server.api_backend.explain import read_advice
from tests.support.worlds.deadline_world import DAY, HOUR, DeadlineWorld, ms
from tests.support.worlds.following_world import Flows

LOAD = Task("load", Shell("x"))


def at(hour: int, **more: Any) -> Schedule:
    """Returns a daily schedule, by default in Paris."""
    return Schedule(f"0 {hour} * * *", **({"tz": "Europe/Paris", "overlap": "allow"} | more))


def waiting(after: str, tick: str | None = None, **more: Any) -> tuple[Task, ...]:
    wait = Wait(after=after, tick=tick, **more)
    return Task("ready", wait, timeout=30 * DAY), Task("load", Shell("x"), after=("ready",))


class Waiting(Flows):
    """Begins without workflows, on 2026-11-20 at 12:00 in Paris. No attempt ends by itself."""

    def __init__(self) -> None:
        DeadlineWorld.__init__(self, slots=30)

    def add(self, name: str, schedule: Any = None, *tasks: Task, **more: Any) -> None:
        """Publishes a workflow. `schedule` is one schedule, or several by name."""
        more["schedules" if isinstance(schedule, dict) else "schedule"] = schedule
        self.apply(Workflow(name, tasks or (LOAD,), **more))
        self.work()

    def until(self, text: str) -> None:
        self.go(f"2026-{text}", HOUR)

    def work(self) -> None:
        for _ in range(100):
            super().work()
            commands = [*self._decisions(), *self._waits()]
            commands += link_commands(self.queries(), self.now)
            for id in running_backfills(self.queries()):
                planner = BackfillPlanner()
                commands += planner.next_commands(self.queries(), self.now, self.epoch, id)
            commands += RepairPlanner().next_commands(self.queries(), self.now, self.epoch)
            if all(isinstance(answer, Refusal) for answer in self._ask(*commands)):
                return
            self.turn()
        raise AssertionError("the leader does not come to rest")

    def _waits(self) -> list[Any]:
        found = look_at_workflows(self.queries(), waits_for_workflows(self.queries()), self.now)
        new = tuple(each.decision for each in found if each.is_new)
        links = [each.link for each in found if each.link and each.is_new]
        return [*links, DecideWaits(self.now, self.epoch, new)] if new else []

    def _decisions(self) -> list[Any]:
        found, decisions = read_work(self.queries(), open_work(self.queries(), 100)), []
        for work in found:
            start = None
            if work.started is not None:
                params, _ = resolve_given({}, {}, work.started)
                start = NewRun(work.started.version, msgspec.json.encode(params))
            decisions.append(Decision(work.run, work.index, work.opened, "go", start=start))
        command = DecideTasks(self.now, self.epoch, tuple(decisions))
        return [with_sub_run_windows(command, found)] if found else []

    def do(self, command: Any) -> Any:
        self.now += 1
        (answer,) = self.propose(command)
        assert not isinstance(answer, Refusal), answer
        self.turn()
        self.work()
        return answer

    def run_for(self, name: str, tick: str) -> str:
        """Starts a run by hand for a tick such as `11-21 04:00`, and returns its id."""
        run, version = f"r{self.ledger.applied_index}", self.queries().workflow(name).version
        self.do(SubmitRun(self.now, run, name, version, b"{}", "r", 0, ms(f"2026-{tick}")))
        return run

    def backfill(self, name: str, first: str, last: str, reverse: bool = False, **more: Any) -> str:
        view, id = self.queries().schedule(name), f"bf-{self.ledger.applied_index}"
        days = ms(f"2026-{first} 00:00"), ms(f"2026-{last} 23:59")
        _, ticks = ticks_between(view.schedule, *days, 10_000)
        kind = StartReverseBackfill if reverse else StartBackfill
        command = kind(
            self.now, id, name, name.partition("/")[0], view.version, b"{}", "missing", ticks[0],
            ticks[-1], len(ticks), 1, 10, "ann",
        )  # fmt: skip
        return self.do(msgspec.structs.replace(command, **more))[0]

    def of(self, name: str) -> list[Any]:
        """Returns the runs of a workflow, also its sub-runs, the oldest first."""
        ids = self.ledger.database.query(
            "SELECT id FROM run WHERE workflow = ? ORDER BY seq", (name,)
        )
        return [self.queries().run(id) for (id,) in ids]

    def fail(self, run: str) -> None:
        self.end_run(run, state=AttemptState.FAILED)

    def retry(self, run: str) -> None:
        self.do(RetryRun(self.now, run, "", "ann"))

    def state(self, run: str) -> str:
        return str(self.queries().run(run).state)

    def ready(self, run: str) -> tuple[str, str]:
        """Returns the state and the reason of the task `ready`."""
        task = self.queries().task(run, "ready")
        return str(task.state), task.reason

    def advice(self, run: str) -> list[str]:
        return [each.text for each in read_advice(self.queries(), run, self.state(run))]
