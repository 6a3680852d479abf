"""A workflow's pause holds the runs that haven't started a task, and its end releases only them."""

from grampus.domain.workflow import Shell, Task
from grampus.ledger.pauses.commands import EndPause, PauseUnstarted, PauseUntil
from grampus.ledger.pauses.unstarted_runs import has_unstarted
from grampus.ledger.runs.commands import (
    CancelRun,
    DeleteRun,
    PauseRun,
    PauseWorkflow,
    ResumeRun,
)
from tests.support.worlds.runs_book import Book

RUNS = ("r1", "r2", "r3", "r4")


def flooded(**options):
    book = Book(Task("a", Shell("x")), **options)
    for run in RUNS:
        book.submit(run)
    return book


def states(book):
    return " ".join(book.state(run) for run in RUNS)


def test_they_are_paused_in_steps_and_only_while_the_workflow_is():
    book = flooded()
    book.start("r2", 0)
    assert not has_unstarted(book.queries, "w")
    assert book.do(PauseUnstarted(10, "w", 2)) == 0
    book.do(PauseUntil(10, "workflow", "w", 5_000, "ann"))
    assert book.do(PauseUnstarted(11, "w", 2)) == 2
    assert states(book) == "PAUSED RUNNING PAUSED RUNNING"
    assert has_unstarted(book.queries, "w")
    assert book.do(PauseUnstarted(12, "w", 2)) == 1
    assert book.queries.run("r4").reason == "workflow w is paused"
    book.do(EndPause(5_000, "workflow", "w", 5_000))
    assert states(book) == "RUNNING RUNNING RUNNING RUNNING"


def test_a_decision_about_one_run_outlasts_the_pause():
    book = flooded()
    book.do(PauseRun(9, "r1", "ann"), PauseWorkflow(10, "w", True), PauseUnstarted(10, "w", 9))
    book.do(PauseRun(11, "r2", "ann"), CancelRun(11, "r3", "ann"))
    book.do(ResumeRun(12, "r4", "ann"), PauseRun(13, "r4", "ann"))
    book.do(PauseWorkflow(14, "w", False))
    assert states(book) == "PAUSED PAUSED CANCELLED PAUSED"
    book.do(DeleteRun(15, "r3"))
    assert book.queries.database.query("SELECT run FROM paused_with_workflow") == []


def test_their_timeout_begins_anew():
    book, expires = flooded(timeout=1_000), "SELECT DISTINCT expires FROM run"
    book.do(PauseWorkflow(10, "w", True), PauseUnstarted(10, "w", 9))
    assert book.queries.database.query(expires) == [(None,)]
    book.do(PauseWorkflow(7_000, "w", False))
    assert book.queries.database.query(expires) == [(8_000,)]
