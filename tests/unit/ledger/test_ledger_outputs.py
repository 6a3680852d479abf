"""Lists keep the results that they refer to, and `keep` releases outputs early."""

import pickle
from unittest.mock import Mock

import pytest

from grampus.domain.cache.entries import CachedResult
from grampus.domain.run import EXPIRED_FILES, AttemptState, Value
from grampus.domain.training.outcome import KeptFiles
from grampus.domain.workflow import Shell, Task
from grampus.ledger.alerts.commands import AddAlertRule
from grampus.ledger.alerts.events import AlertRaised
from grampus.ledger.cache.queries import read_columns
from grampus.ledger.outputs.commands import (
    KeepListed,
    ReleaseListed,
    ReleaseOutputs,
    ReportFullDisk,
)
from grampus.ledger.outputs.queries import next_release
from grampus.ledger.runs.commands import CancelRun, DeleteRun, RetryRun
from grampus.ledger.runs.events import TaskReady
from grampus.ledger.runs.flow_commands import SubmitPart
from grampus.ledger.runs.queries.work.tracking import file_archives, files_of_attempt
from grampus.protocol import Report
from grampus.scheduler.workers.reports import ReportWriter
from grampus.tasks.failure import TaskFailure
from grampus.tasks.values.encoding import readable_part
from grampus.tasks.values.reading import ResultReader
from tests.support.worlds.runs_book import Book, refused, released_blobs

LIST, ELEMENT, FILES = "a" * 64, "b" * 64, "c" * 64
LARGE = Value("pickle", None, LIST, 20_000)


def needed_at(book, now):
    for _ in range(10):
        if (command := next_release(book.queries, now)) is None:
            return book.queries.named_blobs("", 10)
        book.do(command)
    raise AssertionError("releasing never ends")


def finish(book, run, n, output=LARGE):
    book.submit(run, request=run)
    book.start(run)
    book.end(n, output=output)


def test_a_list_keeps_its_elements_as_long_as_any_run_has_it():
    book = Book(Task("a", Shell("x")))
    book.do(KeepListed(1, "r1", 0, LIST, (ELEMENT,)))
    finish(book, "r1", 1)
    finish(book, "copy", 2)
    book.do(DeleteRun(99, "r1"))
    book.do(ReleaseListed(99, LIST))
    assert needed_at(book, 100) == [LIST, ELEMENT]
    book.do(DeleteRun(101, "copy"))
    assert needed_at(book, 102) == []


def report_split_archive(book, state=AttemptState.SUCCEEDED, **more):
    files = KeptFiles(FILES, 2_000_000, 1)
    report = Report(1, 1, state, 5, 0, files=files, parts=bytes.fromhex(ELEMENT), **more)
    writer = ReportWriter(Mock(), Mock(now=lambda: 5))
    book.do(*writer._keep_parts(report), writer._command(report, 5))


def test_a_split_archive_keeps_its_parts_as_long_as_any_attempt_has_it():
    reader = Task("b", Shell("ls {{ tasks.a.files }}"), after=("a",))
    book = Book(Task("a", Shell("x"), mlflow=True), reader, Task("c", Shell("x"), after=("a",)))
    book.submit("r1")
    book.start("r1")
    report_split_archive(book)
    assert needed_at(book, 100) == [ELEMENT, FILES]
    book.do(CancelRun(101, "r1", "ada"))
    book.do(DeleteRun(102, "r1"))
    assert needed_at(book, 103) == []


def test_a_column_lasts_as_long_as_any_result_has_it():
    book = Book(Task("a", Shell("x")), Task("b", Shell("echo {{ tasks.a.output }}"), after=("a",)))
    writer = ReportWriter(Mock(), Mock(now=lambda: 5))
    column = bytes.fromhex(ELEMENT)
    for n, index in enumerate((LIST, FILES), 1):
        book.submit(f"r{n}", request=f"r{n}")
        book.start(f"r{n}")
        output = Value("pickle", None, index, 9_000_000)
        report = Report(1, n, AttemptState.SUCCEEDED, 5, 0, output=output, columns=column)
        book.do(*writer._keep_parts(report), writer._command(report, 5))
        assert read_columns(book.queries.database, CachedResult(output)) == column
    for run, needed in (("r1", [ELEMENT, FILES]), ("r2", [])):
        book.do(CancelRun(99, run, "ada"))
        book.do(DeleteRun(99, run))
        assert needed_at(book, 100) == needed


def test_a_list_that_is_being_collected_keeps_its_elements():
    book = Book(Task("a", Shell("x"), map="{{ [1] }}"))
    book.submit("r1")
    book.do(KeepListed(1, "r1", 0, LIST, (ELEMENT,)))
    assert needed_at(book, 100) == [ELEMENT]


def test_keep_releases_large_outputs_and_every_reader_learns_why():
    book, small = Book(Task("a", Shell("x"), keep=60_000)), Value("json", b"1", None, 1)
    finish(book, "r1", 1)
    finish(book, "small", 2, small)
    book.do(KeepListed(1, "r1", 0, LIST, (ELEMENT,)))
    queries = book.queries
    sql = "INSERT INTO outcome (run, task, attempt, hash) VALUES ('r1', 0, 1, ?)"
    queries.database.execute(sql, (FILES,))
    assert needed_at(book, 60_000) == [LIST, ELEMENT, FILES]
    assert needed_at(book, 70_000) == []
    assert released_blobs(queries, 70_000) == [LIST, ELEMENT, FILES]
    assert queries.value("small", 0) == small
    data, why = queries.value("r1", 0).data, "expired 1m after its run succeeded.*r1 --from a"
    with pytest.raises(TaskFailure, match=why):
        ResultReader().read_input(data, None)
    with pytest.raises(TaskFailure, match=why):
        readable_part("a", "pickle", data)
    with pytest.raises(SystemExit, match=why):  # As on a worker of an earlier release.
        pickle.loads(data)
    assert "expired" in files_of_attempt(queries, "r1", "a", None)[1].left_out
    graph = queries.graph(*queries.run_inputs("r1")[:2])
    assert file_archives(queries, graph, "r1", "a", 10) == {"a": EXPIRED_FILES}


def test_a_failed_run_keeps_its_outputs():
    book = Book(Task("a", Shell("x"), keep=1), Task("b", Shell("x"), after=("a",)))
    finish(book, "r1", 1)
    book.start("r1", 1)
    book.end(2, AttemptState.FAILED)
    assert book.state("r1") == "FAILED"
    assert needed_at(book, 70_000) == [LIST]


def reader(name, *inputs, part="output"):
    command = "echo " + " ".join(f"{{{{ tasks.{each}.{part} }}}}" for each in inputs)
    return Task(name, Shell(command), after=inputs, keep=1)


def expired(*tasks, output=LARGE):
    book = Book(*tasks)
    book.submit("r1")
    for index in range(len(tasks)):
        book.start("r1", index)
        book.end(index + 1, output=output)
    sql = "INSERT INTO outcome (run, task, attempt, hash) VALUES ('r1', 0, 1, ?)"
    book.queries.database.execute(sql, (FILES,))
    needed_at(book, 100)
    return book


@pytest.mark.parametrize(
    "rerun",
    [
        lambda task: RetryRun(200, "r1", task, "ann"),
        lambda task: SubmitPart(200, "r2", "w", 1, b"{}", "y", 0, 1, "r1", task),
    ],
    ids=["retry", "like"],
)
def test_a_rerun_without_its_inputs_is_refused_with_a_fix_that_works(rerun):
    def starts(book, task):
        book.do(rerun(task))
        return TaskReady in map(type, book.events)

    chain = expired(reader("a"), reader("b", "a"), reader("c", "b"))
    assert "--from a" in refused(chain.do(rerun("c")), "conflict")
    assert starts(chain, "a")
    join = expired(reader("a"), reader("b"), reader("c", "a", "b"))
    assert "add --from a,b" in refused(join.do(rerun("c")), "conflict")
    assert starts(join, "c,a,b")
    tasks = reader("a"), reader("b", "a", part="files"), reader("c", "a")
    files = expired(*tasks, output=Value("json", b"1", None, 1))
    assert "--from a" in refused(files.do(rerun("b")), "conflict")
    assert starts(files, "c")
    assert starts(expired(reader("a"), Task("b", Shell("x"), after=("a",))), "b")


def test_a_full_disk_raises_an_alert():
    book = Book()
    book.do(AddAlertRule(1, ("worker",), "*", "run:w", "ann"), ReportFullDisk(2, "a"))
    assert AlertRaised in map(type, book.events)


@pytest.mark.parametrize("state", ["RUNNING", "FAILED", "CANCELLED"])
def test_keep_releases_nothing_from_a_retry_until_it_has_succeeded(state):
    book = Book(reader("a"), reader("b", "a"))
    finish(book, "r1", 1)
    book.start("r1", 1)
    book.end(2)
    book.do(RetryRun(20, "r1", "b", "ann"))
    if state == "FAILED":
        book.start("r1", 1, attempt=2)
        book.end(3, AttemptState.FAILED)
    elif state == "CANCELLED":
        book.do(CancelRun(30, "r1", "ann"))
    assert book.state("r1") == state
    assert needed_at(book, 70_000) == [LIST]
    assert book.queries.value("r1", 0) == LARGE


def test_keep_counts_again_from_the_end_of_a_retry():
    book = Book(Task("a", Shell("x"), keep=1_000))
    finish(book, "r1", 1)
    book.do(RetryRun(30, "r1", "a", "ann"))
    book.start("r1", attempt=2)
    book.end(2, output=LARGE, at=5_000, when=5_000)
    book.do(ReleaseOutputs(5_999))
    assert needed_at(book, 5_999) == [LIST]
    assert needed_at(book, 6_000) == []


def test_keep_leaves_the_results_and_files_of_other_tasks():
    book = Book(*(Task(name, Shell("x"), keep=1 if name == "b" else None) for name in "abc"))
    book.submit("r1")
    sql = "INSERT INTO outcome (run, task, attempt, hash) VALUES ('r1', ?, 1, ?)"
    for index, name in enumerate("abc"):
        book.start("r1", index)
        book.end(index + 1, output=Value("pickle", None, name * 64, 20_000))
        book.queries.database.execute(sql, (index, str(index + 1) * 64))
    assert needed_at(book, 70_000) == [name * 64 for name in "13ac"]
