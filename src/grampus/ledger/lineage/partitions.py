"""Finds the versions that wrote the partitions which tasks have read."""

from __future__ import annotations

from grampus.ledger.datasets.queries import UseView
from grampus.ledger.runs.partition_rows import read_given_partitions
from grampus.ledger.runs.queries.queries import RunQueries

_USERS = """
SELECT r.workflow, r.version, u.idx FROM dataset_use u JOIN run r ON r.id = u.run
WHERE u.run = ? AND u.name = ? AND u.version = ? AND u.idx >= 0
"""


def read_source_versions(queries: RunQueries, run: str, use: UseView) -> list[int]:
    """Returns them with the newest first. Without partitions, it is the version that was read."""
    db = queries.database
    users = db.query(_USERS, (run, use.name, use.version))
    for workflow, version, index in users:
        graph = queries.graph(workflow, version)
        if graph is not None and graph.label(index) == use.task:
            given = read_given_partitions(db, run, graph, index, use.name, is_write=use.writes)
            if given is not None:
                return sorted({each.version for each in given}, reverse=True)
    return [use.version]
