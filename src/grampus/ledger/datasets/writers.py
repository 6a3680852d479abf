"""Queries about the tasks that write datasets."""

from __future__ import annotations

from collections.abc import Set

from grampus.ledger.runs.queries.queries import RunQueries


def find_written(queries: RunQueries, names: Set[str]) -> set[str]:
    """Returns those of the datasets that the newest version of some workflow writes."""
    rows = queries.database.query(
        "SELECT name, version FROM workflow w JOIN workflow_version v USING (name, version)"
        " WHERE NOT w.deleted AND instr(v.content, ?)",
        (b'"writes":',),
    )
    graphs = filter(None, (queries.graph(name, version) for name, version in list(rows)))
    tasks = (task for graph in graphs for task in graph.tasks)
    return {name for task in tasks for name in task.writes if name in names}


def has_undone_writes(queries: RunQueries, run: str) -> bool:
    """Returns True if an attempt of one of the run's writers has ended without success."""
    return bool(
        queries.database.one(
            "SELECT 1 FROM dataset_use u JOIN attempt a ON a.run = u.run AND a.task = u.idx"
            " WHERE u.run = ? AND u.writes"
            " AND a.state IN ('FAILED', 'TIMED_OUT', 'CANCELLED', 'LOST') LIMIT 1",
            (run,),
        )
    )
