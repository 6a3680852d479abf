"""A driver never shows an error of the cluster to its function."""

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

    world = SimpleNamespace(request=Mock(), warn=Mock())
    monkeypatch.setattr(cluster_history, "attempt_addresses", lambda: ["server"])
    monkeypatch.setattr(cluster_history, "AttemptClient", lambda *_: world)
    monkeypatch.setattr(cluster_history, "warn", world.warn)
    monkeypatch.setattr(cluster_history, "_exit", leave)
    world.history = cluster_history.ClusterHistory(
        SimpleNamespace(bundle="", scratch="", source="")
    )
    return world


def error_of(kind):
    return kind.__new__(kind)


@pytest.mark.parametrize(
    ("kind", "code"),
    [
        *((kind, 75) for kind in (NotAdmitted, Overloaded, NotLeader, Lagging, ServerUnreachable)),
        *((kind, 1) for kind in (Refused, NotFound, UsageError)),
    ],
)
def test_an_error_ends_the_process_and_an_outage_asks_for_a_replay(world, kind, code):
    world.request.side_effect = [error_of(kind), None]
    with pytest.raises(SystemExit) as left:
        world.history.store(b"a")
    assert left.value.code == code


def test_equal_arguments_are_uploaded_once_and_the_total_gives_one_warning(world, monkeypatch):
    monkeypatch.setattr(cluster_history, "_MANY_BYTES", 4)
    counts = []
    for data in (b"aa", b"aa", b"bb", b"c", b"d"):
        world.history.store(data)
        counts.append((world.request.call_count, world.warn.call_count))
    assert counts == [(1, 0), (1, 0), (2, 0), (3, 1), (4, 1)]
