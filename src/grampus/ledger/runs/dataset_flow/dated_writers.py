"""Tells for which date a task writes, and what it builds on."""

from __future__ import annotations

from functools import cache, cached_property

from grampus.domain.datasets.layers import Layer, Place, Stack, find_place
from grampus.domain.datasets.options import write_in_full
from grampus.domain.datasets.partition_states import ABSENT
from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.elements import FIRST_ELEMENT, task_index
from grampus.domain.run import TaskState
from grampus.ids import content_hash
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_flow.inputs import END, Level, path_of, read_levels
from grampus.ledger.runs.dataset_flow.ordering import FindGraph
from grampus.ledger.runs.dataset_rows import VersionKey, read_selectors, trial_of
from grampus.ledger.runs.former_names import with_workflow, workflow_of_run
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import StoredPartition, read_content_ids, with_contents
from grampus.ledger.runs.partition_stacks import read_parts, read_stacks, read_stored
from grampus.ledger.runs.previous_release.earlier_versions import implies_latest
from grampus.storage.sqlite import Database

_DATE = "SELECT t.tick, t.schedule, r.params FROM run_tick t JOIN run r ON r.id = run WHERE run = ?"
_ELEMENT = """
SELECT state FROM element WHERE run = ?1 AND idx = ?2
AND round >= coalesce((SELECT since FROM map WHERE run = ?1 AND idx = ?3), 0)
"""
_LAST_AWAITED = """
SELECT max(d.tick) FROM run_link l CROSS JOIN data d
ON d.name = l.used AND d.tick BETWEEN l.first AND l.last WHERE l.run = ? AND l.last > l.first
"""
_HAS_LEFT = "SELECT 1 FROM dataset_left WHERE run = ? AND name = ? AND top = ?"


class DatedWriter:
    """A task whose run has a date, and one of its datasets."""

    def __init__(
        self, db: Database, find_graph: FindGraph, levels: list[Level], name: str, layer: Layer
    ) -> None:
        self._db, self._find_graph = db, find_graph
        self.levels, self.name = levels, name
        #: The layer that it leaves, without any content.
        self.layer = layer
        self.state_of = cache(self._read_state)
        self._is_deleted = cache(self._read_is_deleted)

    @cached_property
    def selectors(self) -> tuple[str, ...]:
        return read_selectors(self._db, self.levels[0].run, self.levels[0].idx, self.name)

    @property
    def is_element(self) -> bool:
        return any(level.idx >= FIRST_ELEMENT for level in self.levels)

    def read_parts(self, table: VersionKey) -> set[str]:
        """Returns those of its partitions that exist, or that any date has left a layer in."""
        layered = read_parts(
            self._db, self.name, line_of(self._db, self.levels[0].run), self.selectors
        )
        return layered.union(read_content_ids(self._db, table, self.selectors))

    def place_in(self, stack: Stack) -> Place:
        deleted = [name for name in {each.workflow for each in stack} if self._is_deleted(name)]
        return find_place(stack, self.layer, self._is_current, deleted)

    def _read_is_deleted(self, workflow: str) -> bool:
        sql = "SELECT deleted FROM workflow WHERE name = ?"
        return workflow != self.layer.workflow and bool(self._db.value(sql, (workflow,)))

    def _is_current(self, layer: Layer) -> bool:
        if layer.via:
            return self.state_of(layer.via) == TaskState.SUCCEEDED
        return self._db.one(_HAS_LEFT, (self.layer.top, self.name, layer.top)) is not None

    def _read_state(self, via: str) -> str | None:
        """Returns the state of a task in the writer's top run, or None if that has no such task."""
        run, _, graph, _ = self.levels[-1]
        state = None
        for label in via.split("/"):
            if (index := graph.find(label)) is None:
                return None
            state = _read_state(self._db, run, graph, index)
            sql = "SELECT child FROM sub_run WHERE run = ? AND idx = ?"
            child = self._db.value(sql, (run, index)) if task_index(index) in graph.starts else None
            if state is None or child is None:
                break
            if not (levels := read_levels(self._db, self._find_graph, child, END)):
                break
            run, _, graph, _ = levels[0]
        return state

    def has_layers_after(self, key: VersionKey) -> bool:
        """Returns True if a date has written its partitions since, even one that is hidden."""
        stacks = read_stored(self._db, self.name, "", self.read_parts(key))
        return any(each.version > key.version for stack in stacks.values() for each in stack)

    def read_bases(self, key: VersionKey) -> list[StoredPartition]:
        """Returns what the dates before it have left in its partitions. `key` is the table."""
        db = self._db
        stacks = read_stacks(db, self.name, line_of(db, self.levels[0].run), self.read_parts(key))
        bases = {part: self.place_in(stack).base for part, stack in stacks.items()}
        rows = [[part, x.content, x.version, 0] for part, x in bases.items() if x.content > ABSENT]
        return with_contents(db, rows)


def _read_state(db: Database, run: str, graph: Graph, index: int) -> str | None:
    """An element that isn't there has the state of its `map`, until that has succeeded."""
    sql = "SELECT state FROM task_run WHERE run = ? AND idx = ?"
    state: str | None
    if index < FIRST_ELEMENT:
        state = db.value(sql, (run, index))
    elif (state := db.value(_ELEMENT, (run, index, task_index(index)))) is None:
        whole = db.value(sql, (run, DRIVER if graph.is_dynamic else task_index(index)))
        state = None if whole == TaskState.SUCCEEDED else whole
    return state


def find_dated_writer(
    db: Database, find_graph: FindGraph, run: str, index: int, name: str
) -> DatedWriter | None:
    """Returns None if the task builds on the newest state: without a date, in a trial, or with
    `@latest`. `index` may be END, or a task that only starts the writers."""
    if trial_of(db, run):
        return None
    levels = read_levels(db, find_graph, run, index)
    graph, top = levels[0].graph, levels[-1].run
    entry = None if index == END else graph.task(index).writes.get(name)
    if entry is not None and (
        name in graph.written_as_latest(index) or implies_latest(db, graph, name)
    ):
        return None
    if (date := db.one(_DATE, (top,))) is None:
        return None
    tick, schedule, params = date
    workflow = workflow_of_run(db, top) or levels[-1].graph.workflow.name
    layer = Layer(
        tick,
        workflow,
        with_workflow(schedule, workflow) or workflow,
        "" if index == END else path_of(levels),
        replaces=entry is not None and write_in_full(entry).replace,
        params=content_hash(params)[:16],
        top=top,
        lag=max((db.value(_LAST_AWAITED, (top,)) or tick) - tick, 0),
    )
    return DatedWriter(db, find_graph, levels, name, layer)


def is_repair_of_outdated(db: Database, top: str) -> bool:
    """Such a run brings no correction from outside that a later date would have to fetch."""
    sql = "SELECT 1 FROM run_tick t JOIN backfill b ON b.id = t.backfill WHERE run = ?"
    is_listed = db.one(f"{sql} AND b.selected = 'outdated'", (top,))  # From before the upgrade.
    sql = "SELECT 1 FROM repair_date WHERE run = ? AND was = 'outdated'"
    return bool(is_listed or db.one(sql, (top,)))
