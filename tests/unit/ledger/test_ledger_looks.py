"""Tasks that look for something until it is there: `poll`."""

from __future__ import annotations

from typing import Any

import pytest

from grampus.domain.definition.polling import NOT_YET_EXIT
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Retry, Shell, Task, Wait, Workflow
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    CancelRun,
    PauseRun,
    ReportAttempt,
    ResumeRun,
    RetryRun,
    SubmitRun,
    pack_definition,
)
from grampus.ledger.runs.flow_commands import CancelTask, ExpireLooks
from grampus.ledger.runs.queries.work.looks import look_times
from grampus.ledger.versions import newest
from grampus.scheduler.core.waiting_reasons.explain import explain
from tests.support.worlds.world import World

SECOND, MINUTE, HOUR = 1_000, 60_000, 3_600_000


class Looking(World):
    """The run `r` of a workflow whose task `file` looks every 30 s, for an hour."""

    def __init__(self, *others: Task, on_failure: Any = "stop", **options: Any) -> None:
        super().__init__()
        options = {"timeout": HOUR} | options
        look = Task("file", Shell("look"), poll=30 * SECOND, **options)
        load = Task("load", Shell("load"), after=("file",))
        content = Workflow("w", (look, load, *others), on_failure=on_failure).content()
        self.propose(ApplyWorkflow2(self.now, "w", 5, pack_definition(content)))
        self.propose(SubmitRun(self.now, "r", "w", 1, b"{}", "x", 0, self.now))
        self.turn()

    def look(self, state: AttemptState = AttemptState.FAILED, exit: int | None = None) -> Any:
        """The attempt of `file` ends; by default it says "not yet"."""
        ((session, n),) = [key for key, each in self.attempts.items() if each.index == 0]
        del self.attempts[session, n]
        code = NOT_YET_EXIT if exit is None else exit
        if state == AttemptState.SUCCEEDED:
            code = 0
        report = ReportAttempt(
            self.now, session, n, state, self.now, code, f"exit code {code}: 3 of 4", (), None, 0, 0
        )
        (answer,) = self.propose(report)
        self.turn()
        return answer

    def wait(self, ms: int) -> None:
        self.now += ms
        self.turn()

    @property
    def states(self) -> list[tuple[str, str]]:
        rows = self.ledger.database.query(
            "SELECT state, reason FROM task_run WHERE run = 'r' ORDER BY idx"
        )
        return [(state, reason) for state, reason in rows]

    @property
    def looks(self) -> int:
        return len([each for each in self.started if each[1] == 0])

    def count(self, table: str) -> int:
        found: int = self.ledger.database.value(f"SELECT count(*) FROM {table} WHERE run = 'r'")
        return found


def test_a_task_looks_until_it_is_there_and_leaves_no_rows() -> None:
    world = Looking()
    before = world.count("event")
    for number in range(2, 50):
        world.look()
        assert world.states[0] == ("RETRYING", "not yet: 3 of 4")
        assert not world.attempts, "it holds no slot"
        world.wait(29 * SECOND)
        assert world.looks == number - 1
        world.wait(SECOND)
        assert world.looks == number
    # The story has the first time that it was not there.
    assert (world.count("attempt"), world.count("event")) == (1, before + 1)
    world.look(AttemptState.SUCCEEDED)
    assert [state for state, _ in world.states] == ["SUCCEEDED", "RUNNING"]
    assert world.count("look") == 0


def test_a_failure_uses_up_a_retry_and_not_yet_does_not() -> None:
    world = Looking(retry=Retry(max=1, delay=SECOND))
    for _ in range(3):
        world.look()
        world.wait(30 * SECOND)
    world.look(exit=1)
    assert world.states[0] == ("RETRYING", "try 1 of 2 failed: exit code 1: 3 of 4")
    world.wait(SECOND)
    world.look()
    world.wait(30 * SECOND)
    assert world.count("attempt") == 2, "an attempt that failed stays"
    world.look(exit=1)
    assert [state for state, _ in world.states] == ["FAILED", "UPSTREAM_FAILED"]


def test_the_last_look_is_when_its_time_is_over() -> None:
    world = Looking(timeout=45 * SECOND, retry=Retry(max=5))
    world.look()
    world.wait(30 * SECOND)
    world.look()
    world.wait(15 * SECOND)
    assert world.looks == 3
    world.look()
    assert world.states == [
        ("TIMED_OUT", "gave up after 45s: 3 of 4"),
        ("UPSTREAM_FAILED", "file did not succeed"),
    ]


def test_a_look_that_hangs_is_not_tried_again() -> None:
    world = Looking(retry=Retry(max=5))
    world.look(AttemptState.TIMED_OUT)
    assert world.states[0] == ("TIMED_OUT", "gave up after 1h")


def expire(world: World) -> object:
    over = look_times(world.queries(), world.now, 10).over
    (answer,) = world.propose(ExpireLooks(world.now, world.scheduler.epoch, over))
    world.turn()
    return answer


def test_a_task_without_a_worker_gives_up_in_time() -> None:
    world = Looking()
    world.look()
    world.fall_silent_now()
    world.wait(HOUR - 1)
    assert expire(world) == []
    world.wait(1)
    assert expire(world) == [True]
    assert world.states[0] == ("TIMED_OUT", "gave up after 1h: 3 of 4")


def test_it_succeeds_and_times_out_in_one_entry_and_the_first_counts() -> None:
    """Interleaving 15."""
    for first_is_report in (True, False):
        world = Looking()
        world.wait(HOUR)
        ((session, n),) = world.attempts
        report = ReportAttempt(
            world.now, session, n, AttemptState.SUCCEEDED, world.now, 0, "", (), None, 0, 0
        )
        over = ExpireLooks(world.now, world.scheduler.epoch, (("r", 0),))
        world.propose(*((report, over) if first_is_report else (over, report)))
        # While it has an attempt, its worker decides.
        assert world.states[0] == ("SUCCEEDED", "")


@pytest.mark.parametrize("live", [True, False])
def test_a_cancel_ends_it_and_a_later_report_changes_nothing(live: bool) -> None:
    """Interleaving 15."""
    world = Looking()
    if not live:
        world.look()
    world.propose(CancelRun(world.now, "r", "ann"))
    if live:
        world.look()
    world.wait(MINUTE)
    assert world.states[0][0] == "CANCELLED"
    assert world.looks == 1
    assert world.ledger.database.value("SELECT state FROM run") == "CANCELLED"
    assert world.count("look") == 0


def test_a_cancelled_task_does_not_look_again() -> None:
    world = Looking()
    world.propose(CancelTask(world.now, "r", "file", "ann"))
    world.look()
    assert world.states == [
        ("CANCELLED", "cancelled by ann"),
        ("UPSTREAM_FAILED", "file did not succeed"),
    ]


def test_it_stops_when_another_task_fails() -> None:
    for is_idle in (True, False):
        world = Looking(Task("other", Shell("x")))
        if is_idle:
            world.look()
        ((session, n),) = [key for key, each in world.attempts.items() if each.index == 2]
        world.report(session, n, AttemptState.FAILED, 1)
        world.turn()
        if not is_idle:
            world.look()
        assert [state for state, _ in world.states] == ["SKIPPED", "SKIPPED", "FAILED"]


def test_it_goes_on_looking_while_the_run_is_paused() -> None:
    world = Looking()
    world.look()
    world.propose(PauseRun(world.now, "r", "ann"))
    world.wait(30 * SECOND)
    assert world.looks == 2
    world.look(AttemptState.SUCCEEDED)
    assert world.states[1][0] == "READY"
    assert not world.attempts, "nothing else starts"
    world.propose(ResumeRun(world.now, "r", "ann"))
    world.turn()
    assert world.states[1][0] == "RUNNING"


def test_a_new_round_has_its_whole_time_again() -> None:
    world = Looking()
    world.wait(HOUR)
    world.look()
    assert world.states[0][0] == "TIMED_OUT"
    world.propose(RetryRun(world.now, "r", "", "ann"))
    world.turn()
    world.look()
    assert world.states[0][0] == "RETRYING"


def test_it_says_what_it_waits_for_and_how_long() -> None:
    world = Looking()
    world.look()
    world.now += 12 * SECOND
    status = world.queries().run_status("r", "file")
    assert status is not None
    (reason,) = explain(world.scheduler, status, world.now).tasks[0].reasons
    assert reason.code == "looking"
    assert reason.text == (
        "file: not yet: 3 of 4; checked 12s ago on w1, again in 18s, gives up in 59m48s"
    )


def test_a_file_that_is_still_for_ten_seconds_before_the_limit_counts() -> None:
    world = World()
    world.propose(RaiseVersion(world.now, newest()))
    content = Workflow("w", (Task("a", Wait(file="/in/a"), timeout=25 * SECOND),)).content()
    world.propose(ApplyWorkflow2(world.now, "w", 5, pack_definition(content)))
    world.propose(SubmitRun(world.now, "r", "w", 1, b"{}", "x", 0, began := world.now))
    for exception in ("NotYet", "StillGrows"):
        world.turn()
        key, _ = world.attempts.popitem()
        fields = AttemptState.FAILED, world.now, NOT_YET_EXIT, "", (exception,), None, 0, 0
        world.propose(ReportAttempt(world.now, *key, *fields))
        state, world.now = world.ledger.database.one("SELECT state, due FROM task_run")
        assert state == "RETRYING"
    assert world.now == began + 25 * SECOND


def test_a_wait_looks_again_soon_while_its_file_grows() -> None:
    world = World()
    tasks = (Task("a", Wait(file="/in/a"), optional=True), Task("b", Shell("x"), after=("a",)))
    content = Workflow("w", tasks).content()
    world.propose(ApplyWorkflow2(world.now, "w", 5, pack_definition(content)))
    world.propose(SubmitRun(world.now, "r", "w", 1, b"{}", "x", 0, world.now))
    for exception, interval in (("NotYet", 30), ("StillGrows", 10), ("NotYet", 30)):
        world.turn()
        ((session, n),) = world.attempts
        del world.attempts[session, n]
        report = ReportAttempt(
            world.now, session, n, AttemptState.FAILED, world.now, NOT_YET_EXIT, "no /in/a",
            (exception,), None, 0, 0,
        )  # fmt: skip
        world.propose(report)
        due = world.ledger.database.value("SELECT due FROM task_run WHERE idx = 0")
        assert due - world.now == interval * SECOND
        world.now = due
    world.now += 24 * HOUR
    assert expire(world) == [True]
    states = world.ledger.database.query("SELECT state, reason FROM task_run ORDER BY idx")
    assert list(states) == [
        ("SKIPPED", "gave up after 1d: no /in/a"),
        ("SKIPPED", "a was skipped"),
    ], "what comes after it needs the file"
