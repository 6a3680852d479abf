"""Finds the versions that the writers before a task have left."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator
from functools import cached_property
from typing import NamedTuple

import msgspec

from grampus.domain.flow.elements import element_index, task_index
from grampus.domain.schedules.outdated import PARTITIONS
from grampus.ledger.runs.dataset_flow.ordering import (
    FindGraph,
    ancestors_in_run,
    read_ordering,
)
from grampus.ledger.runs.dataset_flow.writes import is_repeated
from grampus.ledger.runs.dataset_rows import VersionKey
from grampus.ledger.runs.former_names import workflow_of_run
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

#: In place of a task's index: what comes after all tasks of the run.
END = -1
#: In place of the run that has left a version: its writer was skipped, and this was its base.
SKIPPED = "-"
_SKIPS = "SELECT idx, name, version FROM dataset_skip WHERE run = ? ORDER BY idx, name"
_LEFT = """
SELECT idx, name, trial, version, base_trial, base, top FROM dataset_left WHERE run = ?
ORDER BY idx, name
"""
_BASES = "SELECT idx, base FROM dataset_left WHERE run = ? AND name = ?"
_SEEN_BEFORE = """
SELECT idx, version FROM dataset_seen WHERE run = ? AND name = ? AND version < ? ORDER BY idx
"""
_OF_DATES = """
SELECT name, version, workflow, tick, top FROM tick_version WHERE used = ? AND date BETWEEN ? AND ?
ORDER BY date, schedule, name, workflow
"""


class Level(NamedTuple):
    """A task, element or call of a run."""

    run: str
    idx: int
    graph: Graph
    tick: int


class Input(NamedTuple):
    """A version that a writer has left. `workflow` and `tick` are those of the run `top`."""

    key: VersionKey
    workflow: str
    tick: int
    top: str
    #: The writer, if it belongs to the task's own run or to a parent. None for another date.
    writer: Level | None = None

    @property
    def is_skipped(self) -> bool:
        return self.top == SKIPPED

    @property
    def rank(self) -> tuple[bool, int]:
        """Among a workflow's inputs, the highest counts."""
        return not self.is_skipped, self.key.version


class _Position(NamedTuple):
    """Tells where other tasks of the same run are, relative to one of them."""

    is_before: Callable[[int], bool]
    is_later: Callable[[int], bool]


def read_levels(db: Database, find_graph: FindGraph, run: str, index: int) -> list[Level]:
    """Returns a task, then the task that has started its run, and so on."""
    sql = (
        "SELECT r.workflow, r.version, r.tick, o.owner, o.idx FROM run r"
        " LEFT JOIN origin o ON o.run = r.id WHERE r.id = ?"
    )
    levels = []
    while run and (row := db.one(sql, (run,))) and (graph := find_graph(row[0], row[1])):
        levels.append(Level(run, index, graph, row[2]))
        run, index = row[3:]
    return levels


def path_of(levels: list[Level]) -> str:
    """Returns the name by which a rerun of the top run selects the task `levels[0]`."""
    return "/".join(level.graph.label(level.idx) for level in reversed(levels))


def lacks_period(db: Database, find_graph: FindGraph, run: str, graph: Graph, index: int) -> bool:
    """Returns True if a task with datasets can't start yet, because the leader has yet to compute
    which dates its run follows."""
    if not graph.datasets_of(index) or read_ordering(db, graph, run) is None:
        return False
    top = read_levels(db, find_graph, run, index)[-1].run
    return db.one("SELECT 1 FROM run_link WHERE run = ? AND open != ''", (top,)) is not None


def has_later_element(db: Database, run: str, element: int) -> bool:
    """Returns True if an element after this one in its `map` has succeeded."""
    task = task_index(element)
    sql = (
        "SELECT 1 FROM element e CROSS JOIN map m ON m.run = e.run AND m.idx = ? WHERE e.run = ?"
        " AND e.idx > ? AND e.idx < ? AND e.state = 'SUCCEEDED' AND e.round >= m.since LIMIT 1"
    )
    return db.one(sql, (task, run, element, element_index(task + 1, 0))) is not None


class Inputs:
    """What comes before one task: in its run, in its parents, and in the dates that they use."""

    def __init__(
        self, db: Database, levels: list[Level], *, without: Container[int] | None = None
    ) -> None:
        """In the plan of a rerun, `without` are the tasks of its run that start over."""
        self._db, self.levels, self.without = db, levels, without
        self.top = levels[-1]
        self.workflow = workflow_of_run(db, self.top.run) or self.top.graph.workflow.name
        #: For each dataset: the newest input from each workflow.
        self.before: dict[str, dict[str, Input]] = {}
        #: Likewise, the real one of each workflow's last date.
        self.last_dates: dict[str, dict[str, Input]] = {}
        #: For each dataset: what the first writer after the task has built on.
        self.bases: dict[str, Input] = {}
        for each in self._of_dates():
            self._add(each)
        for depth in reversed(range(len(levels))):
            self._add_writers(depth, self._renewed(depth))
        self._add_skipped_writers()

    @cached_property
    def is_repeated(self) -> bool:
        """True in a retry or a rerun, and in the plan of one."""
        return self.without is not None or is_repeated(self._db, self.top.run)

    def path(self, task: Level) -> str:
        """Returns the name by which a rerun of the top run selects a task."""
        depth = [level.run for level in self.levels].index(task.run)
        return path_of([task, *self.levels[depth + 1 :]])

    def _renewed(self, depth: int) -> Container[int]:
        return () if depth or self.without is None else self.without

    def _add_skipped_writers(self) -> None:
        """They only count where nothing else says which version belongs to the task."""
        known = set(self.before)
        for depth, level in enumerate(self.levels):
            for index, name, version in self._db.query(_SKIPS, (level.run,)):
                if name in known or index in self._renewed(depth):
                    continue
                if level.idx == END or self._positions[depth].is_before(index):
                    key = VersionKey(name, "", version)
                    self._add(Input(key, self.workflow, self.top.tick, SKIPPED))

    def _add(self, new: Input) -> None:
        inputs = self.before.setdefault(new.key.name, {})
        if new.workflow not in inputs or inputs[new.workflow].rank <= new.rank:
            inputs[new.workflow] = new
        dates = self.last_dates.setdefault(new.key.name, {})
        last = dates.get(new.workflow, new)
        if not new.key.trial and (last.tick, last.rank) <= (new.tick, new.rank):
            dates[new.workflow] = new

    def _add_writers(self, depth: int, without: Container[int]) -> None:
        level = self.levels[depth]
        last: dict[str, tuple[int, str, str, int]] = {}
        for index, name, trial, version, *base, top in self._db.query(_LEFT, (level.run,)):
            position = self._positions[depth]
            if index in without:
                continue
            if position.is_before(index):
                if name not in last or last[name][0] < version:
                    last[name] = version, trial, top, index
            elif position.is_later(index):
                if name not in self.bases or base[1] < self.bases[name].key.version:
                    self.bases[name] = self._own_input(VersionKey(name, *base), top, level, index)
        for name, (version, trial, top, index) in last.items():
            self._add(self._own_input(VersionKey(name, trial, version), top, level, index))

    def _own_input(self, key: VersionKey, top: str, level: Level, index: int) -> Input:
        return Input(key, self.workflow, self.top.tick, top, level._replace(idx=index))

    def _of_dates(self) -> Iterator[Input]:
        links = self._db.query(
            "SELECT via, used, first, last FROM run_link WHERE run = ?"
            f" AND used NOT GLOB '{PARTITIONS}*' ORDER BY via, used, first",
            (self.top.run,),
        )
        for via, used, first, last in links:
            rows = self._db.query(_OF_DATES, (used, first, last))
            if not rows or not self.follows(via):
                continue
            is_own = used.partition("/")[0] == self.workflow
            for name, version, workflow, tick, top in rows:
                # Otherwise, what the first date has used would be handed on for ever.
                if not is_own or workflow == self.workflow:
                    yield Input(VersionKey(name, "", version), workflow, tick, top)

    def find_stale_readers(self, latest: VersionKey) -> Iterator[tuple[Level, int]]:
        """Yields the tasks before this writer that have read less than its run builds on, with
        their versions. A turn only begins with the first writer, so another run can come first."""
        base = latest.version
        for depth, level in enumerate(self.levels):
            key, without = (level.run, latest.name), self._renewed(depth)
            for index, version in self._db.query(_BASES, key):
                if index not in without:
                    base = min(base, version)
            for index, version in self._db.query(_SEEN_BEFORE, (*key, base)):
                if index not in without and self._positions[depth].is_before(index):
                    yield level._replace(idx=index), version

    def follows(self, via: str) -> bool:
        """Returns True if the task comes after a wait, given by its path from the top run."""
        depths = reversed(range(len(self.levels)))
        for label, depth in zip(via.split("/"), depths, strict=False):
            index = self.levels[depth].graph.find(label)
            if index is not None and self._positions[depth].is_before(index):
                return True
            if index != self.levels[depth].idx:
                break
        return not via

    @cached_property
    def _positions(self) -> list[_Position]:
        return [self._position(level) for level in self.levels]

    def _position(self, level: Level) -> _Position:
        if level.graph.is_dynamic:
            return self._position_of_call(level)
        if level.idx == END:
            return _Position(lambda _: True, lambda _: False)
        task = task_index(level.idx)
        bits = ancestors_in_run(self._db, level.graph, level.run)[task]
        if level is self.levels[0]:
            bits |= 1 << task  # Its earlier elements count too.
        return _Position(lambda other: bool(bits >> task_index(other) & 1), task.__ne__)

    def _position_of_call(self, level: Level) -> _Position:
        """A call comes after those whose outcomes the function had, or has passed to it."""
        db, key = self._db, (level.run, level.idx)
        calls = db.query("SELECT idx, number, end_order FROM call WHERE run = ?", key[:1])
        own = db.one("SELECT number, made_after, inputs FROM call WHERE run = ? AND idx = ?", key)
        if own is None:
            return _Position({index for index, _, _ in calls}.__contains__, lambda _: False)
        passed = set(msgspec.json.decode(own[2]))
        ended = [call for call in calls if call[2] is not None]
        known = max([own[1], *(end + 1 for _, number, end in ended if number in passed)])
        before = {index for index, _, end in ended if end < known}
        later = {index for index, number, _ in calls if number > own[0]}
        return _Position(before.__contains__, later.__contains__)
