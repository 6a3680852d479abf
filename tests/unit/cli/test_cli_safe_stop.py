"""`cluster wait-to-stop` waits exactly while the majority depends on a server, and readiness
probes pass only when a node can do its work."""

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from grampus.cli.commands import safe_stop
from grampus.errors import NotFound, ServerUnreachable, UsageError
from grampus.processes.worker import _can_run_tasks
from grampus.sdk.answers import ClusterMember
from grampus.worker.ready_file import ReadyFile


def member(name, role="voter", state="follows", **more):
    return ClusterMember(name=name, id=name, address="", role=role, state=state, **more)


def cluster(*states, leader="a"):
    """Each state is that of a voter, or `learner` or `lost`."""
    members = [
        member(name, state, "follows")
        if state in ("learner", "lost")
        else member(name, "voter", state)
        for name, state in zip("abcde", states, strict=False)
    ]
    return SimpleNamespace(members=members, leader=leader)


@pytest.mark.parametrize(
    ("states", "missing"),
    [
        (["leads"], []),
        (["leads", "follows", "follows"], []),
        (["leads", "follows", "silent"], ["c"]),
        (["leads", "follows", "behind"], ["c"]),
        (["leads", "follows", "lost", "learner"], ["c"]),
        (["silent", "leads", "follows"], []),
        (["leads", "follows", "follows", "follows", "silent"], []),
        (["leads", "follows", "follows", "silent", "silent"], ["d", "e"]),
    ],
)
def test_who_is_missing_when_the_first_server_wants_to_stop(states, missing):
    assert safe_stop.missing_voters(cluster(*states), "a") == missing


def test_a_misspelled_name_does_not_count_as_safe():
    with pytest.raises(NotFound):
        safe_stop.missing_voters(cluster("leads"), "z")


class Client:
    def __init__(self, *answers, waiting=()):
        self.answers, self.keys, self.kv = list(answers), list(waiting), self

    def cluster(self):
        answer = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        if isinstance(answer, Exception):
            raise answer
        return answer

    def session(self, name):
        return nullcontext()

    def put(self, key, value, session):
        self.keys.append(key)

    def range(self, prefix, limit):
        return self.keys


@pytest.fixture(autouse=True)
def virtual_time(monkeypatch):
    clock = SimpleNamespace(now=0.0)
    clock.monotonic = lambda: clock.now
    clock.sleep = lambda seconds: setattr(clock, "now", clock.now + seconds)
    monkeypatch.setattr(safe_stop, "time", clock)


DEGRADED = cluster("leads", "follows", "silent")
LEADERLESS = cluster("waits", "unknown", "silent", leader=None)


@pytest.mark.parametrize("interruption", [LEADERLESS, ServerUnreachable("no answer")])
def test_an_election_is_not_taken_for_a_lost_majority(interruption):
    assert safe_stop._wait(Client(interruption, DEGRADED), "a", 60) == ["c"]


def test_it_returns_when_the_majority_is_safe_or_lost_or_all_are_stopping():
    whole = cluster("leads", "follows", "follows")
    assert safe_stop._wait(Client(DEGRADED, whole), "a", 60) == []
    assert safe_stop._wait(Client(DEGRADED, LEADERLESS), "a", 60) == []
    assert safe_stop._wait(Client(DEGRADED, waiting=["b"]), "a", 60) == []


FETCHING = {"complete": False, "lacks": 2}


@pytest.mark.parametrize(
    ("members", "missing"),
    [
        ([member("a"), member("b"), member("c")], []),
        ([member("a"), member("b"), member("c", **FETCHING)], ["c to fetch 2 stored files"]),
        ([member("a"), member("b"), member("c", complete=False)], ["c to check its files"]),
        ([member("a", **FETCHING), member("b"), member("c")], []),
        ([*map(member, "abc"), member("d", "learner", **FETCHING)], []),
        ([*map(member, "abcd"), member("e", **FETCHING)], []),
        ([member("a"), member("b", "learner", **FETCHING)], ["b to fetch 2 stored files"]),
        ([member("a", "learner"), member("b"), member("c", **FETCHING), member("d")], []),
        ([member("a", copies_logs=True), *map(member, "bc")], ["the copying of task logs from a"]),
    ],
)
def test_it_waits_for_copies_even_if_another_server_waits_too(members, missing):
    found = SimpleNamespace(members=members, leader="b")
    assert safe_stop._wait(Client(found, waiting=["b"]), "a", 60) == missing


def test_a_starting_worker_does_not_look_ready_even_for_a_moment(tmp_path, monkeypatch):
    monkeypatch.setattr(Path, "unlink", lambda *_, **__: None)
    ReadyFile(tmp_path / "ready")
    assert not (tmp_path / "ready").exists()


def test_a_starting_worker_removes_an_old_ready_file_and_needs_its_folder(tmp_path):
    (tmp_path / "ready").touch()
    ReadyFile(tmp_path / "ready")
    assert not list(tmp_path.iterdir())
    with pytest.raises(UsageError, match="No such file"):
        ReadyFile(tmp_path / "missing/ready")


def test_a_worker_is_ready_only_while_it_can_run_tasks(tmp_path):
    ready_file, seen = ReadyFile(tmp_path / "ready"), []
    for has_joined, trouble in [(False, ""), (True, ""), (True, "its disk is full")]:
        worker = Mock(
            **{"registered.is_set.return_value": has_joined, "trouble.return_value": trouble}
        )
        ready_file.update(_can_run_tasks(worker))
        seen.append((tmp_path / "ready").exists())
    assert seen == [False, True, False]
