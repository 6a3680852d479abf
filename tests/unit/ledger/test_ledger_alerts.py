"""Alerts on a ledger in memory: what is raised, and for whom."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from grampus.clock import SystemClock
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Notify, Retry, Shell, Task, Workflow
from grampus.ledger.alerts import rules
from grampus.ledger.alerts.commands import (
    AddAlertRule,
    DropAlerts,
    MuteAlerts,
    RemoveAlertRule,
    ReportBrokenGpus,
    ReportWorker,
)
from grampus.ledger.alerts.queries import (
    list_mutes,
    list_notifications,
    list_rules,
    list_waiting,
    read_notification,
)
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    CancelRun,
    DeleteRun,
    DeleteWorkflow,
    MarkWorkerSilent,
    ReportAttempt,
    RetryRun,
    SubmitTrial,
    encode_command,
    pack_definition,
)
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.server.alerts.restoring import drop_old_alerts
from tests.support.worlds.alerts_book import HOUR, Alerts
from tests.support.worlds.runs_book import refused


def test_a_failure_is_reported_to_each_channel_once() -> None:
    book = Alerts()
    assert book.rule("failed", "lost") == 1
    assert book.rule("lost", "failed") == 1
    assert book.rule("failed", scope="w") == 2
    book.rule("failed", to="ops", scope="w*")
    book.rule("failed", to="others", scope="x*")
    book.fail("r1", "ValueError: bad\n  row 3\n")
    assert book.waiting() == [
        ("team", "failed", "r1", "ValueError: bad row 3"),
        ("ops", "failed", "r1", "ValueError: bad row 3"),
    ]  # fmt: skip


def test_without_a_rule_nothing_is_written() -> None:
    book = Alerts()
    book.fail("r1")
    assert book.waiting() == []
    assert list_waiting(book.queries) == ([], [])


def test_a_run_that_is_deleted_in_the_same_entry_is_reported() -> None:
    book = Alerts()
    book.rule("failed")
    book.submit("r1")
    (n,) = book.start("r1")
    failed = ReportAttempt(
        20, book.session, n, AttemptState.FAILED, 20, 1, "boom", (), None, 0, 0
    )  # fmt: skip
    book.do(failed, DeleteRun(21, "r1"))
    assert book.waiting() == [("team", "failed", "r1", "boom")]


def test_the_newest_definition_says_who_is_told() -> None:
    book = Alerts()
    book.submit("r1")
    (n,) = book.start("r1")
    notify = (Notify(("failed",), "team"), Notify(("succeeded", "failed"), "team"))
    changed = Workflow("w", (Task("a", Shell("true")),), notify=notify)
    book.do(ApplyWorkflow2(15, "w", 4, pack_definition(changed.content())))
    book.end(n, AttemptState.FAILED, error="boom")
    assert book.waiting() == [("team", "failed", "r1", "boom")]


def test_recovered_is_the_first_success_after_a_failure() -> None:
    book = Alerts()
    book.rule("recovered", "succeeded")
    book.rule("succeeded", to="ops")
    book.run("r0", AttemptState.SUCCEEDED)
    book.fail("r1")
    book.fail("r2")
    book.run("r3", AttemptState.SUCCEEDED)
    book.run("r4", AttemptState.SUCCEEDED)
    events = [(channel, event, run) for channel, event, run, _ in book.waiting()]
    assert events == [
        ("team", "succeeded", "r0"), ("ops", "succeeded", "r0"),
        ("team", "recovered", "r3"), ("ops", "succeeded", "r3"),
        ("team", "succeeded", "r4"), ("ops", "succeeded", "r4"),
    ]  # fmt: skip


def test_a_deleted_workflow_leaves_no_failure_behind() -> None:
    book = Alerts()
    book.rule("failed", "recovered")
    book.fail("r1")
    id = book.open()
    assert book.do(DeleteWorkflow(30, "w")) is not None  # type: ignore[arg-type]
    assert book.ledger.database.query("SELECT * FROM failing") == []
    _, (alert,) = read_notification(book.queries, id, 10)  # type: ignore[misc]
    assert not alert.is_over  # Nothing has succeeded since.
    again = Workflow("w", (Task("a", Shell("x")),))
    book.do(ApplyWorkflow2(31, "w", 4, pack_definition(again.content())))
    book.run("r2", AttemptState.SUCCEEDED)
    assert book.waiting() == []


def test_a_retry_of_the_failed_run_is_a_recovery() -> None:
    book = Alerts()
    book.rule("recovered")
    book.fail("r1")
    book.do(RetryRun(30, "r1", "", "ann"))
    (n,) = book.start("r1", attempt=2, at=40)
    book.end(n, at=500, when=500)
    assert [alert[1:3] for alert in book.waiting()] == [("recovered", "r1")]
    assert book.ledger.database.value("SELECT duration FROM alert") == 480


def test_only_the_first_retry_and_loss_of_a_round_are_reported() -> None:
    book = Alerts(Task("a", Shell("false"), retry=Retry(3)))
    book.rule("retry", "lost")
    book.submit("r1")
    states = [AttemptState.FAILED, AttemptState.LOST, AttemptState.LOST, AttemptState.FAILED]
    for attempt, state in enumerate(states, 1):
        (n,) = book.start("r1", attempt=attempt, at=10_000 * attempt)
        book.end(n, state, error="boom", at=10_000 * attempt + 1)
    assert [alert[1] for alert in book.waiting()] == ["retry", "lost"]
    assert book.waiting()[0][3] == "try 1 of 4 failed: boom"


def test_trials_and_cancelled_runs_are_not_reported() -> None:
    book = Alerts()
    book.rule("failed", "succeeded", "recovered")
    trial = pack_definition(Workflow("w", (Task("a", Shell("no")),)).content())
    book.do(SubmitTrial(1, "t1", "w", 2, trial, b"{}", "x", 0, 1))
    (n,) = book.start("t1")
    book.end(n, AttemptState.FAILED)
    book.submit("r1")
    book.do(CancelRun(5, "r1", "ann"))
    assert book.waiting() == []
    book.run("r2", AttemptState.SUCCEEDED)
    assert [alert[1] for alert in book.waiting()] == ["succeeded"]


def test_a_muted_workflow_raises_nothing() -> None:
    book = Alerts()
    book.rule("failed")
    assert book.do(MuteAlerts(10, "w*", HOUR, "ann")) == HOUR  # type: ignore[arg-type]
    book.fail("r1")
    assert book.waiting() == []
    book.run("r2", AttemptState.FAILED, at=HOUR + 1)
    assert [alert[2] for alert in book.waiting()] == ["r2"]
    book.do(MuteAlerts(10, "*", HOUR, "ann"), MuteAlerts(11, "*", 0, "ann"))  # type: ignore[arg-type]
    book.do(MuteAlerts(12, "w*", 0, "ann"))  # type: ignore[arg-type]
    book.fail("r3")
    assert [alert[2] for alert in book.waiting()] == ["r2", "r3"]


def test_a_mute_can_be_extended_at_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rules, "MAX_MUTES", 1)
    book = Alerts()
    assert book.do(MuteAlerts(1, "w", 10, "ann")) == 10  # type: ignore[arg-type]
    assert book.do(MuteAlerts(2, "w", 20, "ann")) == 20  # type: ignore[arg-type]
    refused(book.do(MuteAlerts(3, "x", 20, "ann")), "too-many")  # type: ignore[arg-type]


def test_numbers_of_rules_are_not_used_again() -> None:
    book = Alerts()
    assert book.rule("failed") == 1
    assert book.do(RemoveAlertRule(2, 1, "ann")) == "removed"  # type: ignore[arg-type]
    refused(book.do(RemoveAlertRule(2, 1, "ann")), "not-found")  # type: ignore[arg-type]
    assert book.rule("failed") == 2
    assert [rule.id for rule in list_rules(book.queries)] == [2]


def test_there_are_at_most_200_rules() -> None:
    book = Alerts()
    for number in range(200):
        assert book.rule("failed", to=f"team{number}") == number + 1
    text = refused(book.rule("failed", to="one_more"), "too-many")
    assert text == "there are 200 rules, which is the limit: remove some"
    assert book.rule("failed", to="team7") == 8
    book.do(RemoveAlertRule(2, 8, "ann"))  # type: ignore[arg-type]
    assert book.rule("failed", to="one_more") == 201


def test_an_unreachable_worker_is_reported_once() -> None:
    book = Alerts()
    registered = book.ledger.database.value("SELECT registered FROM session")
    report = ReportWorker(9, book.epoch, book.session, registered)
    refused(book.do(report), "conflict")  # type: ignore[arg-type]
    book.do(MarkWorkerSilent(5, book.epoch, book.session, registered))
    book.rule("worker")
    book.rule("worker", to="ops", scope="w")
    book.do(report)  # type: ignore[arg-type]
    text = "worker w1 (group default) has been unreachable for 5 minutes"
    assert book.waiting() == [("team", "worker", "", text)]


def test_a_report_of_gpus_needs_the_current_leader_and_a_live_worker() -> None:
    book = Alerts()
    refused(book.do(ReportBrokenGpus(1, book.epoch - 1, book.session, ())), "stale-epoch")
    refused(book.do(ReportBrokenGpus(1, book.epoch, 99, ())), "conflict")


def test_a_restored_ledger_sends_nothing_old(tmp_path: Path) -> None:
    book = Alerts()
    book.rule("failed")
    book.fail("r1")
    sent = book.open()
    book.end_try(sent, 1, "sent")
    book.fail("r2")
    book.open()
    book.fail("r3")
    book.do(DropAlerts(70, "ann"))  # type: ignore[arg-type]
    assert list_waiting(book.queries) == ([], [])
    assert [view.id for view, _ in list_notifications(book.queries, 10)] == [sent]
    book.fail("r4")
    assert [alert[2] for alert in book.waiting()] == ["r4"]


def test_quiet_mutes_a_restored_ledger(tmp_path: Path) -> None:
    path = tmp_path / "ledger.db"
    ledger = Ledger(path)
    commands: list[Any] = [AddAlertRule(1, ("failed",), "*", "team", "ann")]
    ledger.apply(1, 1, [encode_command(command) for command in commands])
    ledger.close()
    drop_old_alerts(path, "ann", quiet=True)
    ledger = Ledger(path)
    (mute,) = list_mutes(RunQueries(ledger.database, GraphCache()), SystemClock().now())
    assert mute.scope == "*"
    ledger.close()


def test_alerts_of_a_run_that_an_alert_has_started_start_no_runs() -> None:
    book = Alerts()
    book.rule("failed", to="run:w")
    book.rule("failed", to="team")
    book.fail("r1")
    assert [alert[:3] for alert in book.waiting()] == [
        ("run:w", "failed", "r1"),
        ("team", "failed", "r1"),
    ]
    book.submit("r2", request="alert:grampus-c1-7")
    (n,) = book.start("r2")
    book.end(n, AttemptState.FAILED)
    assert [alert[:3] for alert in book.waiting()[2:]] == [("team", "failed", "r2")]


def test_a_success_with_a_failed_optional_task_raises_a_warning() -> None:
    book = Alerts(Task("check", Shell("false"), optional=True))
    book.rule("failed", "warning")
    book.run("clean", AttemptState.SUCCEEDED)
    book.fail("r1", "17 rows are empty")
    assert book.waiting() == [("team", "warning", "r1", "check: failed: 17 rows are empty")]


@pytest.mark.parametrize(
    ("state", "expected"),
    [(AttemptState.SUCCEEDED, ["a: first (and 1 more)"]), (AttemptState.FAILED, [])],
)
def test_warnings_are_reported_once_if_the_run_succeeds(state, expected) -> None:
    book = Alerts(Task("a", Shell("true")))
    book.rule("warning")
    book.submit("r1")
    (n,) = book.start("r1")
    for number, text in enumerate(("first", "second")):
        sql = "INSERT INTO run_warning VALUES ('r1', ?, 0, 'a', 1, ?, 1)"
        book.ledger.database.execute(sql, (number, text))
    book.end(n, state)
    assert [alert[3] for alert in book.waiting()] == expected
