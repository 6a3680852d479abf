"""What a run or an attempt takes from an earlier one, and when that deserves a warning."""

from datetime import datetime
from unittest.mock import Mock

import pytest

from grampus.domain.reruns.dynamic import find_stale_call
from grampus.domain.reruns.plan import Plan, Step
from grampus.domain.run import AttemptState
from grampus.domain.tracking.metric_lines import StreamReader
from grampus.domain.workflow import Param, Python, Shell, Task, Workflow
from grampus.ledger.apply_versions import OLDEST_APPLIED
from grampus.ledger.run_warnings.commands import AnnotateAttempt
from grampus.ledger.runs.commands import ApplyWorkflow, SubmitRun, pack_definition
from grampus.ledger.runs.flow_commands import SubmitPart
from grampus.ledger.runs.queries.work.tracking import files_before_resume
from grampus.protocol import Report
from grampus.scheduler.workers.reports import ReportWriter
from grampus.sdk.context import Context
from tests.support.worlds.runs_book import Book

PARAMS = (Param("x", "int"),)
USES, PLAIN, CODE = (
    Task("uses", Shell("echo {{ params.x }}")),
    Task("plain", Shell("true")),
    Task("code", Python("m:f")),
)
LAST = Task("last", Shell("echo {{ params.x }}"), after=("uses", "plain", "code"))


def warnings_of_rerun(params, *tasks, earlier=(), version=None):
    """Runs `last` again, in a version with these tasks. `earlier` are warnings of `plain`."""
    book = Book(USES, PLAIN, CODE, LAST, params=PARAMS, version=version)
    book.do(SubmitRun(1, "r1", "w", 1, b'{"x":1}', "first", 0, 1))
    for index in range(4):
        book.start("r1", index)
        book.end(index + 1)
    book.do(AnnotateAttempt(21, book.session, 2, earlier, ""))
    if tasks:
        book.do(ApplyWorkflow(22, "w", pack_definition(Workflow("w", tasks, PARAMS).content())))
    part = SubmitPart(30, "r2", "w", 2 if tasks else 1, params, "second", 0, 1, "r1", "last,+keep")
    assert book.do(part) == "created"
    sql = "SELECT label, text FROM run_warning WHERE run = 'r2' ORDER BY number"
    return book.ledger.database.query(sql)


def test_an_equal_run_has_no_warning():
    assert warnings_of_rerun(b'{"x":1}') == []


@pytest.mark.parametrize("has_read", [False, True])
def test_a_task_that_has_read_the_params_is_not_reused_with_others(has_read, tmp_path, monkeypatch):
    monkeypatch.setenv("GRAMPUS_METRICS", str(stream := tmp_path / "metrics"))
    stream.touch()
    context = Context("r1", "w", 1, "code", 1, 1, datetime(2026, 11, 20), {"x": 1})
    assert context.params if has_read else repr(context)
    reader = StreamReader()
    assert not list(reader.points(stream.read_bytes().splitlines()))
    book = Book(CODE, Task("last", Shell("true"), after=("code",)), params=PARAMS)
    writer = ReportWriter(Mock(), Mock(now=lambda: 15))
    writer.has_version = book.queries.has_version
    book.do(SubmitRun(1, "r1", "w", 1, b'{"x":1}', "first", 0, 1))
    book.start("r1")
    report = Report(book.session, 1, AttemptState.SUCCEEDED, 0, read_params=reader.read_params)
    if command := writer._annotation(report):
        book.do(command)
    book.end(1)
    # The second run reuses the result, and so has to remember the read for the third.
    assert book.do(SubmitPart(30, "r2", "w", 1, b'{"x":1}', "2", 0, 1, "r1", "last")) == "created"
    answer = book.do(SubmitPart(30, "r3", "w", 1, b'{"x":2}', "3", 0, 1, "r2", "last"))
    if has_read:
        assert answer.reason.startswith("code reads context().params with x, which had a different")
    else:
        assert (answer, book.queries.run("r3").warnings) == ("created", ())


def test_a_dynamic_run_reuses_no_call_that_has_read_other_params():
    plan = Plan((Step("a.0", "reuse"), Step("b.0", "run")))
    assert find_stale_call(plan, "r1", {"a"}, ["x"]).add == ("a",)
    assert find_stale_call(plan, "r1", {"b"}, ["x"]) is None


def test_the_previous_release_warns_of_all_reused_tasks_that_can_read_a_changed_param():
    assert warnings_of_rerun(b'{"x":2}', version=OLDEST_APPLIED) == [
        ("uses", "reuses its result from run r1, which had a different x"),
        (
            "",
            "reuses the results of code from run r1, which had a different x. This only matters if"
            " they read it from context().params",
        ),
    ]


def test_warnings_follow_a_task_to_its_new_place():
    tasks = Task("plain", Shell("false")), CODE, USES, LAST
    assert warnings_of_rerun(b'{"x":1}', *tasks, earlier=("rows were lost",)) == [
        ("plain", "rows were lost"),
        ("plain", "reuses its result from run r1, although its definition has changed"),
    ]


@pytest.mark.parametrize(
    ("first", "kept", "expected"),
    [
        (1, [], ("", (2, 1))),
        (1, [1], ("of 1", (2,))),
        (1, [1, 2], ("of 2", ())),
        (2, [1], ("", (2,))),
    ],
)
def test_a_resumed_attempt_gets_the_newest_files_of_its_checkpoints(first, kept, expected):
    book = Book(PLAIN, CODE)
    db = book.ledger.database
    book.submit("r")
    for attempt in (1, 2):
        book.start("r", 0, attempt)
        book.end(attempt, AttemptState.LOST)
    book.start("r", 1)
    book.end(3, AttemptState.LOST)
    book.start("r", 0, 3)
    sql = "INSERT OR REPLACE INTO outcome (run, task, attempt, hash) VALUES ('r', 0, ?, ?)"
    db.executemany(sql, [(attempt, f"of {attempt}") for attempt in kept])
    token = db.value("SELECT token FROM attempt WHERE n = ?", (first,))
    assert files_before_resume(book.queries, "r", 0, f"r-plain-{token}") == expected
