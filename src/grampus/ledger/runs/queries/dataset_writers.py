"""Finds the published workflows that write a dataset."""

from __future__ import annotations

from grampus.domain.workflow import Workflow
from grampus.ledger.runs.dataset_flow.ordering import plan_ordering
from grampus.ledger.runs.queries.queries import RunQueries

_MAY_WRITE = """
SELECT name, version FROM workflow w JOIN workflow_version v USING (name, version)
WHERE NOT w.deleted AND (instr(v.content, ?) OR instr(v.content, ?)) ORDER BY name
"""
_STARTS = b'"type":"workflow"'


def find_writing_workflows(queries: RunQueries, dataset: str) -> list[Workflow]:
    """Includes those whose sub-workflows write it."""
    db, found = queries.database, []
    for name, version in db.query(_MAY_WRITE, (f'"{dataset}'.encode(), _STARTS)):
        graph = queries.graph(name, version)
        ordering = graph and plan_ordering(db, queries.graph, graph)
        if graph and ordering and dataset in ordering.writes:
            found.append(graph.workflow)
    return found
