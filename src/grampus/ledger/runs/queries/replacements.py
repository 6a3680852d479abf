"""Finds the rerun that has taken the place of a run. Needs apply version 10.

A rerun with other params is an experiment and replaces nothing, unless it counts for a date.
Neither does a trial, or a rerun that was cancelled before it started. A run that is retried after
its rerun counts again.
"""

from __future__ import annotations

from grampus.storage.sqlite import Database

#: The reruns of the row `run`, and the later reruns of its own source.
_REPLACEMENTS = """
FROM rerun e CROSS JOIN run later ON later.id = e.run
WHERE e.source IN (run.id, (SELECT source FROM rerun own WHERE own.run = run.id))
AND +later.seq > run.seq AND run.ended <= coalesce(later.ended, run.ended)
AND (later.params = run.params OR EXISTS (SELECT 1 FROM run_tick t WHERE t.run = later.id))
AND (later.state != 'CANCELLED' OR later.started IS NOT NULL)
AND NOT (SELECT trial FROM workflow_version v
    WHERE v.name = later.workflow AND v.version = later.version)
"""
#: SQL condition for a row of `run`.
IS_REPLACED = f"EXISTS (SELECT 1 {_REPLACEMENTS})"
_NEXT = f"SELECT (SELECT later.id {_REPLACEMENTS} ORDER BY later.seq DESC) FROM run WHERE id = ?"
_MAX_CHAIN = 100


def find_replacement(db: Database, run: str) -> str | None:
    """Follows reruns of reruns to the last one. Returns None if the run itself still counts."""
    found = None
    for _ in range(_MAX_CHAIN):
        if (later := db.value(_NEXT, (found or run,))) is None:
            break
        found = later
    return found
