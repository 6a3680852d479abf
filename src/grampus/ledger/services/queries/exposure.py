"""Reads why a service was stopped, if a rejection has done that."""

from __future__ import annotations

from grampus.ledger.runs.queries.queries import RunQueries


def why_stopped(queries: RunQueries, name: str) -> str | None:
    """Returns the reason if the last change of a stopped service was a rejection."""
    reason: str | None = queries.database.value(
        "SELECT CASE json_extract(event, '$.change') WHEN 'rejected'"
        " THEN json_extract(event, '$.reason') END FROM (SELECT CAST(data AS TEXT) AS event"
        " FROM service_event WHERE service = ? ORDER BY revision DESC LIMIT 1)",
        (name,),
    )
    return reason
