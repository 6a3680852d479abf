"""Counts the unfinished runs of workflows."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.ledger.runs.queries.queries import RunQueries

_COUNT = (
    "SELECT count(*) FROM (SELECT 1 FROM run WHERE workflow = ?"
    " AND state IN ('QUEUED', 'RUNNING', 'PAUSED') LIMIT ?)"
)


def count_unfinished(queries: RunQueries, workflows: Iterable[str], limit: int) -> dict[str, int]:
    """Counts up to `limit` for each, without those that are being cancelled."""
    return {name: queries.database.value(_COUNT, (name, limit)) for name in workflows}
