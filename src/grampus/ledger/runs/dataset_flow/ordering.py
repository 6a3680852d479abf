"""Adds the edges between the users of a dataset to the graph of a run.

They aren't part of the definition, because they depend on the sub-workflows at the time when the
run is created, and because runs from before apply version 12 don't have them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import cached_property, lru_cache

import msgspec

from grampus.domain.flow.dataset_order import Usage, find_ancestors, find_orders
from grampus.domain.flow.rules import FlowRules
from grampus.domain.workflow import StartWorkflow
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

FindGraph = Callable[[str, int], Graph | None]

_CALLEE = """
SELECT coalesce((SELECT callee_version FROM version_callee WHERE workflow = ? AND version = ?
    AND callee = w.name), w.version) FROM workflow w WHERE w.name = ?
"""


class Ordering:
    """The datasets of a graph's tasks, and the edges that follow from them."""

    def __init__(self, declared: Graph, stored: bytes) -> None:
        self._declared = declared
        #: The column `dataset_run.usages`.
        self.stored = stored
        self.usages = declared.usages | msgspec.json.decode(stored, type=dict[int, Usage])
        self.reads = sorted({name for each in self.usages.values() for name in each.reads})
        self.writes = sorted({name for each in self.usages.values() for name in each.writes})
        self.orders = [] if declared.is_dynamic else list(find_orders(declared.rules, self.usages))

    @cached_property
    def repeated(self) -> list[str]:
        """The datasets that a run may write more than once, or at all if it is atomic."""
        if self._declared.workflow.atomic:
            return self.writes
        counts, maps = Counter[str](), set(self._declared.maps)
        for index, usage in self.usages.items():
            counts.update(dict.fromkeys(usage.writes, 2 if index in maps else 1))
        return sorted(name for name, count in counts.items() if count > 1)

    @cached_property
    def rerun_rules(self) -> FlowRules:
        """In these, a writer's readers are downstream of it, but later writers aren't."""
        edges = ((each.writer, each.task) for each in self.orders if each.is_needed)
        return self._declared.rules.with_edges(edges, are_needed=True)

    @cached_property
    def graph(self) -> Graph:
        edges = ((each.writer, each.task) for each in self.orders)
        return self._declared.with_rules(self.rerun_rules.with_edges(edges, are_needed=False))

    @cached_property
    def ancestors(self) -> list[int]:
        return find_ancestors(self.graph.rules)


_ordering = lru_cache(maxsize=256)(Ordering)


def plan_ordering(db: Database, find_graph: FindGraph, graph: Graph) -> Ordering | None:
    """Returns the ordering of a new run, or None if it has nothing to do with datasets."""
    if not (graph.has_datasets or graph.starts):
        return None
    started = _started_by(graph)
    usages = {name: _usage_of(db, find_graph, graph, name) for name in set(started.values())}
    by_index = {index: usages[name] for index, name in started.items() if any(usages[name])}
    if not (graph.has_datasets or by_index):
        return None
    return _ordering(graph, msgspec.json.encode(by_index))


def read_ordering(db: Database, graph: Graph, run: str) -> Ordering | None:
    """Returns the ordering with which a run was created, if any."""
    if not (graph.has_datasets or graph.starts):
        return None
    stored = db.value("SELECT usages FROM dataset_run WHERE run = ?", (run,))
    return None if stored is None else _ordering(graph, stored)


def graph_of_run(db: Database, graph: Graph, run: str) -> Graph:
    """Returns the graph whose edges `task_run.waits` counts."""
    ordering = read_ordering(db, graph, run)
    return ordering.graph if ordering and ordering.orders else graph


def ancestors_in_run(db: Database, graph: Graph, run: str) -> list[int]:
    ordering = read_ordering(db, graph, run)
    return graph.ancestors if ordering is None else ordering.ancestors


def _started_by(graph: Graph) -> dict[int, str]:
    actions = {index: graph.tasks[index].action for index in graph.starts}
    return {index: each.name for index, each in actions.items() if isinstance(each, StartWorkflow)}


def _usage_of(db: Database, find_graph: FindGraph, caller: Graph, workflow: str) -> Usage:
    """Returns the datasets of a workflow, and of those that it starts."""
    reads, writes, reached = set[str](), set[str](), [workflow]
    for name in reached:
        version = db.value(_CALLEE, (caller.workflow.name, caller.version, name))
        if (graph := find_graph(name, version or 0)) is not None:
            for usage in graph.usages.values():
                reads.update(usage.reads)
                writes.update(usage.writes)
            reached += sorted(set(_started_by(graph).values()).difference(reached))
    return Usage(tuple(sorted(reads)), tuple(sorted(writes)))
