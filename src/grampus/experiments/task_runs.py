"""Turns what a task has written to its metrics stream into a run of its workflow's experiment.

It writes the rows itself, because a stream may have names that MLflow's requests would refuse.
"""

from __future__ import annotations

import hashlib
import math
import sys
from functools import partial
from typing import Any

import msgspec

from grampus.domain.secrets.url_passwords import hide_passwords
from grampus.domain.tracking.metric_lines import SYSTEM, Point, StreamReader
from grampus.domain.tracking.mlflow_address import (
    ATTEMPT_TAG,
    JOINED_TAG,
    LEFT_OPEN_TAG,
    RESUMED_TAG,
    attempt_name,
)
from grampus.domain.tracking.summary import param_text
from grampus.domain.training.outcome import Summary
from grampus.experiments.database import Database
from grampus.experiments.messages import ARTIFACTS
from grampus.experiments.resumed_runs import update_latest
from grampus.experiments.sweep_params import add_sweep_params
from grampus.ledger.experiments.queries import Curves

_STATUS = {"SUCCEEDED": "FINISHED", "CANCELLED": "KILLED"}
#: A longer field of an element is data, and only its beginning becomes a param.
_MAX_FIELD = 16 * 1024
_POINT = "(run_uuid, key, step, timestamp, value, is_nan) VALUES (?, ?, ?, ?, ?, ?)"
#: The open runs that an attempt has started and nobody has resumed, or that it has resumed last.
_OPEN_RUNS = f"""
WITH held (run_uuid, holder) AS (
    SELECT run_uuid, a.value FROM tags r INDEXED BY grampus_tags_by_job
    CROSS JOIN tags t USING (run_uuid) CROSS JOIN tags a USING (run_uuid)
    WHERE r.key = 'grampus.run' AND r.value = ? AND t.key = 'grampus.task' AND t.value = ?
        AND a.key = '{ATTEMPT_TAG}' AND a.value = ?
        AND NOT EXISTS (SELECT 1 FROM tags WHERE run_uuid = r.run_uuid AND key = '{RESUMED_TAG}')
    UNION ALL SELECT run_uuid, value FROM tags WHERE key = '{RESUMED_TAG}' AND value = ?
)
SELECT run_uuid FROM held CROSS JOIN runs USING (run_uuid) WHERE status = 'RUNNING' OR holder IN (
    SELECT value FROM tags WHERE run_uuid = held.run_uuid AND key = '{LEFT_OPEN_TAG}')
"""


def add_attempt(db: Database, store: Any, attempt: Curves, stream: bytes) -> None:
    """Adds an attempt to the run of its task. `store` is MLflow's."""
    # A task that succeeds may have started a run for later tasks to finish.
    interrupted = [] if attempt.state == "SUCCEEDED" else _end_open_runs(db, attempt)
    of_run, of_trial = _given_params(attempt)
    if of_trial:
        add_sweep_params(db, attempt.run, attempt.task, of_trial)
    if not attempt.summary:
        return
    id = hashlib.sha256(f"{attempt.run}/{attempt.task}".encode()).hexdigest()[:32]
    reader = StreamReader()
    curves = reader.curves(stream.splitlines(), partial(_last_step, db, id))
    for run in interrupted:
        _add_unsent(db, run, curves, reader.tags)
    if not stream:
        summary = msgspec.msgpack.decode(attempt.summary, type=Summary)
        curves = {
            name: [Point(each.step or 0, each.last, None, 0)]
            for name, each in summary.metrics.items()
        }
        reader.params = summary.params
        reader.tags["grampus.warning"] = "the curves were lost: these are only the last values"
    if (relayed := _relayed_names(db, attempt, id, reader.tags)) is not None:
        curves = {name: points for name, points in curves.items() if _is_new(name, relayed)}
        if not curves:
            return
    name = f"{attempt.run}/{attempt.task}"
    _add_run(db, store, attempt, id, name)
    tags = {
        "mlflow.runName": name, "grampus.run": attempt.run, "grampus.task": attempt.task,
        "grampus.workflow": attempt.workflow,
    }  # fmt: skip
    params = of_run | of_trial | reader.params
    for table, values in (("tags", reader.tags | tags), ("params", params)):
        db.sql.executemany(
            f"INSERT INTO {table} (run_uuid, key, value) VALUES (?, ?, ?)"
            " ON CONFLICT (key, run_uuid) DO UPDATE SET value = excluded.value",
            [(id, key, _text(value)) for key, value in values.items()],
        )
    for key, points in curves.items():
        # An attempt that goes back to an earlier step replaces what came after that step.
        db.sql.execute(
            "DELETE FROM metrics WHERE run_uuid = ? AND key = ? AND step >= ?",
            (id, key, points[0].step),
        )
        db.sql.execute("DELETE FROM latest_metrics WHERE run_uuid = ? AND key = ?", (id, key))
        rows = [
            (id, key, each.step, each.at or attempt.ended, *_stored(each.value)) for each in points
        ]
        db.sql.executemany(f"INSERT OR IGNORE INTO metrics {_POINT}", rows)
        db.sql.execute(f"INSERT INTO latest_metrics {_POINT}", rows[-1])
    db.sql.commit()


def _last_step(db: Database, run: str, name: str) -> int:
    sql = "SELECT step FROM latest_metrics WHERE run_uuid = ? AND key = ?"
    return max(db.column(sql, run, name), default=-1)


def _given_params(attempt: Curves) -> tuple[dict[str, Any], dict[str, str]]:
    """Returns the params of the run and the fields of the element, as `run metrics` names them."""
    try:
        given = hide_passwords(msgspec.json.decode(attempt.params))
    except (ValueError, RecursionError):  # One odd element must not hold up all later tasks.
        return {}, {}
    params, item = given if isinstance(given, list) else (given, {})
    fields = item if isinstance(item, dict) else {"item": item}
    return params, {name: _short_text(value) for name, value in fields.items()}


def _short_text(value: object) -> str:
    text = _text(value)
    return text if len(text) <= _MAX_FIELD else param_text(text)


def _end_open_runs(db: Database, attempt: Curves) -> list[str]:
    """Returns their IDs."""
    name = attempt_name(attempt.run, attempt.task, attempt.attempt)
    ids = db.column(_OPEN_RUNS, attempt.run, attempt.task, str(attempt.attempt), name)
    for id in ids:
        db.sql.execute(
            "UPDATE runs SET status = ?, end_time = ? WHERE run_uuid = ?",
            (_STATUS.get(attempt.state, "FAILED"), attempt.ended, id),
        )
        if attempt.state == "LOST":
            db.sql.execute(
                "INSERT OR IGNORE INTO tags (run_uuid, key, value) VALUES (?, ?, ?)",
                (id, "grampus.warning", "the worker was lost, so the last values may be missing"),
            )
    db.sql.commit()
    return ids


def _add_unsent(
    db: Database, run: str, curves: dict[str, list[Point]], tags: dict[str, Any]
) -> None:
    """Adds the last points of a killed attempt, so that a resumed curve has no gap."""
    own = db.column("SELECT value FROM tags WHERE run_uuid = ? AND key = 'grampus.prefix'", run)
    prefix = tags.get(JOINED_TAG + run, own[0] if own else "")
    latest = "SELECT key, step, timestamp FROM latest_metrics WHERE run_uuid = ?"
    for key, step, at in db.sql.execute(latest, (run,)).fetchall():
        rows = [
            (run, key, point.step, point.at, *_stored(point.value))
            for point in curves.get(f"{prefix}{key}", ())
            if point.step > step and (point.at or 0) >= at
        ]
        if rows:
            db.sql.executemany(f"INSERT OR IGNORE INTO metrics {_POINT}", rows)
            update_latest(db, run, key)
    db.sql.commit()


def _add_run(db: Database, store: Any, attempt: Curves, id: str, name: str) -> None:
    found = db.column("SELECT experiment_id FROM experiments WHERE name = ?", attempt.workflow)
    experiment = found[0] if found else store.create_experiment(attempt.workflow)
    db.sql.execute(
        "INSERT INTO runs (run_uuid, name, user_id, status, start_time, end_time, lifecycle_stage,"
        " artifact_uri, experiment_id) VALUES (?, ?, '', ?, ?, ?, 'active', ?, ?) ON CONFLICT"
        " (run_uuid) DO UPDATE SET status = excluded.status, end_time = excluded.end_time",
        (
            id, name, _STATUS.get(attempt.state, "FAILED"), attempt.started, attempt.ended,
            f"{ARTIFACTS}{experiment}/{id}/artifacts", experiment,
        ),
    )  # fmt: skip


def _relayed_names(db: Database, attempt: Curves, id: str, tags: dict[str, Any]) -> set[str] | None:
    """Returns the names in the stream that the task's MLflow runs already have, if it has runs."""
    names = db.column(
        "SELECT coalesce(p.value, '') || m.key FROM tags r INDEXED BY grampus_tags_by_job"
        " CROSS JOIN tags t USING (run_uuid) LEFT JOIN latest_metrics m USING (run_uuid)"
        " LEFT JOIN tags p ON p.run_uuid = r.run_uuid AND p.key = 'grampus.prefix'"
        " WHERE r.key = 'grampus.run' AND r.value = ? AND t.key = 'grampus.task' AND t.value = ?"
        " AND r.run_uuid != ?",
        attempt.run, attempt.task, id,
    )  # fmt: skip
    for key, prefix in tags.items():
        if key.startswith(JOINED_TAG):
            query = "SELECT key FROM latest_metrics WHERE run_uuid = ?"
            keys = db.column(query, key.removeprefix(JOINED_TAG))
            names += [None, *(f"{prefix}{each}" for each in keys)]
    return set(names) if names else None


def _is_new(name: str, relayed: set[str]) -> bool:
    # The stream calls the metrics `step` and `at` `step_` and `at_`.
    return not name.startswith(SYSTEM) and relayed.isdisjoint((name, name.removesuffix("_")))


def _text(value: object) -> str:
    return value if isinstance(value, str) else msgspec.json.encode(value).decode()


def _stored(value: float) -> tuple[float, bool]:
    """Returns the columns `value` and `is_nan`."""
    if math.isnan(value):
        return 0.0, True
    return max(-sys.float_info.max, min(value, sys.float_info.max)), False
