"""The query about heartbeats, for `RunReaders.query`."""

from __future__ import annotations

from grampus.ledger.runs.queries.queries import RunQueries


def list_failures(queries: RunQueries) -> list[tuple[str, int, str]]:
    """Returns the failing heartbeats: name of the connection, time of the first failure, and
    error."""
    return list(
        queries.database.query(
            "SELECT connection, since, error FROM heartbeat_failure ORDER BY connection"
        )
    )
