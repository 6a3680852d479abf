"""Finds the pauses that end next, and the schedules of a project."""

from __future__ import annotations

from grampus.ledger.runs.apply.rows.pause_rows import Kind
from grampus.ledger.runs.queries.queries import RunQueries

_ENDS = """
SELECT paused_until, 'schedule', workflow FROM schedule WHERE paused_until IS NOT NULL UNION ALL
SELECT paused_until, 'workflow', name FROM workflow WHERE paused_until IS NOT NULL
ORDER BY 1, 2, 3 LIMIT ?
"""
_OF_PROJECT = """
SELECT s.workflow FROM schedule s JOIN source_member m
ON m.workflow = substr(s.workflow, 1, instr(s.workflow || '/', '/') - 1)
WHERE m.source = ? ORDER BY s.workflow
"""


def list_ends(queries: RunQueries, limit: int) -> list[tuple[int, Kind, str]]:
    """Returns the end, kind and name of pauses, the earliest first."""
    return queries.database.query(_ENDS, (limit,))


def schedules_of_project(queries: RunQueries, project: str) -> tuple[str, ...]:
    return tuple(name for (name,) in queries.database.query(_OF_PROJECT, (project,)))
