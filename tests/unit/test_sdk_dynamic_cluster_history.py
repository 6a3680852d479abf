"""A driver outlasts an outage, and never shows an error of the cluster to its function."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from grampus.errors import (
    Lagging,
    NotAdmitted,
    NotFound,
    NotLeader,
    Overloaded,
    Refused,
    ServerUnreachable,
    UsageError,
)
from grampus.sdk.dynamic import cluster_history


@pytest.fixture
def world(monkeypatch):
    def leave(reason, code):
        raise SystemExit(code)

    world = SimpleNamespace(request=Mock(), pauses=[], warn=Mock())
    clock = SimpleNamespace(sleep=world.pauses.append, monotonic=lambda: 500 + sum(world.pauses))
    monkeypatch.setattr(cluster_history, "attempt_addresses", lambda: ["server"])
    monkeypatch.setattr(cluster_history, "Transport", lambda *_: world)
    monkeypatch.setattr(cluster_history, "time", clock)
    monkeypatch.setattr(cluster_history, "warn", world.warn)
    monkeypatch.setattr(cluster_history, "_exit", leave)
    world.history = cluster_history.ClusterHistory(SimpleNamespace(bundle="", scratch=""))
    return world


def error_of(kind):
    return kind.__new__(kind)


@pytest.mark.parametrize("kind", [Overloaded, NotLeader, Lagging, ServerUnreachable])
def test_a_passing_error_is_retried_with_growing_pauses(world, kind):
    world.request.side_effect = [error_of(kind)] * 7 + [None]
    world.history.store(b"a")
    assert world.pauses == [0.05, 0.1, 0.2, 0.4, 0.8, 1, 1]


@pytest.mark.parametrize(
    ("kind", "code"), [(NotAdmitted, 75), (Refused, 1), (NotFound, 1), (UsageError, 1)]
)
def test_a_lasting_error_ends_the_process_at_once(world, kind, code):
    world.request.side_effect = [error_of(kind), None]
    with pytest.raises(SystemExit) as left:
        world.history.store(b"a")
    assert (left.value.code, world.pauses) == (code, [])


def test_after_a_minute_without_a_server_the_driver_asks_for_another_attempt(world):
    world.request.side_effect = [ServerUnreachable("down")] * 100
    with pytest.raises(SystemExit) as left:
        world.history.store(b"a")
    assert (left.value.code, int(sum(world.pauses))) == (75, 60)


def test_equal_arguments_are_uploaded_once_and_the_total_gives_one_warning(world, monkeypatch):
    monkeypatch.setattr(cluster_history, "_MANY_BYTES", 4)
    counts = []
    for data in (b"aa", b"aa", b"bb", b"c", b"d"):
        world.history.store(data)
        counts.append((world.request.call_count, world.warn.call_count))
    assert counts == [(1, 0), (1, 0), (2, 0), (3, 1), (4, 1)]
