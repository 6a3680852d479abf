"""How the attempts of a task become one run. The tables have only the columns that are written."""

import json
import sqlite3
from contextlib import closing

import pytest
from msgspec.structs import replace

from grampus.domain.tracking.metric_lines import StreamReader, join_attempts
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


@pytest.mark.parametrize("steps", [[0], [1, 2], [3, 4], [4, 5], [2, 1]])
def test_the_curves_of_a_resumed_task_are_those_that_its_run_shows(db, steps):
    streams = lines(range(4), loss=1.0, once=1.0), lines(steps, loss=2.0)
    second = replace(FIRST, n=2, attempt=2, state="SUCCEEDED", started=30, ended=40)
    for attempt, stream in zip((FIRST, second), streams, strict=True):
        add_attempt(db, None, attempt, b"\n".join(stream))
    for name, points in join_attempts(StreamReader().points(each) for each in streams).items():
        curve = [(each.step, each.value) for each in points]
        for table, expected in ("metrics", curve), ("latest_metrics", curve[-1:]):
            query = f"SELECT step, value FROM {table} WHERE key = ? ORDER BY step"
            assert db.sql.execute(query, (name,)).fetchall() == expected
    runs = db.sql.execute("SELECT name, status, start_time, end_time FROM runs")
    assert runs.fetchall() == [("r/fit", "FINISHED", 10, 40)]
