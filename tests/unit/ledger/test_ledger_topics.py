"""Published events in the ledger: one run or one reason for each, in order; keys; limits."""

from __future__ import annotations

from typing import Any

import pytest

from grampus.domain.run import AttemptState
from grampus.domain.workflow import Schedule, Shell, Task, Workflow
from grampus.ids import run_id_of_key
from grampus.ledger.runs.apply.workflows import schedules
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    BeginLeadership,
    PauseSchedule,
    SubmitRun,
    pack_definition,
)
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.topics import publishing
from grampus.ledger.topics.commands import (
    DeleteHook,
    DeliverEvent,
    FireEvent,
    PublishEvent,
    PutHook,
    PutHook2,
    RecordRefusals,
)
from grampus.ledger.topics.packing import pack_event
from grampus.ledger.topics.queries import list_hooks, waiting_schedules
from tests.support.worlds.runs_book import Book, refused

DAY = 86_400_000


class Orders(Book):
    """A ledger whose workflow `w` follows the topic `hook/orders`."""

    def __init__(self, overlap: Any = "queue", version: int | None = None, **options: Any) -> None:
        super().__init__(Task("a", Shell("true")), version=version)
        self.publish_version(10, overlap=overlap, **options)

    def publish_version(self, at: int, topic: str | None = "hook/orders", **options: Any) -> Any:
        schedule = None
        if topic is not None:
            schedule = Schedule(event=topic, overlap=options.pop("overlap", "queue"))
        flow = Workflow("w", (Task("a", Shell("true")),), schedule=schedule, **options)
        self.version, _ = self.do(ApplyWorkflow2(at, "w", 4, pack_definition(flow.content())))
        return self.version

    def send(self, key: str = "", at: int = 20, topic: str = "hook/orders") -> Any:
        return self.do(PublishEvent(at, topic, key, b'{"id": 1}'))  # type: ignore[arg-type]

    def fire(self, event: int, **more: Any) -> Any:
        run = run_id_of_key(f"event:w:{event}")
        values = {"at": 30, "epoch": self.epoch, "version": self.version, "params": b"{}"} | more
        values = {"outcome": "run", "reason": ""} | values
        return self.do(FireEvent(schedule="w", event=event, run=run, **values))  # type: ignore[arg-type]

    def outcomes(self) -> list[tuple[int, str, int, str]]:
        found = self.queries.event_starts("w", 100)
        return [(each.key, each.outcome, each.count, each.reason) for each in reversed(found)]

    def waiting_bytes(self) -> int:
        value: int = self.ledger.database.value("SELECT value FROM meta WHERE key = 'topic_bytes'")
        return value


def test_each_event_starts_one_run_in_order() -> None:
    book = Orders(overlap="allow")
    (first, is_new), (second, _) = book.send(), book.send()
    assert is_new
    assert refused(book.fire(second), "conflict"), "the older one comes first"
    assert book.fire(first) == "run"
    assert refused(book.fire(first), "conflict"), "another leader has fired it"
    assert book.fire(second) == "run"
    runs = [run_id_of_key(f"event:w:{event}") for event in (first, second)]
    assert [each.run for each in book.queries.event_starts("w", 9)] == runs[::-1]
    assert book.waiting_bytes() == 0
    assert book.ledger.database.value("SELECT count(*) FROM topic_event") == 0


def test_an_event_gets_another_id_if_a_client_has_taken_its_own() -> None:
    book = Orders(overlap="allow")
    event, _ = book.send()
    taken = run_id_of_key(f"event:w:{event}")
    book.do(SubmitRun(25, taken, "w", book.version, b"{}", "of a client", 0, 25))
    assert book.fire(event) == "run"
    assert book.queries.event_starts("w", 9)[0].run not in ("", taken)


def test_the_same_key_is_the_same_event_for_a_day() -> None:
    book = Orders()
    event, _ = book.send("delivery-1")
    assert book.send("delivery-1") == (event, False)
    assert book.send("delivery-2")[1]
    assert book.send("delivery-1", topic="hook/other")[1], "another topic has keys of its own"
    for n in range(3):
        book.send(f"later-{n}", at=20 + DAY + 1 + n)
    assert book.send("delivery-1", at=30 + DAY)[1]


def test_the_same_key_after_a_day_is_another_event_without_others_between() -> None:
    book = Orders()
    first, _ = book.send("weekly-report")
    assert book.send("weekly-report", at=20 + DAY) == (first, False)
    second, is_new = book.send("weekly-report", at=20 + 7 * DAY)
    assert (is_new, second > first) == (True, True)
    assert book.send("weekly-report", at=21 + 7 * DAY) == (second, False)
    db = book.ledger.database
    keys = db.value("SELECT value FROM meta WHERE key = 'topic_keys'")
    assert keys == db.value("SELECT count(*) FROM topic_key") == 1


def test_keys_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(publishing, "MAX_KEYS", 10)
    book = Orders()
    for n in range(40):
        book.send(f"k{n}", at=20 + n)
    assert book.ledger.database.value("SELECT count(*) FROM topic_key") <= 10
    assert not book.send("k39", at=90)[1]


def test_events_of_topics_that_nobody_follows_leave_nothing() -> None:
    book = Orders()
    book.send(topic="builds")
    assert book.waiting_bytes() == 0
    assert waiting_schedules(book.queries) == []


def test_events_beyond_the_limit_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(publishing, "MAX_WAITING_BYTES", 3000)
    book = Orders(overlap="allow")
    event, _ = book.send()
    book.send()
    assert refused(book.send(), "too-many")
    assert book.fire(event) == "run"
    assert book.send()[1]


def test_events_wait_while_too_many_runs_do(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("grampus.ledger.runs.apply.workflows.queued_starts.MAX_QUEUED_RUNS", 2)
    assert schedules.MAX_QUEUED_RUNS == 1000
    book = Orders()
    events = [book.send()[0] for _ in range(4)]
    assert [book.fire(event) for event in events[:3]] == ["run"] * 3
    assert refused(book.fire(events[3]), "too-many")
    assert book.outcomes()[-1][1] == "waiting"
    (n,) = book.start(run_id_of_key(f"event:w:{events[0]}"))
    book.end(n, AttemptState.SUCCEEDED)
    assert book.fire(events[3]) == "run"


def test_events_without_a_run_share_a_row() -> None:
    book = Orders()
    events = [book.send()[0] for _ in range(4)]
    for event in events[:3]:
        assert book.fire(event, params=None, outcome="skipped", reason="no") == "skipped"
    assert book.fire(events[3]) == "run"
    assert book.outcomes() == [(events[0], "skipped", 3, "no"), (events[3], "run", 1, "")]


def test_a_paused_schedule_lets_events_pass() -> None:
    book = Orders()
    book.do(PauseSchedule(25, "w", True, "ann"))
    event, _ = book.send()
    assert book.fire(event) == "paused"
    book.do(PauseSchedule(26, "w", False, "ann"))
    assert book.fire(book.send()[0]) == "run"


def test_a_new_version_goes_on_and_another_topic_begins_anew() -> None:
    book = Orders()
    first, _ = book.send()
    book.publish_version(21, description="newer")
    assert refused(book.fire(first, version=book.version - 1), "conflict")
    assert book.fire(first) == "run"
    second, third = book.send()[0], book.send()[0]
    book.publish_version(22, topic="hook/returns")
    assert refused(book.fire(second), "conflict")
    assert third > second
    assert book.fire(book.send(topic="hook/returns")[0]) == "run"


def test_an_earlier_leader_fires_nothing() -> None:
    book = Orders()
    event, _ = book.send()
    book.do(BeginLeadership(30, "m", 1))
    assert refused(book.fire(event), "stale-epoch")


def test_the_story_names_the_event() -> None:
    book = Orders()
    event, _ = book.send()
    book.fire(event)
    page = book.queries.story(run_id_of_key(f"event:w:{event}"), None, None, 9)
    assert page is not None
    assert page.lines[0].text.startswith(f"submitted by event {event} of hook/orders: w version")


def test_hooks_are_made_changed_and_deleted() -> None:
    book = Orders()
    assert book.do(PutHook(1, "orders", "token", b"x", "", "ann")) is True  # type: ignore[arg-type]
    assert book.do(PutHook(2, "orders", "github", b"", "key", "ann")) is False  # type: ignore[arg-type]
    book.send(at=44)
    (hook,) = list_hooks(book.queries)
    assert (hook.scheme, hook.secret, hook.received, hook.events) == ("github", "key", 44, 1)
    assert book.do(DeleteHook(3, "orders", "ann")) == "deleted"  # type: ignore[arg-type]
    assert refused(book.do(DeleteHook(3, "orders", "ann")), "not-found")  # type: ignore[arg-type]


def test_outcomes_are_read_by_schedule() -> None:
    book = Orders()
    event, _ = book.send()
    view = book.queries.schedule("w")
    assert view is not None
    assert view.last is not None
    assert (view.last.outcome, view.last.key, view.last.topic) == ("waiting", event, "hook/orders")
    assert isinstance(book.queries, RunQueries)


@pytest.mark.parametrize("state", ["RUNNING", "started"])
def test_the_run_of_a_newer_event_takes_the_place_of_the_one_that_it_cancels(state: str) -> None:
    book = Orders(overlap="cancel_old", max_active_runs=1)
    events = [book.send()[0] for _ in range(2)]
    first, second = (run_id_of_key(f"event:w:{event}") for event in events)
    assert book.fire(events[0]) == "run"
    started = book.start(first) if state == "started" else []
    assert book.fire(events[1]) == "run"
    if started:
        assert book.state(second) == "QUEUED"
        book.end(started[0], AttemptState.CANCELLED)
    assert [book.state(run) for run in (first, second)] == ["CANCELLED", "RUNNING"]


def test_a_delivered_event_starts_a_run_and_a_refused_one_leaves_a_trace():
    book = Orders()
    assert book.do(PutHook2(12, "orders", "stripe", b"", "key", "ann")) is True
    assert book.do(RecordRefusals(13, "orders", 3, "wrong signature")) == "recorded"
    delivery = DeliverEvent(20, "hook/orders", "evt_1", pack_event(b'{"id": 1}'), b"")
    event, is_new = book.do(delivery)
    assert (is_new, book.do(delivery)) == (True, (event, False))
    assert book.fire(event) == "run"
    assert [each[1:3] for each in book.outcomes()] == [("refused", 3), ("run", 1)]
