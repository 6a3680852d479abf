"""When alerts are told, in virtual time. The ledger, its queries and the plan are real. A message
arrives immediately."""

from __future__ import annotations

import random
from collections.abc import Iterable
from typing import NamedTuple

import pytest

from grampus.domain.run import AttemptState
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger.alerts.commands import OpenNotification
from grampus.ledger.alerts.queries import list_waiting
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    BeginLeadership,
    StartAttempts,
    SubmitRun,
    pack_definition,
)
from grampus.scheduler.core.notifications import NotificationPlanner
from tests.support.worlds.alerts_book import Alerts

#: Wall time at the start, and time from an event until the planner sees it, in ms.
START, DELAY = 10**12, 200
MINUTE, HOUR = 60, 3_600


class End(NamedTuple):
    """The end of a run. `at` is in seconds."""

    at: float
    workflow: str
    has_failed: bool = True


class Told(NamedTuple):
    """A message: when it was sent, and the runs in it."""

    at: float
    runs: list[str]


def play(ends: Iterable[End], *, elections: Iterable[float] = ()) -> list[Told]:
    """Returns the messages about these runs. Run `rN` is the one with the index N."""
    book = Alerts()
    book.rule("failed", "succeeded")
    for name in sorted({end.workflow for end in ends}):
        definition = pack_definition(Workflow(name, (Task("a", Shell("true")),)).content())
        book.do(ApplyWorkflow(0, name, definition))
    steps = sorted(
        [(end.at, n, end) for n, end in enumerate(ends)] + [(at, -1, None) for at in elections]
    )  # type: ignore[list-item]
    told: list[Told] = []
    planner = NotificationPlanner(book.epoch, 0)
    ticks = 0
    while True:
        # What happened until now, then one step of the planner.
        while steps and steps[0][0] * 1000 <= ticks:
            _, number, end = steps.pop(0)
            if end is None:
                book.epoch = book.do(BeginLeadership(START + ticks, "n", 1))
                planner = NotificationPlanner(book.epoch, ticks)
            else:
                _end_run(book, f"r{number}", end)
        channels, open = list_waiting(book.queries)
        plan = planner.step(ticks, START + ticks, channels, open, ())
        for command in plan.commands:
            assert isinstance(command, OpenNotification)
            id = book.do(command)
            book.end_try(id, 1, "sent", at=command.at)
            runs = book.ledger.database.query("SELECT run FROM alert WHERE notification = ?", (id,))
            told.append(Told(ticks / 1000, [run for (run,) in runs]))
        due = [0] if plan.commands else [] if plan.wait is None else [ticks + plan.wait]
        if steps:
            due.append(int(steps[0][0] * 1000))
        if not due:
            return told
        ticks = max(ticks + DELAY, min(due))


def _end_run(book: Alerts, run: str, end: End) -> None:
    at = START + int(end.at * 1000)
    book.do(SubmitRun(at, run, end.workflow, 1, b"{}", run, 0, at))
    (n,) = book.do(StartAttempts(at, book.epoch, book.session, run, [(0, 1)]))
    book.end(n, AttemptState.FAILED if end.has_failed else AttemptState.SUCCEEDED, at=at, when=at)


def delays(ends: list[End], told: list[Told]) -> list[float]:
    """Returns how long after its end each failure was told, in seconds."""
    when = {run: message.at for message in told for run in message.runs}
    return [when[f"r{n}"] - end.at for n, end in enumerate(ends) if end.has_failed]


def test_failures_of_different_workflows_are_told_one_by_one() -> None:
    ends = [End(17 * n, f"w{n}") for n in range(8)]
    assert max(delays(ends, play(ends))) < 11


def test_failures_of_one_workflow_with_pauses_are_told_one_by_one() -> None:
    ends = [End(at, "w") for at in (0, 17, 60, 200, 280, 900, 1_700)]
    assert max(delays(ends, play(ends))) < 11


@pytest.mark.rotates("pause")
@pytest.mark.parametrize("pause", [3, 9, 25, 70])
def test_successes_delay_no_failure(pause: int) -> None:
    failures = [End(at, "bad") for at in (100, 250, 400)]
    ends = failures + [End(at, f"good{at % 3}", False) for at in range(0, 600, pause)]
    assert max(delays(ends, play(ends))) < 11


@pytest.mark.rotates("workflows", "length")
@pytest.mark.parametrize(("workflows", "length"), [(1, 2), (1, 55), (40, 75), (500, 75)])
def test_a_burst_is_one_message_and_one_at_its_end(workflows: int, length: int) -> None:
    ends = [End(5 + length * n / 500, f"w{n % workflows}") for n in range(500)]
    told = play(ends)
    assert len(told) <= 1 + (length > 50)
    assert max(delays(ends, told)) <= 2 * MINUTE


def test_a_burst_with_pauses_is_two_messages() -> None:
    ends = [End(wave + n / 50, f"w{n % 7}") for wave in (0, 18, 36, 54) for n in range(125)]
    assert len(play(ends)) == 2


def test_a_success_does_not_divide_a_burst() -> None:
    ends = [End(n / 10, f"w{n % 7}") for n in range(500)]
    assert len(play([*ends, End(5, "good", False)])) == 1


def test_a_burst_with_successes_is_two_messages() -> None:
    ends = [End(n / 7, f"w{n % 7}", n % 3 > 0) for n in range(500)]
    assert len(play(ends)) == 2


def test_a_flood_that_goes_on_is_a_message_each_few_minutes() -> None:
    """There is always an alert that waits, so no step finds the channel empty."""
    ends = [End(n / 6, "w") for n in range(6 * 3 * MINUTE)]
    assert len(play(ends)) == 3


def test_a_workflow_that_fails_each_minute_is_told_each_five_minutes() -> None:
    ends = [End(MINUTE * n, "w") for n in range(4 * 60)]
    told = play(ends)
    assert len(told) <= 4 * 12 + 5
    assert max(delays(ends, told)) <= 5 * MINUTE + 1


def test_a_workflow_that_fails_all_the_time_delays_no_other() -> None:
    ends = [End(8 * n, "always") for n in range(400)]
    others = [End(at, f"w{at % 2}") for at in (1_001, 1_477, 2_222, 3_003)]
    assert max(delays(others + ends, play(others + ends))[: len(others)]) < 11


def test_many_workflows_that_fail_one_by_one_are_a_message_each_minute() -> None:
    ends = [End(17 * n, f"w{n}") for n in range(200)]
    told = play(ends)
    assert len(told) <= 17 * 200 / MINUTE + 10
    assert max(delays(ends, told)) <= MINUTE + 11


@pytest.mark.rotates("seed", every=10)
@pytest.mark.parametrize("seed", range(20))
def test_each_failure_is_told_once_and_soon_after_a_pause(seed: int) -> None:
    """Runs end at random, and leaders change. A failure without others around it is told within
    11 s, if no failure was told in the minute before. A workflow that has failed five times within
    half an hour can wait for 5 minutes."""
    rng = random.Random(seed)
    at, ends = 0.0, list[End]()
    for _ in range(150):
        at += rng.choice((0, 0.1, 3, 12, 45, 80, 300)) * rng.uniform(0.8, 1.2)
        ends.append(End(at, f"w{rng.randrange(rng.choice((2, 30)))}", rng.random() < 0.5))
    elections = [rng.uniform(0, at) for _ in range(30)]
    told = play(ends, elections=elections)
    runs = [run for message in told for run in message.runs]
    assert sorted(runs) == sorted(f"r{n}" for n in range(len(ends)))
    failures = {f"r{n}": end for n, end in enumerate(ends) if end.has_failed}
    messages = [message.at for message in told if not failures.keys().isdisjoint(message.runs)]
    for end, delay in zip(failures.values(), delays(ends, told), strict=True):
        others = [each for each in failures.values() if each is not end]
        repeats = [
            each for each in others
            if each.workflow == end.workflow and 0 <= end.at - each.at < HOUR / 2
        ]  # fmt: skip
        is_single = all(abs(each.at - end.at) > 11 for each in others)
        is_calm = all(not 0 <= end.at - at < MINUTE for at in messages)
        if is_single and is_calm and len(repeats) < 5:
            assert delay < 11, (end, delay)
        assert delay <= 5 * MINUTE + 11, (end, delay)
