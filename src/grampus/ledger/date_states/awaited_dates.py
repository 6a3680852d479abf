"""Finds the due dates that have yet to create or add to the partitions that a task reads."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache, partial
from typing import NamedTuple

import msgspec

from grampus.domain.datasets.date_names import NamedUse, common_part
from grampus.domain.datasets.options import DatasetUse
from grampus.domain.datasets.partition_names import is_pattern, with_parents
from grampus.domain.datasets.partition_states import ABSENT
from grampus.domain.datasets.selector_index import SelectorIndex
from grampus.domain.datasets.selectors import Selectors
from grampus.domain.flow.elements import FIRST_ELEMENT, element_index
from grampus.domain.schedules.schedule_names import schedules_of, workflow_of
from grampus.domain.workflow import Wait
from grampus.ledger.datasets.date_names import read_date_names
from grampus.ledger.datasets.partition_reads import PartitionRead, Reader, read_reader
from grampus.ledger.date_states.due import Due, DueDates
from grampus.ledger.runs.dataset_flow.drafts import find_atomic, is_unpublished
from grampus.ledger.runs.dataset_flow.inputs import Level
from grampus.ledger.runs.dataset_rows import VersionKey, latest_key
from grampus.ledger.runs.partition_rows import IN_VERSION, query_states, read_layers
from grampus.ledger.runs.queries.dataset_writers import find_writing_workflows
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version

_SELECTORS = """
SELECT selectors FROM task_selectors WHERE run = ? AND (idx = ? OR idx >= ? AND idx < ?)
"""
_HAS_ENDED_WELL = """
SELECT 1 FROM task_run WHERE run = ? AND idx = ?
AND (state = 'SUCCEEDED' OR state = 'SKIPPED' AND mark != '')
"""
_HAS_SUCCEEDED = "SELECT 1 FROM data WHERE name = replace(?, '/', ':') AND tick = ?"


class AwaitedDate(NamedTuple):
    schedule: str
    tick: int
    due: Due
    #: What the reader needs of it, such as `sales/day=5`.
    partition: str


class _Write(NamedTuple):
    """A name in the `writes` of a due date."""

    schedule: str
    tick: int
    due: Due
    use: NamedUse
    selector: str


#: The workflows and dates that have written some partitions as they are now.
_Authors = set[tuple[str, int | None]]
#: Returns what the reader's own date names. Most readers never need that.
_Uses = Callable[[], list[NamedUse]]


class DateSearch:
    """Serves any number of readers within one transaction."""

    def __init__(self, queries: RunQueries, now: int) -> None:
        self._queries, self._db = queries, queries.database
        self._due = DueDates(queries, now)
        self._writes_of = cache(self._read_writes)
        self._upstream_of = cache(self._read_upstream)

    def of_waiting(self, run: str, index: int) -> list[AwaitedDate]:
        """For a task whose partitions the leader has stored."""
        elements = (0, 0)
        if index < FIRST_ELEMENT:
            elements = element_index(index, 0), element_index(index + 1, 0)
        stored = self._db.query(_SELECTORS, (run, index, *elements))
        rows = (msgspec.json.decode(row, type=Selectors) for (row,) in stored)
        reader = read_reader(self._queries, run, index, rows)
        return [] if reader is None else self.of_reader(reader)

    def of_reader(self, reader: Reader) -> list[AwaitedDate]:
        """Returns the earliest date first."""
        if (date := reader.date) is None:
            return []
        found: dict[tuple[int, str], AwaitedDate] = {}
        top = reader.levels[-1]
        uses = cache(partial(read_date_names, self._queries, *date, top.run))
        reads = [(top.graph.task(top.idx).name, read) for read in reader.reads]
        for task, read in (*reads, *self._later_reads(reader.levels[0], uses)):
            replaced = cache(partial(_replaced_before, uses, task, read.key.name))
            for each in () if read.is_latest else self._of_read(read, replaced, *date):
                found.setdefault((each.tick, each.schedule), each)
        return [found[key] for key in sorted(found)]

    def _later_reads(self, own: Level, uses: _Uses) -> Iterator[tuple[str, PartitionRead]]:
        """An atomic run keeps its datasets from its first write to its end, so the dates before it
        couldn't write them any more. Each of its writers waits for what the run reads of them."""
        if not (own.graph.task(own.idx).writes and find_atomic(self._db, own.run)):
            return
        written = {use.dataset for use in uses() if use.is_write}
        for use in uses():
            if use.dataset in written and not (use.is_write or use.is_vague):
                entry = DatasetUse("reads", use.dataset, "")
                key = latest_key(self._db, use.dataset, "")
                yield use.task, PartitionRead(entry, use.selectors, (), use.is_latest, key)

    def _of_read(
        self, read: PartitionRead, replaced: Callable[[], set[str]], own: str, own_tick: int
    ) -> Iterator[AwaitedDate]:
        name, settled = read.key.name, set[tuple[str, int, str]]()
        authors_of = cache(partial(self._read_authors, read.key))
        # The newest day of a window is what a writer with a star most likely has to create.
        for selector in reversed(read.selectors):
            for write in self._writes_of(name).overlapping(selector):
                schedule, tick, task = key = write.schedule, write.tick, write.use.task
                upstream = self._upstream_of(workflow_of(schedule))
                if tick >= own_tick and (schedule == own or workflow_of(own) in upstream):
                    continue  # It comes after the reader.
                if key in settled or (write.use.is_vague and tick > own_tick):
                    continue
                part = common_part(selector, write.selector) or selector
                if not replaced().isdisjoint(with_parents(part)):
                    if tick < own_tick or write.use.replaces:
                        continue  # The reader's own run creates it, and hides earlier dates.
                if self._is_to_come(write, part, authors_of):
                    settled.add(key)
                    if not self._has_written(write.due.run, task):
                        yield AwaitedDate(schedule, tick, write.due, f"{name}/{part}")

    def _is_to_come(self, write: _Write, part: str, authors_of: Callable[[str], _Authors]) -> bool:
        """Returns True if a write would create `part` or add to it. One that only replaces it
        outdates the reader later, like any correction."""
        use, date = write.use, (write.schedule, write.tick)
        if not use.replaces and not use.is_vague:
            return True
        if use.is_vague or not is_pattern(part):
            return not authors_of(part)
        # Neither another workflow's regions nor the first elements of a `map` complete a day.
        ticks = {tick for name, tick in authors_of(part) if name == workflow_of(write.schedule)}
        return not ticks or (ticks == {write.tick} and not self._db.one(_HAS_SUCCEEDED, date))

    def _read_authors(self, key: VersionKey, selector: str) -> _Authors:
        present = f"{IN_VERSION} AND p.content > {ABSENT}"
        return {
            (workflow, date)
            for layer in read_layers(self._db, key)
            for _, workflow, date in query_states(
                self._db, "p.workflow, p.date", present, layer, [selector]
            )
        }

    def _read_writes(self, dataset: str) -> SelectorIndex[_Write]:
        found = SelectorIndex[_Write]()
        for workflow in find_writing_workflows(self._queries, dataset):
            for (schedule, tick), due in self._due.of_workflow(workflow.name).items():
                if due.kind == "excluded":  # Its schedule says to do without it.
                    continue
                run = due.run if due.kind == "active" else ""
                for use in read_date_names(self._queries, schedule, tick, run):
                    if use.is_write and use.dataset == dataset:
                        use = use if use.selectors else use._replace(is_vague=True)
                        for selector in use.selectors or ("*",):
                            found.add(selector, _Write(schedule, tick, due, use, selector))
        return found

    def _has_written(self, run: str, task: str) -> bool:
        """The rest of a date's run doesn't matter to the reader."""
        row = self._queries.run_inputs(run) if run else None
        graph = row and self._queries.graph(row[0], row[1])
        if not graph or is_unpublished(self._db, run):
            return False
        return self._db.one(_HAS_ENDED_WELL, (run, graph.index.get(task))) is not None

    def _read_upstream(self, workflow: str) -> list[str]:
        """Returns the workflows whose runs have to end before this one's run of the same tick."""
        found = [workflow]
        for name in found:
            if (definition := newest_version(self._queries, name)) is None:
                continue
            names = {up for each in schedules_of(definition).values() for up in each.after}
            for wait in (task.action for task in definition.tasks):
                if isinstance(wait, Wait) and wait.after and wait.tick in (None, "all"):
                    names.add(wait.after)
            found += sorted(names.difference(found))
        return found[1:]


def _replaced_before(uses: _Uses, task: str, dataset: str) -> set[str]:
    """Returns the names that a date's own tasks replace above one that reads them."""
    found = set[str]()
    for use in (use for use in uses() if use.dataset == dataset):
        if not use.is_write and use.task == task:
            break
        if use.replaces:
            found.update(use.selectors)
    return found
