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


def _outside(queries: RunQueries, source: str, workflows: Iterable[str]) -> list[str]:
    return [name for name in workflows if not source or source_of(queries, name) != source]
