"""Finds the writers of a dataset that belong to another project. Names of datasets are global, so
a test copy of a workflow, or a common name such as `state`, can reach somebody's real data."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.datasets.latest import written_by
from grampus.ledger.datasets.users import find_users
from grampus.ledger.deployments.queries import source_of, version_before
from grampus.ledger.runs.queries.queries import RunQueries


def find_other_writers(
    queries: RunQueries, dataset: str, source: str, own: Collection[str]
) -> list[str]:
    """Returns the published writers, apart from those in `own` and in the project `source`."""
    writers = (each.workflow for each in find_users(queries, dataset, ALL_NAMES) if each.writes)
    return _outside(queries, source, (name for name in writers if name not in own))


def read_written(queries: RunQueries, workflow: str, version: int | None) -> set[str]:
    graph = None if version is None else queries.graph(workflow, version)
    return {name for task in (graph.tasks if graph else ()) for name in written_by(task)}


def read_inherited(queries: RunQueries, renamed_from: str) -> set[str]:
    """Returns what a workflow has written under its old name, so that it doesn't count as new."""
    return read_written(queries, renamed_from, version_before(queries, renamed_from, 2**31))


def is_joining(queries: RunQueries, run: str, workflow: str, dataset: str) -> bool:
    """Returns True if this run is its workflow's first to write a dataset that only other projects
    have written. A sub-run counts as part of its parent."""
    db = queries.database
    for table in ("dataset_write WHERE", "dataset_version WHERE trial = '' AND"):
        if db.one(f"SELECT 1 FROM {table} name = ? AND workflow = ? LIMIT 1", (dataset, workflow)):
            return False
    if db.one("SELECT 1 FROM origin WHERE run = ? AND owner != ''", (run,)):
        return False
    earlier = (
        "SELECT 1 FROM dataset_use u CROSS JOIN run r ON r.id = u.run WHERE u.name = ? AND u.writes"
        " AND r.workflow = ? AND r.state = 'SUCCEEDED'"
        " AND NOT EXISTS (SELECT 1 FROM trial_run WHERE run = r.id) LIMIT 1"
    )
    if db.one(earlier, (dataset, workflow)):
        return False
    rows = db.query(
        "SELECT DISTINCT v.workflow FROM dataset_version v CROSS JOIN workflow w"
        " ON w.name = v.workflow WHERE v.name = ? AND v.trial = '' AND NOT w.deleted",
        (dataset,),
    )
    writers = [name for (name,) in rows]
    return bool(writers) and _outside(queries, source_of(queries, workflow), writers) == writers


def _outside(queries: RunQueries, source: str, workflows: Iterable[str]) -> list[str]:
    return [name for name in workflows if not source or source_of(queries, name) != source]
