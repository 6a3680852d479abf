"""Tasks that wait without an attempt: `wait: {until: ...}`. Files are in `test_ledger_looks`."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import pytest

from grampus.cli.hints import with_hint
from grampus.domain.definition.until import until_time
from grampus.domain.templates.references import TemplateError
from grampus.domain.workflow import Shell, Task, Wait, Workflow
from grampus.ledger.runs.commands import ApplyWorkflow2, CancelRun, SubmitRun, pack_definition
from grampus.ledger.runs.flow_commands import DecideWaits, WaitDecision
from grampus.ledger.runs.queries.work.open_work import open_work
from grampus.ledger.runs.queries.work.waits import wait_times
from grampus.scheduler.core.waiting_reasons.explain import explain
from grampus.scheduler.work.wait_driver import look
from tests.support.worlds.world import World

HOUR = 3_600_000
#: 02:00 UTC of a day.
TICK = 20_000 * 24 * HOUR + 2 * HOUR


class Waiting(World):
    """The run `r` of a workflow whose task `night` waits until a time."""

    def __init__(self, until: str = "06:00", **options: Any) -> None:
        super().__init__()
        self.now = TICK
        night = Task("night", Wait(until=until), **options)
        load = Task("load", Shell("load"), after=("night",))
        content = Workflow("w", (night, load)).content()
        self.propose(ApplyWorkflow2(self.now, "w", 5, pack_definition(content)))
        self.propose(SubmitRun(self.now, "r", "w", 1, b'{"at": "03:00"}', "x", 0, self.now))
        self.turn()

    def lead(self) -> list[WaitDecision]:
        """Does what the leader does."""
        found = [look(wait, self.now) for wait in wait_times(self.queries(), self.now, 9).due]
        if found:
            self.propose(DecideWaits(self.now, self.scheduler.epoch, tuple(found)))
            self.turn()
        return found

    @property
    def states(self) -> list[str]:
        rows = self.ledger.database.query("SELECT state FROM task_run ORDER BY idx")
        return [state for (state,) in rows]


def test_a_task_waits_until_a_time_without_a_worker() -> None:
    world = Waiting()
    assert open_work(world.queries(), 9) == [], "no condition is asked"
    [decision] = world.lead()
    assert (decision.outcome, decision.due) == ("later", TICK + 4 * HOUR)
    assert world.lead() == []
    status = world.queries().run_status("r", "night")
    assert status is not None
    (reason,) = explain(world.scheduler, status, world.now).tasks[0].reasons
    assert (reason.code, reason.text) == ("looking", "night waits until 06:00: 4h left")
    assert wait_times(world.queries(), world.now, 9).next_due == TICK + 4 * HOUR
    world.now += 4 * HOUR
    assert [each.outcome for each in world.lead()] == ["done"]
    assert world.states == ["SUCCEEDED", "RUNNING"]


def test_a_wait_that_a_doubted_clock_holds_back_says_so() -> None:
    world, doubt = Waiting(), "the clock is suddenly 5h ahead; they wait for 9m more"
    new = world.queries().run_status("r", "night")
    assert new is not None
    assert doubt in explain(world.scheduler, new, world.now, doubt).tasks[0].reasons[-1].text
    world.lead()
    status = world.queries().run_status("r", "night")
    assert status is not None
    assert len(explain(world.scheduler, status, world.now, doubt).tasks[0].reasons) == 1
    _, held = explain(world.scheduler, status, world.now + 5 * HOUR, doubt).tasks[0].reasons
    assert doubt in held.text
    assert with_hint(held).endswith(". If the clock is right: grampus schedule trust-clock")


def test_a_condition_is_asked_before_the_wait() -> None:
    world = Waiting(when="{{ params.at == '03:00' }}")
    assert len(open_work(world.queries(), 9)) == 1
    assert world.lead() == []


@pytest.mark.parametrize("optional", [False, True])
def test_a_wait_gives_up_in_time(optional: bool) -> None:
    world = Waiting(timeout=HOUR, optional=optional)
    world.lead()
    world.now += HOUR
    [decision] = world.lead()
    assert decision.outcome == "expire"
    assert world.states == (["SKIPPED"] * 2 if optional else ["TIMED_OUT", "UPSTREAM_FAILED"])


def test_it_succeeds_and_times_out_in_one_entry_and_the_first_counts() -> None:
    """Interleaving 15."""
    for first, second, state in (("done", "expire", "SUCCEEDED"), ("expire", "done", "TIMED_OUT")):
        world = Waiting(timeout=HOUR)
        [wait] = wait_times(world.queries(), world.now, 9).due
        key = (wait.run, wait.index, wait.opened)
        decisions = WaitDecision(*key, first), WaitDecision(*key, second)  # type: ignore[arg-type]
        answer = world.propose(DecideWaits(world.now, world.scheduler.epoch, decisions))
        assert answer == [[True, False]]
        assert world.states[0] == state


def test_a_cancel_ends_the_wait() -> None:
    world = Waiting()
    world.lead()
    world.propose(CancelRun(world.now, "r", "ann"))
    assert world.states == ["CANCELLED", "CANCELLED"]
    world.now += 24 * HOUR
    assert world.lead() == []


def test_the_time_can_be_a_param() -> None:
    world = Waiting("{{ params.at }}")
    assert world.lead()[0].due == TICK + HOUR
    world = Waiting("{{ params.nothing }}")
    assert world.lead()[0].reason == "until: `params` has no `nothing`"
    assert world.states == ["FAILED", "UPSTREAM_FAILED"]


@pytest.mark.parametrize(
    ("text", "tz", "hours"),
    [
        ("02:00", "UTC", 0),
        ("01:59", "UTC", 24 - 1 / 60),
        ("06:00", "Europe/Paris", 2),
        ("2024-10-04T06:00", "UTC", 4),
        ("2024-10-04T06:00+02:00", "UTC", 2),
    ],
)
def test_a_time_of_day_is_the_first_one_from_the_tick_on(text: str, tz: str, hours: float) -> None:
    assert until_time(text, TICK, tz) == TICK + round(hours * HOUR)


@pytest.mark.parametrize("text", ["9999-12-31T23:59", "0001-01-01T00:00"])
def test_no_time_of_a_user_ends_the_leader(text: str) -> None:
    for tz in ("America/New_York", "Asia/Tokyo"):
        with suppress(TemplateError):
            assert isinstance(until_time(text, TICK, tz), int)


def test_says_how_to_write_a_time() -> None:
    with pytest.raises(TemplateError) as caught:
        until_time("tomorrow", 0, "UTC")
    assert "write a time of day such as 06:00" in str(caught.value)
