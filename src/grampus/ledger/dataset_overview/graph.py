"""Reads the graph of all datasets, with the models and services that they lead to."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from grampus.domain.access.visible import Visible
from grampus.domain.datasets.latest import written_by
from grampus.domain.datasets.options import dataset_in
from grampus.domain.datasets.records import is_records, owner_of
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.dataset_overview.definitions import Definitions, Edge, Kind, Node, find_edges
from grampus.ledger.dataset_overview.gaps import Gaps, read_gaps
from grampus.ledger.dataset_overview.troubles import Trouble, read_troubles
from grampus.ledger.date_states.summary import current_states
from grampus.ledger.lineage.queries import read_lineage
from grampus.ledger.runs.queries.queries import RunQueries

#: How many sources a node lists.
MAX_SOURCES = 500
_LATEST = """
SELECT d.name, v.version, v.at, v.size, v.files FROM dataset d CROSS JOIN dataset_version v
WHERE d.trial = '' AND v.name = d.name AND v.trial = ''
AND v.version = (SELECT max(version) FROM dataset_version WHERE name = d.name AND trial = '')
"""
_NEWEST_AND_SERVED = """
SELECT model, max(version) FROM lineage_run GROUP BY model
UNION SELECT model, version FROM served WHERE ended IS NULL
"""


class Latest(NamedTuple):
    version: int
    at: int
    size: int
    files: int


class NodeView(NamedTuple):
    kind: Kind
    name: str
    #: The positions of the nodes that it is made from.
    sources: list[int]
    #: Only datasets have the other fields.
    state: str | None = None
    latest: Latest | None = None
    writers: tuple[str, ...] = ()
    troubles: tuple[Trouble, ...] = ()
    gaps: Gaps | None = None


def read_graph(queries: RunQueries, visible: Visible) -> list[NodeView]:
    """Returns the visible nodes by kind and name. A hidden workflow adds neither nodes nor edges,
    but still counts for the state of what it writes."""
    db, gaps = queries.database, read_gaps(queries, visible)
    states = current_states(queries)
    with db.transaction():
        definitions = Definitions(db)
        latest = {name: Latest(*rest) for name, *rest in db.query(_LATEST)}
        troubles = read_troubles(queries, definitions, states)
        served = db.query("SELECT model, service FROM served WHERE ended IS NULL")

    names, edges, writers = set(latest), set[Edge](), defaultdict[str, set[str]](set)
    for name in filter(visible.has, definitions.workflows):
        workflow = definitions.workflows[name]
        edges.update(find_edges(workflow))
        for task in workflow.tasks:
            names.update(map(dataset_in, (*task.reads, *task.writes)))
            for written in written_by(task):
                writers[written].add(name)
    edges.update(edge for edge in _read_training(queries, visible) if edge.source.name in names)
    for name in filter(is_records, names):
        edges.add(Edge(Node("service", owner_of(name)), Node("dataset", name)))

    nodes = {Node("dataset", name) for name in names}.union(*edges)
    nodes = {node for node in nodes if visible.has(owner_of(node.name))}
    for model, service in served:
        edge = Edge(Node("model", model), Node("service", service))
        if edge.source in nodes and visible.has(service):
            nodes.add(edge.target)
            edges.add(edge)

    views = []
    for (kind, name), sources in _with_sources(nodes, edges).items():
        if kind != "dataset":
            views.append(NodeView(kind, name, sources))
            continue
        own = tuple(dict.fromkeys(_masked(each, visible) for each in troubles.get(name, ())))
        state = own[0].state if own else "current" if name in latest else "empty"
        by = tuple(sorted(writers[name]))
        views.append(
            NodeView(kind, name, sources, state, latest.get(name), by, own, gaps.get(name))
        )
    return views


def _with_sources(nodes: set[Node], edges: set[Edge]) -> dict[Node, list[int]]:
    position = {node: index for index, node in enumerate(sorted(nodes))}
    sources: dict[Node, list[int]] = {node: [] for node in position}
    for source, target in edges:
        if source in nodes and target in nodes:
            sources[target].append(position[source])
    return {node: sorted(found)[:MAX_SOURCES] for node, found in sources.items()}


def _masked(trouble: Trouble, visible: Visible) -> Trouble:
    return trouble if visible.has(workflow_of(trouble.writer)) else Trouble(trouble.state)


def _read_training(queries: RunQueries, visible: Visible) -> Iterator[Edge]:
    for model, version in queries.database.query(_NEWEST_AND_SERVED):
        runs = read_lineage(queries, model, version, visible).runs if visible.has(model) else []
        # What has reached the model through another dataset has an edge to that one already.
        direct = set[str]()
        for run in runs:
            if not run.feeds or (run.feeds in direct and not run.wrote):
                direct.add(run.run)
                for read in run.datasets:
                    yield Edge(Node("dataset", read.partition("@")[0]), Node("model", model))
