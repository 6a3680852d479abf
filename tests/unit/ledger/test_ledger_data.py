"""Which planned ticks have succeeded, as the ledger records it when a run or task ends."""

from __future__ import annotations

import pytest

from grampus.domain.run import AttemptState
from grampus.ledger.batch import Batch
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import (
    DeleteRun,
    DeleteWorkflow,
    ReportAttempt,
    RetryRun,
    StartAttempts,
    SubmitRun,
)
from grampus.ledger.runs.events import RunSubmitted
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.succeeded_ticks import apply
from grampus.ledger.succeeded_ticks.events import DataWritten
from tests.unit.ledger.test_ledger_runs_schedules import Book, run_of


class Ticks(Book):
    """The scheduled workflow `w` in a ledger of apply version 5."""

    def __init__(self, version: int | None = None) -> None:
        super().__init__("allow", version=version)

    def fail(self, run: str) -> None:
        (n,) = self.do(StartAttempts(900, self.epoch, self.session, run, [(0, 1)]))
        failed = AttemptState.FAILED
        self.do(ReportAttempt(900, self.session, n, failed, 900, 1, "", (), None, 0, 0))

    def retry(self, run: str) -> None:
        self.do(RetryRun(950, run, "", "ann"))
        (n,) = self.do(StartAttempts(960, self.epoch, self.session, run, [(0, 2)]))
        done = AttemptState.SUCCEEDED
        self.do(ReportAttempt(960, self.session, n, done, 960, 0, "", (), None, 0, 0))

    def data(self) -> list[tuple[str, int, str]]:
        return [
            (name, tick, run)
            for name, tick, run in self.ledger.database.query(
                "SELECT name, tick, run FROM data ORDER BY name, tick"
            )
        ]


def test_a_tick_that_succeeded_is_recorded_when_its_run_ends() -> None:
    book = Ticks()
    for tick in (100, 200):
        assert book.fire(tick) == "run"
    book.end(run_of(200))
    (written,) = [event for event in book.events if isinstance(event, DataWritten)]
    assert (written.name, written.tick, written.follows) == ("w", 200, True)
    assert book.data() == [("w", 200, run_of(200))]
    book.fail(run_of(100))
    assert len(book.data()) == 1, "a run that failed is not a success"
    book.retry(run_of(100))
    assert len(book.data()) == 2, "its next round is one"


def test_a_run_for_which_a_user_gives_a_tick_counts_as_one_of_it() -> None:
    book = Ticks()
    book.do(SubmitRun(900, "r1", "w", 1, b"{}", "x", 0, 300))
    (submitted,) = [event for event in book.events if isinstance(event, RunSubmitted)]
    assert submitted.tick == 300
    assert submitted.by_user is True
    book.end("r1")
    assert book.data() == [("w", 300, "r1")]


def test_a_run_without_a_planned_tick_is_not_recorded() -> None:
    book = Ticks()
    book.submit("r1")
    book.end("r1")
    assert book.data() == []
    assert book.ledger.database.query("SELECT * FROM run_tick") == []


def test_a_task_is_recorded_once_somebody_waits_for_it() -> None:
    book = Ticks()
    book.fire(100)
    book.end(run_of(100))
    assert book.data() == [("w", 100, run_of(100))]
    ask(book, "a")
    assert ("w/a", 100, run_of(100)) in book.data(), "what was there counts, too"
    book.fire(200)
    book.end(run_of(200))
    assert ("w/a", 200, run_of(200)) in book.data()


def ask(book: Ticks, task: str) -> None:
    """Does what the ledger does when a workflow that waits for the task is applied."""
    db = book.ledger.database
    batch = Batch(db, book.index, 1, book.ledger.revision)
    with db.transaction():
        tx = RunTransaction(batch, GraphCache(), Keyspace(batch), book.ledger.apply_version, None)
        apply.ask_for_task(tx, 500, "w", task)


def test_only_the_newest_ticks_stay(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(apply, "MAX_TICKS", 2)
    book = Ticks()
    for tick in (100, 200, 300):
        book.fire(tick)
        book.end(run_of(tick))
    assert [tick for _, tick, _ in book.data()] == [200, 300]


def test_a_deleted_run_leaves_its_success_and_a_deleted_workflow_nothing() -> None:
    book = Ticks()
    book.fire(100)
    book.end(run_of(100))
    assert book.do(DeleteRun(990, run_of(100))) == "deleted"
    assert len(book.data()) == 1
    assert book.ledger.database.query("SELECT * FROM run_tick") == []
    book.do(DeleteWorkflow(999, "w"))
    assert book.data() == []
