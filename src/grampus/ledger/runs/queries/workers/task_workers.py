"""Finds the workers on which a task has failed, or on which the elements of a `map` have run."""

from __future__ import annotations

from collections import Counter

from grampus.domain.flow.elements import element_index
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

#: How many attempts of a `map` are looked at.
MAX_ATTEMPTS = 1_000
_FAILED_ELEMENTS = """
SELECT s.name, s.leased FROM element e
CROSS JOIN attempt a ON a.run = e.run AND a.task = e.idx AND a.attempt = e.attempt
CROSS JOIN session s ON s.id = a.session
WHERE e.run = ? AND e.idx >= ? AND e.idx < ? AND e.state IN ('FAILED', 'TIMED_OUT')
ORDER BY e.idx LIMIT ?
"""
_LAST_ELEMENTS = """
SELECT s.name FROM attempt a CROSS JOIN session s ON s.id = a.session
WHERE a.run = ? AND a.task >= ? AND a.task < ? ORDER BY a.task DESC LIMIT ?
"""
_LAST_ATTEMPT = """
SELECT s.name, s.leased AND a.state IN ('FAILED', 'TIMED_OUT', 'LOST')
FROM attempt a CROSS JOIN session s ON s.id = a.session
WHERE a.run = ? AND a.task = ? AND a.ended <= coalesce(?, a.ended) ORDER BY a.attempt DESC LIMIT 1
"""


def read_map_workers(db: Database, run: str, index: int, *, has_failed: bool) -> tuple[str, ...]:
    """Returns the workers of the failed elements, or else of the last ones, most frequent first."""
    sql = _FAILED_ELEMENTS if has_failed else _LAST_ELEMENTS
    rows = db.query(sql, (run, element_index(index, 0), element_index(index + 1, 0), MAX_ATTEMPTS))
    return tuple(name for name, _ in Counter(row[0] for row in rows).most_common())


def read_failed_worker(
    db: Database, graph: Graph, run: str, task: str, until: int | None = None
) -> str:
    """Returns the worker that the error of a task or element came from, as of the time `until`.
    Returns "" on a single node, and for a gang, whose error names its member's worker."""
    index = graph.find(task)
    if index is None or index in graph.gangs:
        return ""
    if index in graph.maps:
        elements = element_index(index, 0), element_index(index + 1, 0)
        row = db.one(_FAILED_ELEMENTS, (run, *elements, 1))
    else:
        row = db.one(_LAST_ATTEMPT, (run, index, until))
    return str(row[0]) if row and row[1] else ""
