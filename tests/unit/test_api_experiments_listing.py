"""The list of experiments is read page by page, from a snapshot, while logging goes on."""

import asyncio
import json
import sqlite3
from contextlib import closing
from types import SimpleNamespace

from grampus.api.experiments.listing import list_experiments
from grampus.experiments.views import listing
from tests.looped import looped

TABLES = """
PRAGMA journal_mode = WAL;
CREATE TABLE experiments (experiment_id, name, lifecycle_stage DEFAULT 'active');
CREATE TABLE runs (
    run_uuid, experiment_id, status, lifecycle_stage DEFAULT 'active', user_id, start_time
);
CREATE TABLE latest_metrics (run_uuid, key, value, is_nan);
INSERT INTO experiments (experiment_id, name) VALUES (1, 'seen'), (2, 'hidden');
INSERT INTO runs (run_uuid, experiment_id, status) VALUES ('a', 1, 'FINISHED'), ('b', 1, 'FAILED'),
    ('c', 2, 'FINISHED'), ('d', 1, 'FINISHED'), ('e', 1, 'FINISHED');
INSERT INTO latest_metrics VALUES ('a', 'loss', 1, 0), ('b', 'loss', 0, 0), ('c', 'loss', 9, 0),
    ('d', 'loss', 5, 0), ('e', 'loss', 3, 0), ('a', 'auc', 2, 0), ('e', 'auc', 0, 1);
"""


@looped
async def test_a_write_neither_waits_for_the_list_nor_tears_it(tmp_path, monkeypatch):
    monkeypatch.setattr(listing, "PAGE", 2)
    file, turn = tmp_path / "a copy?.db", asyncio.Lock()
    journal = SimpleNamespace(file=file, turn=lambda: turn, listing=asyncio.Lock())
    with closing(sqlite3.connect(file, check_same_thread=False)) as writer:
        writer.executescript(TABLES)

        def may(role, name):
            assert not turn.locked()
            writer.executescript("DELETE FROM runs")
            return name == "seen"

        (found,) = json.loads(await list_experiments(journal, SimpleNamespace(may=may)))
    assert (found["runs"], found["failed"]) == (4, 1)
    assert [[*each.values()] for each in found["metrics"]] == [["loss", 3, 1, 5], ["auc", 1, 2, 2]]
