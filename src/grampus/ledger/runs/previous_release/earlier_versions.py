"""Applies the versions from before 0.8 as apply version 15 does, until the raise converts them.

Their definitions are still stored with the marks of 0.8, and the table `earlier_version` says
which of them only warn where today's workflows fail.
"""

from __future__ import annotations

from grampus.domain.datasets.options import uses_of
from grampus.ledger.apply_versions import CONVERTED_VERSION
from grampus.ledger.runs.dataset_rows import latest_key
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import read_shape
from grampus.storage.sqlite import Database


def is_earlier_version(db: Database, workflow: str, version: int) -> bool:
    if db.value("SELECT value FROM meta WHERE key = 'apply_version'") >= CONVERTED_VERSION:
        return False
    sql = "SELECT 1 FROM earlier_version WHERE name = ? AND version >= ?"
    return db.one(sql, (workflow, version)) is not None


def only_warns(db: Database, run: str) -> bool:
    return is_earlier_version(db, *db.one("SELECT workflow, version FROM run WHERE id = ?", (run,)))


def implies_allow_empty(db: Database, graph: Graph) -> bool:
    return is_earlier_version(db, graph.workflow.name, graph.version)


def implies_latest(db: Database, graph: Graph, name: str) -> bool:
    """Returns True if an earlier version builds on the newest partitions of a dataset."""
    if not is_earlier_version(db, graph.workflow.name, graph.version):
        return False
    uses = (use for task in graph.workflow.tasks for use in uses_of(task))
    writes = [use for use in uses if use.is_write and use.dataset == name and not use.replaces]
    if any(use.partitions for use in writes):
        return True
    return bool(writes) and read_shape(db, latest_key(db, name, "")) is not None
