"""What the final report of an attempt says, and when a warden takes no more launches."""

from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from grampus.domain.cache.entries import CachedResult, CacheUse
from grampus.domain.run import AttemptState, Value
from grampus.protocol import Report
from grampus.worker.core.attempt import Attempt, Stage
from grampus.worker.core.attempts import Attempts
from grampus.worker.core.inputs import CacheHit, Prepared, ResultRead
from grampus.worker.core.journal_state import FolderRecord, Launched
from grampus.worker.core.warden_state import WardenState
from grampus.worker.process.warden_messages import STOPPED_BY_SIGNAL, Ended

RECORD = Launched(1, 1, "run", "task", 1, True, None)
USE = CacheUse({"code": "a"}, "its code has changed")
EXITED = Ended(1, 90, "exit", 0, "", 0, 0, False, took=5)


class Worker:
    """Has one attempt."""

    def __init__(self, stage=Stage.PREPARING):
        self.step = Mock(now=100)
        self.attempts = Attempts(Mock(), self.step)
        self.warden = WardenState(self.attempts, Mock(), self.step)
        self.attempts.begin_session(7)
        self.warden.on_ready("first", ())
        self.attempts.live[1] = Attempt(RECORD, None, stage)

    @property
    def report(self):
        return self.attempts.outbox.reports()[1]


def test_the_journal_gets_all_that_a_preparation_has_found():
    worker = Worker()
    found = {"dependencies": ("d",), "folder": FolderRecord("/f"), "image": "i", "warnings": ("w",)}
    worker.attempts.launch(Prepared(1, **found))
    worker.step.record.assert_called_once_with(replace(RECORD, **found))


def test_a_cache_hit_repeats_the_whole_result():
    worker = Worker()
    parts = {"output": Value("json", b"1", None, 1), "warnings": ("w",)}
    parts |= {"summary": Mock(metrics={}, params={}), "files": Mock(left_out="")}
    worker.attempts.on_cache_hit(CacheHit(1, USE, CachedResult(**parts)))
    assert worker.report == Report(7, 1, AttemptState.SUCCEEDED, 100, cache=USE, **parts)
    assert worker.attempts.live == {}


@pytest.mark.parametrize(("n", "stage"), [(2, Stage.PREPARING), (1, Stage.RUNNING)])
def test_a_cache_hit_ends_only_its_own_attempt_and_only_before_the_launch(n, stage):
    worker = Worker(stage)
    worker.attempts.on_cache_hit(CacheHit(n, USE, CachedResult()))
    assert (list(worker.attempts.live), worker.attempts.outbox.reports()) == ([1], {})


@pytest.mark.parametrize(
    ("end", "warnings"),
    [
        ({}, ("old image",)),
        ({"error": "log is cut"}, ("old image", "a part of its log is missing: log is cut")),
        (
            {"cause": "timeout", "error": "log is cut"},
            ("old image", "a part of its log is missing: log is cut"),
        ),
        ({"cause": "end", "error": "log is cut"}, ("old image",)),
        ({"cause": "unable", "took": None}, ()),
    ],
)
def test_only_an_attempt_that_ran_reports_warnings(end, warnings):
    worker = Worker()
    worker.attempts.launch(Prepared(1, warnings=("old image",)))
    worker.warden.on_ended(replace(EXITED, **end))
    assert worker.report.warnings == warnings


def test_a_report_has_what_the_preparation_the_warden_and_the_result_say():
    worker = Worker()
    worker.attempts.launch(Prepared(1, image="python:3", warnings=("old image",)))
    worker.warden.on_ended(replace(EXITED, startup=3, cold_reason="slow"), has_left_more=True)
    worker.warden.on_result_read(ResultRead(1, None, warnings=("large file",), cache=USE))
    assert worker.report == Report(
        7, 1, AttemptState.SUCCEEDED, 90, exit=0, took=5, startup=3, cold_reason="slow",
        image="python:3", warnings=("large file", "old image"), cache=USE,
    )  # fmt: skip


def test_passwords_are_hidden_in_warnings_and_in_the_reason_for_a_cold_start():
    worker, text = Worker(), "can't reach postgres://etl:hunter2@db/sales"
    worker.attempts.launch(Prepared(1, warnings=(text,)))
    worker.warden.on_ended(replace(EXITED, cold_reason=text))
    for shown in (worker.report.warnings[0], worker.report.cold_reason):
        assert "db/sales" in shown
        assert "hunter2" not in shown


@pytest.mark.parametrize(
    ("error", "state", "may_start"),
    [(STOPPED_BY_SIGNAL, AttemptState.CANCELLED, False), ("", AttemptState.LOST, True)],
)
def test_a_signal_to_the_warden_costs_no_try_and_holds_back_launches(error, state, may_start):
    worker = Worker(Stage.RUNNING)
    worker.warden.on_ended(replace(EXITED, cause="end", error=error))
    assert (worker.report.state, worker.warden.may_start) == (state, may_start)
    worker.warden.on_ready("second", ())
    assert worker.warden.may_start
