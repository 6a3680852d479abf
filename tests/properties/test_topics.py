"""Random histories of events: each has one outcome for each schedule that followed its topic, in
their order, and the ledger keeps nothing that nobody needs."""

from __future__ import annotations

from collections import Counter
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from grampus.domain.run import AttemptState
from grampus.domain.workflow import Schedule, Shell, Task, Workflow
from grampus.ids import run_id_of_key
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.rows.event_rows import EVENT_OVERHEAD
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    BeginLeadership,
    DeleteWorkflow,
    PauseSchedule,
    pack_definition,
)
from grampus.ledger.topics.commands import FireEvent, PublishEvent
from grampus.ledger.topics.publishing import KEY_LIFE_MS
from grampus.ledger.topics.queries import next_events
from tests.support.examples import examples
from tests.support.worlds.runs_book import Book

FLOWS, TOPICS = ("w", "v"), ("a", "b")
FLOW, TOPIC = st.sampled_from(FLOWS), st.sampled_from(TOPICS)
PUBLISH = st.tuples(st.just("publish"), TOPIC, st.sampled_from(["", "", "k1", "k2"]))
FIRE = st.tuples(st.just("fire"), FLOW, st.sampled_from(["run", "run", "skipped", "late leader"]))
CHANGE = st.one_of(
    st.tuples(st.just("apply"), FLOW, st.sampled_from([*TOPICS, None])),
    st.tuples(st.just("pause"), FLOW, st.booleans()),
    st.tuples(st.just("delete"), FLOW, st.none()),
    st.tuples(st.just("finish"), st.none(), st.none()),
    st.tuples(st.just("lead"), st.none(), st.none()),
)
#: Most steps are events, so that several wait when something else happens.
STEP = st.one_of(PUBLISH, PUBLISH, PUBLISH, FIRE, CHANGE)


class History(Book):
    def __init__(self) -> None:
        super().__init__()
        self.now = 10
        self.topics: dict[str, str | None] = dict.fromkeys(FLOWS)
        #: What has to have an outcome: the events that came while a workflow followed their topic.
        self.expected: dict[str, list[int]] = {flow: [] for flow in FLOWS}
        self.keys: dict[tuple[str, str], int] = {}

    def step(self, kind: str, what: Any, how: Any) -> None:
        self.now += 1
        match kind:
            case "publish":
                self._publish(what, how)
            case "apply":
                schedule = None if how is None else Schedule(event=how, overlap="allow")
                tasks = (Task("a", Shell(f"{self.now}")),)
                packed = pack_definition(Workflow(what, tasks, schedule=schedule).content())
                self.do(ApplyWorkflow2(self.now, what, 4, packed))
                self.topics[what] = how
            case "fire":
                self._fire(what, how)
            case "pause":
                self.do(PauseSchedule(self.now, what, how, "ann"))
            case "delete":
                if self.do(DeleteWorkflow(self.now, what)) == "deleted":
                    self.topics[what] = None
            case "finish":
                for run in self.queries.runs(50):
                    if run.state == "RUNNING":
                        (n,) = self.start(run.id, at=self.now)
                        self.end(n, AttemptState.SUCCEEDED, at=self.now, when=self.now)
                        return
            case "lead":
                self.epoch = self.do(BeginLeadership(self.now, "n", 1))

    def _publish(self, topic: str, key: str) -> None:
        event, is_new = self.do(PublishEvent(self.now, topic, key, b"{}"))  # type: ignore[arg-type]
        assert is_new is ((topic, key) not in self.keys)
        if not is_new:
            assert event == self.keys[topic, key]
            return
        if key:
            self.keys[topic, key] = event
        for flow, followed in self.topics.items():
            if followed == topic:
                self.expected[flow].append(event)

    def _fire(self, flow: str, how: str) -> None:
        """Does what the leader does with the oldest event, or with an old epoch."""
        for waiting in next_events(self.queries, flow, 3):
            epoch = self.epoch - 1 if how == "late leader" else self.epoch
            params = b"{}" if how == "run" else None
            run = run_id_of_key(f"event:{flow}:{waiting.event}")
            command = FireEvent(
                self.now, epoch, flow, waiting.version, waiting.event, run, params,
                "run" if how == "run" else "skipped", "no",
            )  # fmt: skip
            answer = self.do(command)  # type: ignore[arg-type]
            assert isinstance(answer, Refusal) is (how == "late leader")
            assert isinstance(self.do(command), Refusal), "the same event starts nothing more"  # type: ignore[arg-type]

    def check(self) -> None:
        db = self.ledger.database
        for flow, expected in self.expected.items():
            rows = self.queries.event_starts(flow, 10_000)[::-1]
            assert sum(row.count for row in rows) == len(expected)
            assert {row.event for row in rows} <= set(expected)
            made = [row.run for row in rows if row.outcome == "run"]
            assert Counter(made) == Counter(
                run for (run,) in db.query("SELECT id FROM run WHERE workflow = ?", (flow,))
            )
            outcomes = [row.outcome for row in rows]
            first = outcomes.index("waiting") if "waiting" in outcomes else len(outcomes)
            assert set(outcomes[first:]) <= {"waiting"}, "a later event was taken first"
        rows = db.query("SELECT event FROM event_start WHERE outcome = 'waiting' ORDER BY event")
        waiting = {event for (event,) in rows}
        kept = list(db.query("SELECT revision, length(data) FROM topic_event ORDER BY revision"))
        rows = db.query("SELECT event FROM event_start WHERE outcome IN ('paused', 'failed')")
        assert {revision for revision, _ in kept} == waiting | {event for (event,) in rows}
        meta = dict(db.query("SELECT key, value FROM meta WHERE key LIKE 'topic%' ORDER BY key"))
        assert meta["topic_bytes"] == sum(size + EVENT_OVERHEAD for x, size in kept if x in waiting)
        assert meta["topic_keys"] == db.value("SELECT count(*) FROM topic_key") == len(self.keys)


@given(st.lists(STEP, min_size=5, max_size=30))
def test_each_event_has_one_outcome_for_each_schedule(steps: list[tuple[str, Any, Any]]) -> None:
    history = History()
    history.step("apply", "w", "a")
    for step in steps:
        history.step(*step)
        history.check()


#: Time between two events, in ms.
GAP = st.sampled_from([0, 1, 3_600_000, KEY_LIFE_MS, KEY_LIFE_MS + 1, 7 * KEY_LIFE_MS])


@settings(max_examples=examples(10))  # Each one makes a ledger.
@given(st.lists(st.tuples(st.sampled_from("abc"), GAP), min_size=10, max_size=30))
def test_a_key_stands_for_one_event_for_a_day(events: list[tuple[str, int]]) -> None:
    book, at = Book(), 10
    known: dict[str, tuple[int, int]] = {}
    for key, gap in events:
        at += gap
        event, is_new = book.do(PublishEvent(at, "builds", key, b"{}"))  # type: ignore[arg-type]
        assert is_new is (key not in known or known[key][1] < at - KEY_LIFE_MS)
        if is_new:
            assert event not in {each for each, _ in known.values()}
            known[key] = event, at
        assert event == known[key][0]
        db = book.ledger.database
        count = db.value("SELECT value FROM meta WHERE key = 'topic_keys'")
        assert count == db.value("SELECT count(*) FROM topic_key")
