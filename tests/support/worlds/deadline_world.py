"""A ledger, its scheduler, schedules and deadlines, on the clock of Paris. There is no network."""

from __future__ import annotations

import datetime
import zoneinfo
from typing import Any

from grampus.domain.run import AttemptState
from grampus.domain.workflow import Deadline, Notify, Schedule, Shell, Task, Workflow
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.deadlines.queries import read_deadlines
from grampus.ledger.deadlines.views import Deadlines
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    BeginLeadership,
    Refusal,
    ReportAttempt,
    SubmitRun,
    pack_definition,
)
from grampus.ledger.versions import newest
from grampus.scheduler.core.deadlines import GRACE_MS, decide
from grampus.scheduler.core.starts.schedules import ScheduleCore, ScheduleLoaded, TickRefused
from grampus.scheduler.starts.due_windows import with_due_windows
from grampus.scheduler.starts.tick_calendar import TickCalendar
from tests.support.worlds.world import World

PARIS = zoneinfo.ZoneInfo("Europe/Paris")
SECOND, MINUTE, HOUR, DAY = 1_000, 60_000, 3_600_000, 86_400_000
NIGHTLY = Schedule("0 2 * * *", tz="Europe/Paris")


def ms(text: str) -> int:
    """Returns the time of a local time in Paris, such as `2026-11-21 06:30`."""
    local = datetime.datetime.fromisoformat(text)
    return int(local.replace(tzinfo=local.tzinfo or PARIS).timestamp() * 1000)


class DeadlineWorld(World):
    def __init__(self, start: str = "2026-11-20 12:00", slots: int = 4) -> None:
        self.is_down = False
        self.answers: list[object] = []
        #: Commands about deadlines, with their answers.
        self.decided: list[tuple[Any, object]] = []
        super().__init__(slots)
        self.propose(RaiseVersion(self.now, newest()))  # type: ignore[arg-type]
        self.now = ms(start)
        self.lead()

    def lead(self) -> None:
        """Begins a leadership, which knows only the ledger."""
        (self.epoch,) = self.propose(BeginLeadership(self.now, "n1", 1))
        self.triggers = ScheduleCore(self.epoch, TickCalendar())
        self.inputs: list[Any] = [
            ScheduleLoaded(view.workflow, view) for view in self.queries().schedules(100)
        ]
        self.scheduler.epoch = self.epoch
        self._looked_at = 2**62

    def propose(self, *commands: Any) -> list[Any]:
        answers = super().propose(*commands)
        if hasattr(self, "inputs"):
            self.inputs += self.events
        return answers

    def publish(
        self,
        deadline: Deadline | None = Deadline("06:30"),  # noqa: B008
        schedule: Schedule | None = NIGHTLY,
        name: str = "etl",
        tasks: tuple[str, ...] = ("pull", "load"),
    ) -> None:
        nodes = tuple(
            Task(task, Shell("x"), after=tasks[at - 1 : at] if at else ())
            for at, task in enumerate(tasks)
        )
        flow = Workflow(name, nodes, schedule=schedule, deadline=deadline,
                        notify=(Notify(("late",), "team"),))  # fmt: skip
        self.apply(flow)

    def apply(self, flow: Workflow) -> None:
        (answer,) = self.propose(
            ApplyWorkflow2(self.now, flow.name, newest(), pack_definition(flow.content()))
        )
        assert not isinstance(answer, Refusal), answer

    def start(self, run: str, name: str = "etl") -> None:
        """Starts a run by hand."""
        version = self.ledger.database.value("SELECT version FROM workflow WHERE name = ?", (name,))
        (answer,) = self.propose(SubmitRun(self.now, run, name, version, b"{}", "r", 0, self.now))
        assert answer == "created"
        self.turn()

    def go(self, until: str | int, step: int = 10 * MINUTE) -> None:
        """Lets time pass. Without a leader nothing is decided."""
        end = until if isinstance(until, int) else ms(until)
        while self.now < end:
            self.now = min(self.now + step, end)
            self.work()

    def work(self) -> None:
        """Lets the leader do what is due now."""
        if self.is_down:
            return
        for _ in range(100):
            events, self.inputs = self.inputs, []
            found = self.triggers.step(self.now, events)
            commands = with_due_windows(self.queries(), found.commands)
            for command, answer in zip(commands, self._ask(*commands), strict=True):
                if isinstance(answer, Refusal):
                    self.inputs.append(TickRefused(command.workflow, answer))
            for name in found.schedules_to_reload:
                views = self.queries().schedules_of(name)
                self.inputs.append(ScheduleLoaded(name, None))
                self.inputs += [ScheduleLoaded(view.workflow, view) for view in views]
            self.turn()
            due = decide(self.epoch, self.now, self.known(), TickCalendar()).commands
            answers = self._ask(*due)
            self.answers += answers
            self.decided += zip(due, answers, strict=True)
            if not (self.inputs or due):
                return
        raise AssertionError("the leader does not come to rest")

    def known(self) -> Deadlines:
        """Returns what the leader reads: everything at first, and after the clock was set back."""
        passed = None if self.now < self._looked_at else self.now - GRACE_MS
        self._looked_at = self.now
        return read_deadlines(self.queries(), passed)

    def _ask(self, *commands: Any) -> list[Any]:
        return self.propose(*commands) if commands else []

    def finish(
        self, state: AttemptState = AttemptState.SUCCEEDED, when: int | None = None, error: str = ""
    ) -> None:
        """Ends the oldest attempt. `when` is the time at which it ended, if that is told late."""
        session, n = next(iter(self.attempts))
        del self.attempts[session, n]
        ended = self.now if when is None else when
        self.propose(ReportAttempt(self.now, session, n, state, ended, 0, error, (), None, 0, 0))
        self.turn()

    def alerts(self) -> list[str]:
        """Returns the texts of all alerts so far."""
        return [
            text
            for (text,) in self.ledger.database.query(
                "SELECT text FROM alert WHERE event = 'late' ORDER BY revision"
            )
        ]
