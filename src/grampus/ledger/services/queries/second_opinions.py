"""Finds out whether another version can be asked about the requests that a model refuses."""

from __future__ import annotations

from grampus.domain.service import UNCHECKED_REFUSALS
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.findings import list_findings
from grampus.ledger.services.queries.preflights import compares_answers


def has_second_opinions(queries: RunQueries, name: str, version: int) -> bool:
    graph = queries.graph(name, version)
    endpoint = None if graph is None else graph.tasks[0].endpoint
    may_ask = endpoint is not None and endpoint.repeat
    return may_ask and compares_answers(queries, name, version)


def has_repeated_steps(queries: RunQueries, name: str, version: int) -> bool:
    sql = "SELECT is_repeated FROM service_probation WHERE service = ? AND version = ?"
    return bool(queries.database.value(sql, (name, version)))


def may_warn_of_refusals(queries: RunQueries, name: str, version: int) -> bool:
    return (
        compares_answers(queries, name, version)
        and not has_repeated_steps(queries, name, version)
        and UNCHECKED_REFUSALS not in list_findings(queries.database, name, version)
    )


def may_repeat_steps(queries: RunQueries, name: str, version: int) -> bool:
    """Only the newest version can be in steps."""
    return (
        version == queries.database.value("SELECT version FROM service WHERE name = ?", (name,))
        and has_second_opinions(queries, name, version)
        and not has_repeated_steps(queries, name, version)
    )
