"""Gives the runs that a trial has started with MLflow's client the values of its sweep.

Rule: what the code logs itself always wins. MLflow refuses to change a param, so the values are
added after the attempt, and give way if a resumed run logs them later.
"""

from __future__ import annotations

import json
from typing import Any

from grampus.domain.tracking.mlflow_address import SWEEP_TAG, read_sweep_tag
from grampus.experiments.database import Database

_RUNS_OF_TASK = (
    "SELECT run_uuid FROM tags r INDEXED BY grampus_tags_by_job CROSS JOIN tags t USING (run_uuid)"
    " WHERE r.key = 'grampus.run' AND r.value = ? AND t.key = 'grampus.task' AND t.value = ?"
)


def add_sweep_params(db: Database, run: str, task: str, params: dict[str, str]) -> None:
    for id in db.column(_RUNS_OF_TASK, run, task):
        logged = db.column("SELECT key FROM params WHERE run_uuid = ?", id)
        if missing := params.keys() - logged:
            rows = [(id, key, params[key]) for key in sorted(missing)]
            db.sql.executemany("INSERT INTO params (run_uuid, key, value) VALUES (?, ?, ?)", rows)
            _mark(db, id, _added(db, id) | missing)
    db.sql.commit()


def give_way(db: Database, message: Any) -> None:
    """Gives added params the values that a `LogParam` or `LogBatch` is about to log."""
    id = message.run_id or getattr(message, "run_uuid", "")
    logged = {each.key: each.value for each in getattr(message, "params", [message])}
    added = _added(db, id) if logged else set()
    if replaced := added & logged.keys():
        rows = [(logged[key], id, key) for key in sorted(replaced)]
        db.sql.executemany("UPDATE params SET value = ? WHERE run_uuid = ? AND key = ?", rows)
        _mark(db, id, added - replaced)
        db.sql.commit()


def _added(db: Database, id: str) -> set[str]:
    found = db.column("SELECT value FROM tags WHERE run_uuid = ? AND key = ?", id, SWEEP_TAG)
    return read_sweep_tag(found[0] if found else None)


def _mark(db: Database, id: str, names: set[str]) -> None:
    db.sql.execute(
        "INSERT INTO tags (run_uuid, key, value) VALUES (?, ?, ?)"
        " ON CONFLICT (key, run_uuid) DO UPDATE SET value = excluded.value",
        (id, SWEEP_TAG, json.dumps(sorted(names))),
    )
