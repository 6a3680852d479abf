"""Gives the writers from before the upgrade the options that keep their meaning."""

from __future__ import annotations

from grampus.domain.datasets.options import uses_of, write_in_full
from grampus.domain.workflow import Workflow
from grampus.ledger.runs.dataset_rows import latest_key
from grampus.ledger.runs.earlier_versions import is_earlier_version
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import read_shape
from grampus.storage.sqlite import Database


def find_built_on(db: Database, workflow: Workflow) -> list[str]:
    """Returns the partitioned datasets that any of its tasks writes without `replace`."""
    uses = (use for task in workflow.tasks for use in uses_of(task))
    named = {(x.dataset, bool(x.partitions)) for x in uses if x.is_write and not x.replaces}
    return sorted({x for x, is_named in named if is_named or read_shape(db, latest_key(db, x, ""))})


def writes_latest(db: Database, graph: Graph, index: int, name: str) -> bool:
    """The other writers of that dataset count too, because one may build on what they replace."""
    if name in graph.written_as_latest(index):
        return True
    is_earlier = is_earlier_version(db, graph.workflow.name, graph.version)
    return is_earlier and name in find_built_on(db, graph.workflow)


def allows_empty(db: Database, graph: Graph, index: int, name: str) -> bool:
    is_allowed = write_in_full(graph.task(index).writes[name]).allow_empty
    return is_allowed or is_earlier_version(db, graph.workflow.name, graph.version)
