"""Turns what a task has written into a version, by the rules for its date if it has one."""

from __future__ import annotations

from grampus.domain.datasets.versions import Change, unpack_hashes
from grampus.domain.schedules.outdated import OVERRULED
from grampus.ledger.runs.apply.datasets.dated_commits import (
    commit_stacks,
    plan_commit,
    plan_withdrawal,
)
from grampus.ledger.runs.apply.datasets.handing_on import leave
from grampus.ledger.runs.apply.datasets.partition_commits import Commit, add_partitions
from grampus.ledger.runs.apply.datasets.replaced_versions import add_replacement
from grampus.ledger.runs.apply.datasets.versions import Source, add_version
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.dated_writers import DatedWriter, find_dated_writer
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_flow.inputs import END
from grampus.ledger.runs.dataset_flow.ordering import read_ordering
from grampus.ledger.runs.dataset_flow.replacements import find_own_version, read_replacer
from grampus.ledger.runs.dataset_rows import VersionKey, latest_key, read_given
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import read_shape

_UNMARK = """
DELETE FROM run_link WHERE run = ?1 AND via = ?2
AND (used = ?3 OR used > ?3 || '/' AND used < ?3 || '0')
"""


def commit_partitions(
    tx: RunTransaction, run: str, index: int, commit: Commit, source: Source
) -> int | None:
    """Returns the new version, or None if nothing has changed."""
    if (writer := _begin(tx, run, index, commit.name)) is None:
        return add_partitions(tx, commit, source)
    plan = plan_commit(tx.db, writer, commit)
    return commit_stacks(tx, writer.layer, commit._replace(changes={}), plan, source)


def commit_whole(
    tx: RunTransaction, run: str, index: int, change: Change, source: Source
) -> int | None:
    """Does the same for an unpartitioned dataset."""
    db, name = tx.db, change.dataset
    writer, line = _begin(tx, run, index, name), line_of(db, run)
    if change.content is None:
        return None
    files = change.content, unpack_hashes(change.blobs)
    if writer is not None and writer.layer.replaces:
        return add_replacement(tx, writer.layer, name, line, files, source)
    base = read_given(db, run, index, name)
    replacer = writer and base and read_replacer(db, base)
    if writer and replacer and find_own_version(db, writer) == base:
        return add_replacement(tx, replacer.as_layer(writer.layer), name, line, files, source)
    return add_version(tx, name, line, *files, source)


def _begin(tx: RunTransaction, run: str, index: int, name: str) -> DatedWriter | None:
    """What has outdated the task's earlier write doesn't count for the new one."""
    if (writer := find_dated_writer(tx.db, tx.find_graph, run, index, name)) is not None:
        tx.db.execute(_UNMARK, (writer.layer.top, writer.layer.via, OVERRULED + name))
    return writer


def withdraw_writes(
    tx: RunTransaction, at: int, run: str, graph: Graph, index: int, *, own: bool = False
) -> None:
    """Call it when a `map`, a sub-workflow or with END a dynamic run has succeeded. It takes away
    what their date has written in elements and tasks that they no longer have. With `own`, that
    includes all that the task itself has written."""
    db, ordering = tx.db, read_ordering(tx.db, graph, run)
    if ordering is None or not (index == END or index in ordering.usages):
        return
    for name in sorted(ordering.writes if index == END else ordering.usages[index].writes):
        base = latest_key(db, name, line := line_of(db, run))
        shape = read_shape(db, base)
        writer = shape and find_dated_writer(db, tx.find_graph, run, index, name)
        if shape is None or writer is None:
            continue
        plan = plan_withdrawal(db, writer, line, has_ended=own, is_whole=True)
        if not plan.new:
            continue
        task = max(index, 0)
        source = Source(at, run=run, workflow=graph.workflow.name, task=graph.label(task))
        commit = Commit(name, line, shape.depth, {})
        if wrote := commit_stacks(tx, writer.layer, commit, plan, source):
            leave(tx, run, task, VersionKey(name, line, wrote), base)
