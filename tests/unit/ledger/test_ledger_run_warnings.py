"""The ledger keeps the warnings and the image of an attempt."""

from grampus.api.schemas.runs.outcomes import outcome_fields
from grampus.domain.process_use import process_use
from grampus.domain.run_warnings import (
    MAX_RUN_WARNINGS,
    MAX_TASK_WARNINGS,
    MAX_WARNING_LENGTH,
    TOO_MANY_WARNINGS,
    within_limits,
)
from grampus.domain.training.outcome import Transfers
from grampus.domain.workflow import Shell, Task
from grampus.ledger.run_warnings.commands import (
    AnnotateAttempt,
    RecordProcess,
    RecordTransfers,
    WarnRun,
)
from grampus.ledger.runs.commands import DeleteRun
from grampus.ledger.runs.queries.attempt_outcomes import read_outcomes
from tests.support.worlds.runs_book import Book


def test_a_repeated_report_counts_once_and_warnings_end_with_their_run():
    book = Book()
    book.submit("r1")
    book.start("r1")
    db = book.queries.database
    session, n = db.one("SELECT session, n FROM attempt")
    annotation = AnnotateAttempt(11, session, n, ("second", "first"), "app@sha256:1")
    book.do(annotation)
    book.end(n)
    book.do(annotation)
    warnings = book.queries.run("r1").warnings
    assert [(each.text, each.count) for each in warnings] == [("second", 1), ("first", 1)]
    assert db.value("SELECT image FROM attempt") == "app@sha256:1"
    book.do(DeleteRun(99, "r1"))
    assert db.value("SELECT count(*) FROM run_warning") == 0


TEXTS = tuple(f"warning {n}" for n in range(MAX_TASK_WARNINGS))


def warn(book, n, *texts):
    return book.do(AnnotateAttempt(11, book.session, n, texts, ""))


def listed(book, run):
    sql = "SELECT task, text, count FROM run_warning WHERE run = ? ORDER BY number"
    return book.ledger.database.query(sql, (run,))


def test_the_leader_can_repeat_its_warnings():
    book = Book()
    book.submit("r1")
    for run, index in ("r1", None), ("r1", 0), ("r1", 0), ("gone", 0):
        book.do(WarnRun(2, run, index, ("zero",)))
    assert listed(book, "r1") == [(-1, "zero", 1), (0, "zero", 1)]


def test_a_report_has_each_warning_once_and_within_the_limits():
    assert within_limits(TEXTS * 2) == TEXTS
    assert within_limits([*TEXTS, "a", "b"]) == (*TEXTS, TOO_MANY_WARNINGS)
    longest = "x" * MAX_WARNING_LENGTH
    assert within_limits([longest, longest + "a", longest + "b"]) == (longest, longest[1:] + "…")


def test_each_task_of_each_run_has_its_own_warnings_and_limit():
    book = Book(Task("a", Shell("x")), Task("b", Shell("x")))
    for run in ("r1", "r2"):
        book.submit(run, request=run)
        book.start(run, 0)
        book.start(run, 1)
    warn(book, 3, TEXTS[0])
    warn(book, 1, *TEXTS)
    warn(book, 1, "more", "still more", TEXTS[0])
    warn(book, 2, TEXTS[0])
    assert listed(book, "r1") == [
        (0, TEXTS[0], 2),
        *((0, text, 1) for text in TEXTS[1:]),
        (0, TOO_MANY_WARNINGS, 2),
        (1, TEXTS[0], 1),
    ]
    assert listed(book, "r2") == [(0, TEXTS[0], 1)]
    assert warn(book, 99, "of no attempt") is False


def test_a_run_has_a_limit_too():
    full = MAX_RUN_WARNINGS // MAX_TASK_WARNINGS
    book = Book(*(Task(f"t{n}", Shell("x")) for n in range(full + 1)))
    book.submit("r1")
    for index in range(full + 1):
        book.start("r1", index)
        warn(book, index + 1, *TEXTS)
        book.end(index + 1)
    assert listed(book, "r1")[MAX_RUN_WARNINGS - 1 :] == [
        (full - 1, TEXTS[-1], 1),
        (-1, TOO_MANY_WARNINGS, MAX_TASK_WARNINGS),
    ]


def test_an_annotation_changes_only_what_it_names_of_its_own_attempt():
    book = Book(Task("a", Shell("x")), Task("b", Shell("x")))
    book.submit("r1")
    book.start("r1", 0)
    book.start("r1", 1)
    book.do(AnnotateAttempt(11, book.session, 1, (), "app", startup=900, cold_reason="new"))
    warn(book, 1, "late")
    sql = "SELECT image, startup, cold_reason FROM attempt ORDER BY n"
    first, second = book.ledger.database.query(sql)
    assert (first, any(second)) == (("app", 900, "new"), False)


def test_an_attempt_keeps_the_record_of_its_process():
    book = Book(Task("a", Shell("x")), Task("b", Shell("x")))
    book.submit("r1")
    book.start("r1", 0)
    book.start("r1", 1)
    book.do(RecordProcess(11, book.session, 2, process_use(["a"], why_ended="a thread")))
    ((key, outcome),) = read_outcomes(book.ledger.database, "r1", 0, 2).items()
    shown = {"earlier": ["a"], "count": 1, "why_new": "", "why_ended": "a thread"}
    assert (key, dict(outcome_fields(outcome)["process"])) == ((1, 1), shown)


def test_an_attempt_keeps_its_transfers():
    book = Book(Task("a", Shell("x")), Task("b", Shell("x")))
    book.submit("r1")
    book.start("r1", 0)
    book.start("r1", 1)
    book.do(RecordTransfers(11, book.session, 2, Transfers(fetched=7, uploaded=3)))
    ((key, outcome),) = read_outcomes(book.ledger.database, "r1", 0, 2).items()
    shown = outcome_fields(outcome)["transfers"]
    assert (key, shown.fetched, shown.uploaded) == ((1, 1), 7, 3)
