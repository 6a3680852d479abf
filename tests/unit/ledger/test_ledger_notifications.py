"""Notifications on a ledger in memory: which alerts they have, and how they go on."""

from __future__ import annotations

from random import Random

import pytest

from grampus.domain.run import AttemptState
from grampus.ledger.alerts import notifications, queries, raising
from grampus.ledger.alerts.commands import (
    BeginTry,
    RemoveAlertRule,
    SendTest,
)
from grampus.ledger.alerts.queries import (
    NEWEST,
    list_notifications,
    list_troubled,
    list_waiting,
    read_notification,
)
from grampus.ledger.alerts.titles import title_of
from grampus.ledger.alerts.views import AlertView
from grampus.ledger.runs.commands import (
    DeleteRun,
)
from grampus.ledger.vault.commands import AddVaultKey, PutItem
from tests.support.worlds.alerts_book import Alerts
from tests.support.worlds.runs_book import refused


def test_a_notification_has_all_alerts_that_waited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(raising, "MAX_WAITING", 3)
    book = Alerts()
    book.rule("failed")
    for number in range(5):
        book.fail(f"r{number}")
    (channel,), opened = list_waiting(book.queries)
    assert (channel.name, channel.open, opened) == ("team", 0, [])
    times = [at for (at,) in book.ledger.database.query("SELECT at FROM alert ORDER BY at")]
    (batch,) = channel.batches
    assert (batch.count, batch.first_at, batch.newest_at) == (3, times[0], times[-1])
    id = book.open()
    refused(book.open(), "conflict")
    found = read_notification(book.queries, id, 100)
    assert found is not None
    view, alerts = found
    assert (view.state, view.tries, view.alerts) == ("sending", 1, 5)
    assert [alert.run for alert in alerts] == ["r0", "r1", "r2"]
    assert book.end_try(id, 1, "sent") == "sent"
    assert list_waiting(book.queries) == ([], [])
    book.run("r9", AttemptState.SUCCEEDED)
    found = read_notification(book.queries, id, 100)
    assert found is not None
    assert all(alert.is_over for alert in found[1])


def test_waiting_alerts_know_which_of_the_newest_notifications_had_such_alerts() -> None:
    book = Alerts()
    book.rule("failed", "recovered")

    def batches() -> list[tuple[bool, tuple[int, ...], int]]:
        (channel,), _ = list_waiting(book.queries)
        return [(each.is_failure, each.reported, each.count) for each in channel.batches]

    def send(at: int) -> None:
        assert book.end_try(book.open(at=at), 1, "sent") == "sent"

    book.fail("r1")
    assert batches() == [(True, (), 1)]
    send(100)
    book.fail("r2")
    book.fail("r3")
    assert batches() == [(True, (100,), 2)]
    book.run("r4", AttemptState.SUCCEEDED)
    assert batches() == [(True, (100,), 2), (False, (), 1)]
    send(101)
    book.fail("r5")
    book.run("r6", AttemptState.SUCCEEDED)
    assert batches() == [(True, (100, 101), 1), (False, (101,), 1)]
    for number in range(NEWEST):
        send(200 + number)
        book.fail(f"f{number}")
    book.run("r7", AttemptState.SUCCEEDED)
    made = tuple(range(200, 200 + NEWEST))
    assert batches() == [(True, made, 1), (False, (200,), 1)]
    ((channel,), _) = list_waiting(book.queries)
    assert channel.with_failures == made
    # Only messages with failures count as such.
    send(300)
    book.run("r8", AttemptState.FAILED)
    send(301)
    book.run("r9", AttemptState.SUCCEEDED)
    send(302)
    book.fail("r10")
    ((channel,), _) = list_waiting(book.queries)
    assert channel.with_failures == (*made[3:], 300, 301)


def test_only_the_newest_try_reports_and_an_unknown_outcome_marks_the_next() -> None:
    book = Alerts()
    book.rule("failed")
    book.fail("r1")
    id = book.open()
    assert book.end_try(id, 1, "failed", delay=10, error="no answer") == "waiting"
    assert book.do(BeginTry(80, book.epoch, id, 1)) == 2  # type: ignore[arg-type]
    refused(book.do(BeginTry(80, book.epoch, id, 1)), "conflict")  # type: ignore[arg-type]
    ((view, _),) = list_notifications(book.queries, 10)
    assert not view.is_repeated
    # The leader is gone: the next one begins a try without knowing the outcome.
    refused(book.do(BeginTry(80, 99, id, 2)), "stale-epoch")  # type: ignore[arg-type]
    assert book.do(BeginTry(90, book.epoch, id, 2)) == 3  # type: ignore[arg-type]
    refused(book.end_try(id, 2, "sent"), "conflict")
    assert book.end_try(id, 3, "sent") == "sent"
    assert book.end_try(id, 3, "sent") == "sent"
    ((view, _),) = list_notifications(book.queries, 10)
    assert view.is_repeated


def test_other_channels_are_told_of_one_that_cannot_be_reached() -> None:
    book = Alerts()
    book.rule("failed")
    book.rule("succeeded", to="ops")
    book.fail("r1")
    id = book.open()
    assert book.end_try(id, 1, "undeliverable", error="refused") == "undeliverable"
    assert book.waiting() == [("ops", "channel", "", "team cannot be reached: refused")]
    other = book.open("ops")
    book.end_try(other, 1, "undeliverable", error="also gone")
    assert book.waiting() == []


def test_a_test_has_no_alerts_and_tells_nobody(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(notifications, "MAX_OPEN", 1)
    book = Alerts()
    book.rule("failed", to="ops")
    id = book.do(SendTest(5, "team", "ann"))  # type: ignore[arg-type]
    refused(book.do(SendTest(5, "team", "ann")), "too-many")  # type: ignore[arg-type]
    assert book.do(BeginTry(6, book.epoch, id, 0)) == 1  # type: ignore[arg-type]
    book.end_try(id, 1, "undeliverable", error="refused")
    assert book.waiting() == []


@pytest.mark.parametrize("repair", ["test", "connection"])
def test_what_waits_is_due_after_a_repair(repair: str) -> None:
    book = Alerts()
    book.rule("failed")
    book.rule("failed", to="ops")
    book.fail("r1")
    for id in (book.open(), book.open("ops")):
        book.end_try(id, 1, "failed", delay=1_800_000)
    if repair == "test":
        test = book.do(SendTest(90, "team", "ann"))  # type: ignore[arg-type]
        book.do(BeginTry(90, book.epoch, test, 0))  # type: ignore[arg-type]
        book.end_try(test, 1, "sent", at=100)
    else:
        book.do(AddVaultKey(90, "k", "root", b"", ""))  # type: ignore[arg-type]
        book.do(PutItem(100, "connections.team", "*", "slack", {}, "k", b"", None, "ann"))  # type: ignore[arg-type]
    _, open = list_waiting(book.queries)
    assert [(each.channel, each.next) for each in open] == [("ops", 1_800_060), ("team", 100)]


def test_old_notifications_are_forgotten_with_their_alerts() -> None:
    book = Alerts()
    book.rule("failed")
    book.rule("failed", to="unused")
    book.fail("r1")
    for channel in ("team", "unused"):
        book.end_try(book.open(channel), 1, "sent")
    book.do(RemoveAlertRule(55, 2, "ann"))  # type: ignore[arg-type]
    book.fail("r2")
    second = book.open(at=notifications.KEEP_MS + 60)
    book.end_try(second, 1, "sent", at=notifications.KEEP_MS + 61)
    assert [view.id for view, _ in list_notifications(book.queries, 10)] == [second]
    assert book.ledger.database.value("SELECT count(*) FROM alert") == 1
    assert book.ledger.database.query("SELECT name FROM alert_channel") == [("team",)]


def test_only_the_newest_notifications_keep_all_alerts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(notifications, "MAX_WHOLE", 2)
    monkeypatch.setattr(notifications, "MAX_KEPT", 3)
    book, ids = Alerts(), []
    book.rule("failed")
    for message in range(5):
        for run in range(4 if message else 2):
            book.fail(f"r{message}_{run}")
        ids.append(book.open())
        book.end_try(ids[-1], 1, "sent")
    found = [read_notification(book.queries, id, 10) for id in ids]
    assert [len(alerts) for _, alerts in found] == [2, 3, 3, 4, 4]  # type: ignore[misc]
    assert [view.alerts for view, _ in found] == [2, 4, 4, 4, 4]  # type: ignore[misc]
    assert [alert.run for alert in found[1][1]] == ["r1_0", "r1_1", "r1_2"]  # type: ignore[index]


def test_the_list_has_the_titles_that_receivers_saw_without_reading_all_alerts(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    random, book = Random(7), Alerts()
    book.rule("failed")
    for _ in range(60):
        book.fail("r")
        book.do(DeleteRun(21, "r"))
        id, db = book.open(), book.ledger.database
        book.end_try(id, 1, "sent")
        db.execute("DELETE FROM alert WHERE notification = ?", (id,))
        kinds = random.choice([["failed"], ["retry", "late", "lost"], ["failed", "retry", "late"]])
        names = random.choice([["w"], ["a", "b", "c", "d", "e"]])
        runs = random.choice([["r"], ["r"], ["r", "s"], [""]])
        count = random.randint(1, 25)
        for revision in range(id * 1000, id * 1000 + count):
            values = [random.choice(each) for each in (kinds, names, runs)]
            db.execute(
                "INSERT INTO alert (revision, channel, event, workflow, run, task, text, at,"
                " notification) VALUES (?, 'team', ?, ?, ?, 'a', 'boom', 1, ?)",
                (revision, *values, id),
            )
            if random.random() < 0.1:
                subject = random.choice(["sub-run", "start w"])
                db.execute("UPDATE alert SET subject = ? WHERE revision = ?", (subject, revision))
        omitted = random.choice([0, 0, 5])
        db.execute("UPDATE notification SET alerts = ? WHERE id = ?", (count + omitted, id))
    seen, most = {}, 0
    for view, _ in list_notifications(book.queries, 100):
        most += view.alerts if view.alerts <= queries.MAX_READ_FOR_TITLE else 1
        found = read_notification(book.queries, view.id, 1000)
        assert found is not None
        seen[view.id] = title_of(*found)
    assert len(seen) == 60
    assert {"w failed at a: boom", "w is late: boom"} <= set(seen.values())
    made: list[object] = []
    monkeypatch.setattr(queries, "AlertView", lambda *row: made.append(row) or AlertView(*row))
    assert {view.id: title for view, title in list_notifications(book.queries, 100)} == seen
    assert 0 < len(made) <= most


def test_a_channel_is_troubled_until_a_message_arrives() -> None:
    book = Alerts()
    book.rule("failed")
    book.fail("r1")
    id = book.open()
    for number in (1, 2):
        book.end_try(id, number, "failed", delay=10, error="refused")
        assert list_troubled(book.queries) == []
        book.do(BeginTry(70, book.epoch, id, number))  # type: ignore[arg-type]
    book.end_try(id, 3, "failed", delay=10, error="refused")
    assert list_troubled(book.queries) == [("team", "refused")]
    test = book.do(SendTest(75, "team", "ann"))  # type: ignore[arg-type]
    book.do(BeginTry(76, book.epoch, test, 0))  # type: ignore[arg-type]
    book.end_try(test, 1, "sent")
    assert list_troubled(book.queries) == []
