"""Events that are kept for programs that listen."""

from __future__ import annotations

import pytest

from grampus.errors import Compacted
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.apply.rows.event_rows import EVENT_OVERHEAD
from grampus.ledger.runs.commands import encode_command
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.topics import log
from grampus.ledger.topics.commands import PublishEvent
from grampus.ledger.topics.queries import read_kept_events


class Topics:
    def __init__(self, version: int = 15) -> None:
        self.ledger = Ledger(None)
        self.do(RaiseVersion(0, version))
        self.queries = RunQueries(self.ledger.database, GraphCache())

    def do(self, command: object) -> object:
        data = [encode_command(command)]  # type: ignore[arg-type]
        (answer,), _ = self.ledger.apply(self.ledger.applied_index + 1, 1, data)
        return answer

    def send(self, topic: str, data: str = "1", key: str = "") -> int:
        event, _ = self.do(PublishEvent(5, topic, key, data.encode()))  # type: ignore[misc]
        return int(event)

    def read(self, *topics: str, after: int | None = 0, limit: int = 9) -> list[tuple[str, bytes]]:
        found = read_kept_events(self.queries, topics, after, limit)
        assert found is not None
        return [(event.topic, event.data) for event in found.events]


def test_listeners_get_what_is_for_all_and_for_them() -> None:
    topics = Topics()
    first = topics.send("stop", "1")
    topics.send("stop/w1", "2")
    topics.send("stop/w2", "3")
    topics.send("stop", "4", key="k")
    topics.send("stop", "5", key="k")
    assert topics.read("stop") == [("stop", b"1"), ("stop", b"4")]
    assert topics.read("stop", "stop/w1", after=first) == [("stop/w1", b"2"), ("stop", b"4")]
    assert topics.read("stop", after=None) == []


def test_a_page_says_where_the_next_one_begins() -> None:
    topics = Topics()
    sent = [topics.send("a"), topics.send("b"), topics.send("a"), topics.send("b")]
    full = read_kept_events(topics.queries, ["a"], 0, 1)
    last = read_kept_events(topics.queries, ["a"], sent[0], 9)
    none = read_kept_events(topics.queries, ["a"], None, 9)
    assert full is not None
    assert last is not None
    assert none is not None
    assert (full.until, last.until, none.until) == (sent[0], sent[3], sent[3])


def test_the_oldest_events_are_deleted_and_listeners_are_told(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(log, "MAX_LOG_BYTES", 3 * (EVENT_OVERHEAD + 2))
    topics = Topics()
    sent = [topics.send("a", str(10 + n)) for n in range(5)]
    assert topics.read("a", after=sent[1]) == [("a", b"12"), ("a", b"13"), ("a", b"14")]
    with pytest.raises(Compacted, match=f"begin after {sent[1]}"):
        topics.read("a", after=sent[0])
    with pytest.raises(Compacted, match="there is no event 999 yet"):
        topics.read("a", after=999)
    kept = topics.ledger.database.value("SELECT value FROM meta WHERE key = 'topic_log_bytes'")
    assert kept == 3 * (EVENT_OVERHEAD + 2)
