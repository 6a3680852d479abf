"""Deletes old runs and logged models, unless a registered model comes from them."""

from __future__ import annotations

import json

from grampus.experiments.database import Database
from grampus.experiments.messages import ARTIFACTS, Expire
from grampus.experiments.registry import LIVE, reconcile

#: The sources of versions, the runs of the jobs that added versions, and the parents of them all.
_OLD_RUNS = f"""
WITH RECURSIVE kept (id) AS (
    SELECT run_id FROM model_versions WHERE {LIVE}
    UNION SELECT run_uuid FROM tags
        WHERE key = 'grampus.run' AND value IN (SELECT value FROM json_each(?))
    UNION SELECT value FROM tags JOIN kept ON run_uuid = id WHERE key = 'mlflow.parentRunId'
)
SELECT id, artifact_uri FROM runs JOIN grampus_age ON id = run_uuid
WHERE changed < ? AND id NOT IN (SELECT id FROM kept WHERE id IS NOT NULL) LIMIT 20
"""
_OLD_MODELS = f"""
SELECT id, artifact_location FROM logged_models JOIN grampus_age ON id = model_id
WHERE changed < ? AND NOT EXISTS (SELECT 1 FROM runs WHERE run_uuid = source_run_id)
    AND NOT EXISTS (SELECT 1 FROM model_versions WHERE {LIVE} AND instr(source, id)) LIMIT 20
"""
_INPUTS = "FROM inputs WHERE ? IN (source_id, destination_id)"


def expire(db: Database, asked: Expire) -> tuple[str, ...]:
    """Deletes a few, and returns the folders of their artifacts."""
    reconcile(db, asked.registry)
    runs = db.sql.execute(_OLD_RUNS, (json.dumps(asked.registry.runs), asked.before)).fetchall()
    for table in ("metrics", "latest_metrics", "params", "tags", "runs"):
        db.sql.executemany(f"DELETE FROM {table} WHERE run_uuid = ?", [(id,) for id, _ in runs])
    models = db.sql.execute(_OLD_MODELS, (asked.before,)).fetchall()
    db.sql.executemany("DELETE FROM logged_models WHERE model_id = ?", [(id,) for id, _ in models])
    for statement in (
        f"DELETE FROM input_tags WHERE input_uuid IN (SELECT input_uuid {_INPUTS})",
        f"DELETE {_INPUTS}",
        "DELETE FROM grampus_age WHERE id = ?",
    ):
        db.sql.executemany(statement, [(id,) for id, _ in runs + models])
    return tuple(
        uri.removeprefix(ARTIFACTS) for _, uri in runs + models if uri.startswith(ARTIFACTS)
    )
