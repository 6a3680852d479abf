"""Finds a writer that waits, through the API, for a run that waits for its own dataset."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from grampus.domain.access.visible import Visible
from grampus.domain.flow.elements import task_index
from grampus.ledger.runs.dataset_flow.drafts import find_atomic
from grampus.ledger.runs.dataset_flow.inputs import read_levels
from grampus.ledger.runs.dataset_flow.ordering import read_ordering
from grampus.ledger.runs.dataset_flow.turns import Hold, Turns
from grampus.ledger.runs.dataset_rows import has_claims, read_selectors, read_writer, trial_of
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries

#: A run and its sub-runs, as far as they are unfinished.
_FAMILY = """
WITH RECURSIVE family (id) AS (
    SELECT ?1 UNION SELECT o.run FROM family CROSS JOIN origin o ON o.owner = id AND o.owner != ''
)
SELECT r.id, r.workflow, r.version FROM family f CROSS JOIN run r ON r.id = f.id
WHERE r.ended IS NULL
"""
_READY = """
SELECT idx FROM task_run WHERE run = ?1 AND state IN ('READY', 'RETRYING')
UNION ALL SELECT idx FROM element WHERE run = ?1 AND state IN ('READY', 'RETRYING')
"""
_HELD = """
SELECT name, part, line FROM partition_claim
WHERE run = ? AND idx = ? AND trial = ? AND +state = 'held'
"""


class Waiter(NamedTuple):
    run: str
    #: The name of a task or element.
    task: str


def find_cycle(
    queries: RunQueries, waiter: Waiter, awaited: Mapping[Waiter, list[str]], visible: Visible
) -> str:
    """Returns the description of a cycle that ends at a dataset of `waiter`, or "". `awaited` has
    the runs for which tasks are waiting, including that one."""
    with queries.database.transaction():
        sql = "SELECT 1 FROM dataset_writer UNION ALL SELECT 1 FROM dataset_hold"
        if not queries.database.one(f"{sql} LIMIT 1") and not has_claims(queries.database):
            return ""
        paths = {waiter: f"{waiter.run}/{waiter.task}"}
        todo = [waiter]
        while todo:
            current = todo.pop()
            for following, step, dataset in _blockers(queries, current, awaited, visible):
                path = f"{paths[current]} {step}"
                if following == waiter and dataset:
                    return f"{path} this task holds"
                if following not in paths:
                    paths[following] = f"{path} another task holds, which" if dataset else path
                    todo.append(following)
    return ""


def _blockers(
    queries: RunQueries, waiter: Waiter, awaited: Mapping[Waiter, list[str]], visible: Visible
) -> Iterator[tuple[Waiter, str, str]]:
    """Yields the tasks that have to end before `waiter` can, each with the words that lead to it,
    and with the dataset if it is in the way as its writer."""
    db, turns = queries.database, Turns(queries.database, queries.graph)
    for top in awaited.get(waiter, ()):
        for run, workflow, version in db.query(_FAMILY, (top,)):
            graph, is_visible = queries.graph(workflow, version), visible.has(workflow)
            assert graph is not None
            whose = f"waits for run {run} of {workflow}" if is_visible else "waits for a run"
            for other in awaited:
                if other.run == run:
                    task = f"whose task {other.task}" if is_visible else "which"
                    yield other, f"{whose}, {task}", ""
            if not graph.has_datasets:
                continue
            trial = trial_of(db, run)
            for hold in dict.fromkeys(
                hold
                for (index,) in db.query(_READY, (run,))
                for hold in turns.blockers(run, graph, index)
            ):
                step = f"{whose}, which waits for its turn at dataset {hold.name}, which"
                for other in awaited:
                    if _prolongs(queries, other, hold) or _delays(queries, other, hold):
                        yield other, step, hold.name
            for other in awaited:
                if partition := _awaited_partition(queries, run, other):
                    yield other, f"{whose}, which waits to write {partition}, which", partition
            ready = {
                name: graph.label(index)
                for (index,) in db.query(_READY, (run,))
                for name in graph.task(index).writes
            }
            for name, label in ready.items():
                if (held := read_writer(db, name, trial, partitions=())) is None:
                    continue
                holding = queries.graph(held.workflow, held.workflow_version)
                assert holding is not None
                task = f"whose task {label} waits" if is_visible else "which waits"
                step = f"{whose}, {task} to write dataset {name}, which"
                yield Waiter(held.run, holding.label(held.idx)), step, name


def _awaited_partition(queries: RunQueries, run: str, holder: Waiter) -> str:
    """Returns a partition that `holder` is writing and that a ready task of `run` needs, or ""."""
    db = queries.database
    graph, theirs = _graph_of(queries, run), _graph_of(queries, holder.run)
    if graph is None or theirs is None or not has_claims(db):
        return ""
    held = db.query(_HELD, (holder.run, theirs.find(holder.task), trial_of(db, run)))
    atomic = find_atomic(db, run)
    for (index,) in db.query(_READY, (run,)) if held else ():
        named = {x: set(read_selectors(db, run, index, x)) for x in graph.partly_written(index)}
        for name, partition, line in held:
            needs_all = name not in named or (atomic is not None and atomic.line != line)
            if name in graph.task(index).writes and (needs_all or partition in named[name]):
                return f"{name}/{partition}"
    return ""


def _delays(queries: RunQueries, waiter: Waiter, hold: Hold) -> bool:
    """Returns True if the run whose turn it is waits for a partition of the waiting task."""
    family = queries.database.query(_FAMILY, (hold.run,))
    awaited = (_awaited_partition(queries, run, waiter) for run, *_ in family)
    return any(each.startswith(f"{hold.name}/") for each in awaited)


def _graph_of(queries: RunQueries, run: str) -> Graph | None:
    definition = queries.database.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
    return None if definition is None else queries.graph(*definition)


def _prolongs(queries: RunQueries, waiter: Waiter, hold: Hold) -> bool:
    """Returns True if a turn lasts at least as long as the waiting task."""
    db, graph = queries.database, _graph_of(queries, waiter.run)
    if not graph or (index := graph.find(waiter.task)) is None:
        return False
    for level in read_levels(db, queries.graph, waiter.run, index):
        if level.run == hold.run and (ordering := read_ordering(db, level.graph, level.run)):
            task = task_index(level.idx)
            later = {task, *ordering.graph.all_downstream([task])} & ordering.usages.keys()
            writes = (ordering.usages[each].writes for each in later)
            lasts = level.graph.is_dynamic or level.graph.workflow.atomic
            return lasts or any(hold.name in each for each in writes)
    return False
