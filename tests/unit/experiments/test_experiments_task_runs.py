"""How the attempts of a task become one run. The tables have only the columns that are written."""

import json
import sqlite3
import sys
from contextlib import closing

import pytest
from msgspec import msgpack
from msgspec.structs import replace

from grampus.domain.tracking.metric_lines import join_attempts
from grampus.domain.training.outcome import MetricSummary, Summary
from grampus.experiments.database import Database
from grampus.experiments.task_runs import add_attempt
from grampus.ledger.experiments.queries import Curves

POINT = "run_uuid, key, step, timestamp, value, is_nan"
TABLES = f"""
CREATE TABLE experiments (experiment_id PRIMARY KEY, name);
CREATE TABLE runs (run_uuid PRIMARY KEY, name, user_id, status, start_time, end_time,
    lifecycle_stage, artifact_uri, experiment_id);
CREATE TABLE metrics ({POINT}, PRIMARY KEY ({POINT}));
CREATE TABLE latest_metrics ({POINT}, PRIMARY KEY (key, run_uuid));
CREATE TABLE params (run_uuid, key, value, PRIMARY KEY (key, run_uuid));
CREATE TABLE tags (run_uuid, key, value, PRIMARY KEY (key, run_uuid));
CREATE TABLE logged_models (model_id PRIMARY KEY);
INSERT INTO experiments VALUES (1, 'w');
"""
RESUMED = b'{"resumed_metrics": true}'
FIRST = Curves(1, 1, "r", "fit", 1, "w", "FAILED", 10, 20, b"{}", b"summary", "", 0)


@pytest.fixture
def db(tmp_path):
    with closing(sqlite3.connect(tmp_path / "mlflow.db")) as sql:
        sql.executescript("PRAGMA synchronous = OFF;" + TABLES)
    db = Database(tmp_path / "mlflow.db")
    yield db
    db.sql.close()


def lines(steps, **values):
    return [json.dumps({"step": step, **values}).encode() for step in steps]


@pytest.mark.parametrize("steps", [[0], [1, 2], [3, 4], [4, 5], [2, 1], [None, None]])
def test_the_curves_of_a_resumed_task_are_those_that_its_run_shows(db, steps):
    streams = lines(range(4), loss=1.0, once=1.0), [RESUMED, *lines(steps, loss=2.0)]
    second = replace(FIRST, n=2, attempt=2, state="SUCCEEDED", started=30, ended=40)
    for attempt, stream in zip((FIRST, second), streams, strict=True):
        add_attempt(db, None, attempt, b"\n".join(stream))
    for name, points in join_attempts(dict(enumerate(streams))).items():
        curve = [(each.step, each.value) for each in points]
        for table, expected in ("metrics", curve), ("latest_metrics", curve[-1:]):
            query = f"SELECT step, value FROM {table} WHERE key = ? ORDER BY step"
            assert db.sql.execute(query, (name,)).fetchall() == expected
    runs = db.sql.execute("SELECT name, status, start_time, end_time FROM runs")
    assert runs.fetchall() == [("r/fit", "FINISHED", 10, 40)]


def rows(db, query):
    return sorted(db.sql.execute(query))


def client_run(db, id, status="RUNNING", metrics=(), **tags):
    """Adds a run that MLflow's client has started in the first attempt."""
    db.sql.execute("INSERT INTO runs (run_uuid, status) VALUES (?, ?)", (id, status))
    for key, value in ({"run": "r", "task": "fit", "attempt": "1"} | tags).items():
        db.sql.execute("INSERT INTO tags VALUES (?, ?, ?)", (id, f"grampus.{key}", value))
    for key in metrics:
        db.sql.execute("INSERT INTO latest_metrics VALUES (?, ?, 0, 0, 1.0, 0)", (id, key))


@pytest.mark.parametrize(
    ("state", "ended", "warned"),
    [
        ("SUCCEEDED", [], []),
        ("FAILED", [("own", "FAILED", 20)], []),
        ("CANCELLED", [("own", "KILLED", 20)], []),
        ("LOST", [("own", "FAILED", 20)], [("own",)]),
    ],
)
def test_an_attempt_ends_only_the_runs_that_it_has_left_open(db, state, ended, warned):
    client_run(db, "own")
    client_run(db, "finished", "FINISHED")
    for tag in ("run", "task", "attempt"):
        client_run(db, f"of another {tag}", **{tag: "2"})
    add_attempt(db, None, replace(FIRST, state=state, summary=b""), b"")
    assert rows(db, "SELECT run_uuid, status, end_time FROM runs WHERE end_time") == ended
    assert rows(db, "SELECT run_uuid FROM tags WHERE key = 'grampus.warning'") == warned


def test_a_resumed_run_ends_with_the_attempt_that_has_resumed_it_last(db):
    client_run(db, "given away", resumed_by="other/fit/1")
    client_run(db, "taken", run="other", resumed_by="r/fit/1")
    client_run(db, "left open", "FINISHED", run="other", resumed_by="r/fit/1", left_open="r/fit/1")
    client_run(db, "ended", "FINISHED", run="other", resumed_by="r/fit/1", left_open="1")
    add_attempt(db, None, replace(FIRST, summary=b""), b"")
    assert rows(db, "SELECT run_uuid FROM runs WHERE end_time") == [("left open",), ("taken",)]


@pytest.mark.parametrize(
    ("tags", "expected"),
    [
        ({}, ["a/loss", "new"]),
        ({"prefix": "a/"}, ["loss", "new", "step_"]),
        ({"run": "other"}, ["a/loss", "loss", "new", "step_", "system/cpu"]),
        ({"task": "other"}, ["a/loss", "loss", "new", "step_", "system/cpu"]),
    ],
)
def test_curves_that_the_tasks_own_runs_have_are_not_doubled(db, tags, expected):
    client_run(db, "client", metrics=["loss", "step"], **tags)
    names = dict.fromkeys(["loss", "a/loss", "step_", "new", "system/cpu"], 1.0)
    add_attempt(db, None, FIRST, *lines([0], **names))
    assert sorted(db.column("SELECT key FROM metrics")) == expected


def test_a_task_without_curves_of_its_own_gets_no_second_run(db):
    client_run(db, "client", metrics=["loss"])
    add_attempt(db, None, FIRST, *lines([0], loss=1.0))
    assert db.column("SELECT run_uuid FROM runs") == ["client"]


def test_each_task_of_each_run_keeps_its_own_curves(db):
    for n, attempt in enumerate([FIRST, replace(FIRST, run="b"), replace(FIRST, task="b")]):
        add_attempt(db, None, attempt, *lines([0], loss=n))
    for table in ("metrics", "latest_metrics"):
        found = rows(db, f"SELECT value, name FROM {table} JOIN runs USING (run_uuid)")
        assert found == [(0, "r/fit"), (1, "b/fit"), (2, "r/b")]


def test_the_summary_stands_in_for_a_lost_stream(db):
    last = {"a": 2.0, "b": float("nan"), "c": float("-inf")}
    summary = Summary({key: MetricSummary(x, 1.0, 3.0, 7) for key, x in last.items()}, {"p": "own"})
    params = b'{"p": "of the run", "q": [true]}'
    add_attempt(db, None, replace(FIRST, summary=msgpack.encode(summary), params=params), b"")
    assert rows(db, "SELECT key, step, timestamp, value, is_nan FROM metrics") == [
        ("a", 7, 20, 2, False), ("b", 7, 20, 0, True), ("c", 7, 20, -sys.float_info.max, False),
    ]  # fmt: skip
    assert rows(db, "SELECT key, value FROM params") == [("p", "own"), ("q", "[true]")]
    assert "grampus.warning" in db.column("SELECT key FROM tags")
