"""Makes room in a run for what a resumed task logs. Its relay marks those points and params."""

from __future__ import annotations

from typing import Any

from grampus.domain.tracking.mlflow_address import REPLACES_FIELD
from grampus.experiments.database import Database

_CURVE = "FROM metrics INDEXED BY index_metrics_run_uuid_key_step WHERE run_uuid = ? AND key = ?"
_COLUMNS = "run_uuid, key, step, timestamp, value, is_nan"


def make_room(db: Database, run: str, batch: dict[str, Any]) -> None:
    """`batch` is the JSON of a `LogBatch`, because MLflow's parser drops the marks."""
    for param in batch.get("params") or ():
        if param.get(REPLACES_FIELD):
            db.sql.execute(
                "UPDATE params SET value = ? WHERE run_uuid = ? AND key = ?",
                (param.get("value", ""), run, param["key"]),
            )
    for point in batch.get("metrics") or ():
        if point.get(REPLACES_FIELD):
            _rewind(db, run, point["key"], int(point.get("step", 0)))
    db.sql.commit()


def _rewind(db: Database, run: str, name: str, step: int) -> None:
    """Deletes the points from a step on. Step 0 also stands for none, so it ends no curve."""
    if step:
        db.sql.execute(f"DELETE {_CURVE} AND step >= ?", (run, name, step))
    elif db.column(f"SELECT 1 {_CURVE} AND step > 0 LIMIT 1", run, name):
        db.sql.execute(f"DELETE {_CURVE} AND step = 0", (run, name))
    else:
        return
    update_latest(db, run, name)


def update_latest(db: Database, run: str, name: str) -> None:
    db.sql.execute("DELETE FROM latest_metrics WHERE run_uuid = ? AND key = ?", (run, name))
    db.sql.execute(
        f"INSERT INTO latest_metrics ({_COLUMNS}) SELECT {_COLUMNS} {_CURVE}"
        " ORDER BY step DESC, timestamp DESC LIMIT 1",
        (run, name),
    )
