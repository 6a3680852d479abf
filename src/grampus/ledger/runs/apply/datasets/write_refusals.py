"""Refuses the commits that would lose rows, or add them twice."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.datasets.emptying import describe_emptied
from grampus.domain.datasets.options import uses_of, write_in_full
from grampus.domain.datasets.partition_names import LOOSE, takes_all
from grampus.domain.datasets.partition_states import ABSENT
from grampus.domain.datasets.versions import Change
from grampus.ledger.runs.apply.datasets.dated_commits import Restack, plan_commit
from grampus.ledger.runs.apply.datasets.partition_commits import Changes, Commit
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.dated_writers import DatedWriter, find_dated_writer
from grampus.ledger.runs.dataset_rows import VersionKey, latest_key, read_content, read_selectors
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import read_content_ids, read_shape
from grampus.ledger.runs.partition_stacks import read_files
from grampus.ledger.runs.previous_release.earlier_versions import implies_allow_empty
from grampus.storage.sqlite import Database


def why_emptied(db: Database, graph: Graph, index: int, base: VersionKey, change: Change) -> str:
    """Returns why a task may not make this change to an unpartitioned dataset, or ""."""
    if change.content is None or change.content.size:
        return ""
    before = read_content(db, base)
    if before is None or not before.size or _allows_empty(db, graph, index, base.name):
        return ""
    return describe_emptied(base.name)


def why_lossy(
    tx: RunTransaction, at: int, run: str, graph: Graph, index: int, commit: Commit
) -> str:
    """Returns why a task may not make these changes to partitions, or ""."""
    db, name, changes = tx.db, commit.name, commit.changes
    withdrawn: Sequence[str] = ()
    if (writer := find_dated_writer(db, tx.find_graph, run, index, name)) is not None:
        plan = plan_commit(db, writer, commit)
        if why := _why_buried(name, plan) or _why_behind_cursor(db, writer, commit.line, plan):
            return why
        changes, withdrawn = plan.changes(at), plan.withdrawn
    entry = write_in_full(graph.task(index).writes[name])
    if not (lost := _find_lost(db, commit, changes)) or _allows_empty(db, graph, index, name):
        return ""
    selectors = read_selectors(db, run, index, name)
    has_written = _has_data(db, commit.changes)
    if has_written and (entry.replace or not takes_all(selectors) or set(lost) <= set(withdrawn)):
        return ""
    if not (entry.replace or set(lost) & set(withdrawn)):
        present = read_content_ids(db, latest_key(db, name, commit.line), selectors)
        if _has_data(db, {part: id for part, id in present.items() if part not in changes}):
            return ""
    return describe_emptied(name, lost, has_written=has_written)


def _has_data(db: Database, contents: Changes) -> bool:
    files = read_files(db, {id for part, id in contents.items() if part != LOOSE})
    return any(size for _, size in files.values())


def _find_lost(db: Database, commit: Commit, changes: Changes) -> list[str]:
    """Returns the partitions that have data now, and none after the changes."""
    after = read_files(db, set(changes.values()))
    if not (emptied := [x for x, id in changes.items() if x != LOOSE and not after[id][1]]):
        return []
    present = read_content_ids(db, latest_key(db, commit.name, commit.line), emptied)
    before = read_files(db, {ABSENT, *present.values()})
    return sorted(part for part in emptied if before[present.get(part, ABSENT)][1])


def _why_buried(name: str, plan: Restack) -> str:
    if not plan.buried:
        return ""
    shown = f"{name}/{plan.buried[0]}"
    return (
        f"it can't rebuild {shown} for its date, because that has been changed by a put or another"
        " write whose rows can't be told apart. If the task writes the whole partition, add"
        f" `replace: true`. If it can add to the newest state without doubling rows, write"
        f" {name}@latest. Or drop the partition, and run its dates again: grampus dataset delete"
        f" {shown}"
    )


def _why_behind_cursor(db: Database, writer: DatedWriter, line: str, plan: Restack) -> str:
    """A task that keeps a cursor only fetches new rows, so those of its earlier run would go."""
    dropped = list(plan.withdrawn)
    if not writer.layer.replaces:
        for part, stack in plan.new.items():
            own = [each for each in plan.old[part] if each.has_date_of(writer.layer)]
            if any(each not in stack for each in own):
                dropped.append(part)
    if not dropped or not (added := _find_added_to(db, writer, line)):
        return ""
    name = writer.name
    return (
        f"it would drop what its date has written to {name}/{min(dropped)} before. But its workflow"
        f" also adds to dataset {added}, and a cursor there wouldn't fetch those rows again. To"
        f" keep them, write {name}@latest. If each run fetches all the rows of its date, name"
        f" its partitions with `replace: true`, or write {added} with `replace: true`"
    )


def _find_added_to(db: Database, writer: DatedWriter, line: str) -> str:
    """Returns an unpartitioned dataset that the workflow writes, and that no task replaces."""
    tasks = [task for level in writer.levels for task in level.graph.tasks]
    uses = [use for task in tasks for use in uses_of(task) if use.is_write]
    replaced = {use.dataset for use in uses if use.replaces or use.partitions}
    for name in sorted({use.dataset for use in uses} - replaced):
        key = latest_key(db, name, line)
        if key.version and read_shape(db, key) is None:
            return name
    return ""


def _allows_empty(db: Database, graph: Graph, index: int, name: str) -> bool:
    entry = write_in_full(graph.task(index).writes[name])
    return entry.allow_empty or implies_allow_empty(db, graph)
