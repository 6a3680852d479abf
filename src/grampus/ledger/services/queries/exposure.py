"""Reads which services are open to the network, and which were stopped for that."""

from __future__ import annotations

from grampus.domain.service import EXPOSED
from grampus.ledger.runs.queries.queries import RunQueries


def list_exposed(queries: RunQueries) -> list[str]:
    """Returns the services that may be open only because an earlier release has published them."""
    rows = queries.database.query(
        "SELECT DISTINCT p.service FROM replica p"
        " CROSS JOIN attempt a ON a.run = p.run AND a.ended IS NULL"
        " CROSS JOIN endpoint e ON e.session = a.session AND e.n = a.n"
        " WHERE p.stopping IS NULL AND instr(e.reason, ?) = 1 ORDER BY p.service",
        (EXPOSED,),
    )
    return [name for (name,) in rows]


def why_stopped(queries: RunQueries, name: str) -> str | None:
    """Returns the reason if the last change of a stopped service was a rejection."""
    reason: str | None = queries.database.value(
        "SELECT CASE json_extract(event, '$.change') WHEN 'rejected'"
        " THEN json_extract(event, '$.reason') END FROM (SELECT CAST(data AS TEXT) AS event"
        " FROM service_event WHERE service = ? ORDER BY revision DESC LIMIT 1)",
        (name,),
    )
    return reason
