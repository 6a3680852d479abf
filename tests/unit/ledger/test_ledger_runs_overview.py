"""Tests which workflows and runs the overview shows, on a ledger in memory."""

from __future__ import annotations

from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Retry, Schedule, Shell, Task, Workflow
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    CancelRun,
    DeleteWorkflow,
    PauseRun,
    PauseSchedule,
    PauseWorkflow,
    PlanSchedule,
    SubmitRun,
    pack_definition,
)
from grampus.ledger.runs.queries.failed_runs import LISTED_MS, list_failed_runs
from grampus.ledger.runs.queries.overview import overview
from grampus.ledger.runs.views import FailingView, OverviewView, RunSelection
from tests.support.worlds.runs_book import Book

FAILED, SUCCEEDED = AttemptState.FAILED, AttemptState.SUCCEEDED


def apply(book: Book, name: str, schedule: Schedule | None = None) -> None:
    flow = Workflow(name, (Task("a", Shell("true")),), schedule=schedule)
    book.do(ApplyWorkflow(0, name, pack_definition(flow.content())))


def finish(book: Book, run: str, state: AttemptState, workflow: str = "w", at: int = 20) -> None:
    book.do(SubmitRun(1, run, workflow, 1, b"{}", "x", 0, 1))
    book.end(book.start(run)[0], state, at=at, when=at)


def failing(view: OverviewView, name: str = "w") -> FailingView | None:
    return next(each for each in view.workflows if each.name == name).failing


def ids(selection: RunSelection) -> list[str]:
    return [run.id for run in selection.runs]


def test_a_workflow_fails_from_the_first_failure_after_a_success_until_the_next_one() -> None:
    book = Book()
    assert failing(book.queries.overview()) is None
    finish(book, "r1", FAILED, at=100)
    finish(book, "r2", SUCCEEDED, at=200)
    assert failing(book.queries.overview()) is None
    finish(book, "r3", FAILED, at=300)
    finish(book, "r4", FAILED, at=400)
    book.submit("r5")
    book.do(CancelRun(500, "r5", "ann"))
    found = failing(book.queries.overview())
    assert found is not None
    assert (found.run.id, found.since, found.in_a_row) == ("r4", 300, 2)
    finish(book, "r6", SUCCEEDED)
    assert failing(book.queries.overview()) is None


def test_a_failure_is_listed_until_a_run_with_the_same_params_follows() -> None:
    book = Book()

    def start(run: str, region: str) -> None:
        book.do(SubmitRun(1, run, "w", 1, f'{{"region":"{region}"}}'.encode(), "x", 0, 1))

    def listed(now: int = 100) -> list[str]:
        return [run.id for run in list_failed_runs(book.queries, ALL_NAMES, now)]

    for run, region in ("r1", "south"), ("r2", "south"), ("r3", "east"):
        start(run, region)
        book.end(book.start(run)[0], FAILED, at=50, when=50)
    assert listed() == ["r3", "r2"]
    start("r4", "east")
    book.end(book.start("r4")[0], SUCCEEDED, at=60, when=60)
    assert (failing(book.queries.overview()), listed()) == (None, ["r2"])
    start("r5", "south")
    assert listed() == []
    book.do(CancelRun(70, "r5", "ann"))
    assert (listed(49 + LISTED_MS), listed(50 + LISTED_MS)) == (["r2"], [])


def test_failing_workflows_are_first_and_the_rest_is_counted(monkeypatch) -> None:  # type: ignore[no-untyped-def]
    monkeypatch.setattr(overview, "MAX_WORKFLOWS", 4)
    monkeypatch.setattr(overview, "MAX_HISTORY", 2)
    monkeypatch.setattr(overview, "MAX_IN_A_ROW", 2)
    book = Book()
    for name in ("z", "b", "a", "gone", "f"):
        apply(book, name)
    book.do(DeleteWorkflow(0, "gone"))
    for number in range(3):
        finish(book, f"f{number}", FAILED, "f")
    finish(book, "z0", FAILED, "z")
    view = book.queries.overview()
    assert [each.name for each in view.workflows] == ["z", "f", "a", "b"]
    assert view.more == 1
    assert [run.id for run in view.workflows[1].history] == ["f2", "f1"]
    assert [run.id for run in view.runs] == ["z0", "f2", "f1", "f0"]
    found = failing(view, "f")
    assert found is not None
    assert found.in_a_row == 2


def test_a_run_waits_if_it_is_queued_or_has_no_live_attempt() -> None:
    retried = Task("a", Shell("x"), retry=Retry(1, delay=1_000))
    book = Book(retried, Task("b", Shell("x"), after=("a",)), max_active_runs=5)
    for number in range(1, 7):
        book.submit(f"r{number}")
    book.end(book.start("r2")[0], FAILED)  # It is RETRYING.
    book.start("r3")
    book.start("r4")
    book.do(PauseRun(30, "r4", "ann"), PauseRun(30, "r5", "ann"))
    view = book.queries.overview()
    assert (view.running.count, ids(view.running)) == (2, ["r3", "r4"])
    assert (view.waiting.count, ids(view.waiting)) == (4, ["r1", "r2", "r5", "r6"])
    assert view.waiting.runs[3].reason == "max_active_runs: 5 of 5 active"


def test_only_the_oldest_active_runs_are_listed(monkeypatch) -> None:  # type: ignore[no-untyped-def]
    monkeypatch.setattr(overview, "MAX_LISTED", 1)
    book = Book()
    for number in range(1, 7):
        book.submit(f"r{number}")
    for run in ("r1", "r2", "r3"):
        book.start(run)
    view = book.queries.overview()
    assert (view.running.count, ids(view.running)) == (3, ["r1"])
    assert (view.waiting.count, ids(view.waiting)) == (3, ["r4"])


def test_the_next_ticks_are_in_order_and_paused_ones_are_left_out() -> None:
    book = Book()
    for name, tick in (("late", 3), ("soon", 1), ("stopped", 2), ("still", 2)):
        apply(book, name, Schedule(cron="0 6 * * *", tz="Europe/Paris"))
        assert book.do(PlanSchedule(0, book.epoch, name, 1, tick)) == "planned"
    book.do(PauseSchedule(0, "stopped", paused=True, by="ann"))
    book.do(PauseWorkflow(0, "still", paused=True))
    view = book.queries.overview()
    assert [(each.workflow, each.tick, each.tz) for each in view.next] == [
        ("soon", 1, "Europe/Paris"),
        ("late", 3, "Europe/Paris"),
    ]
