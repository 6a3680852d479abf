"""Finds the successes that have used a date: they have waited for it, followed it, or read or added
to a partition that it writes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import cache
from typing import NamedTuple

from grampus.domain.datasets.date_names import NamedUse, common_part
from grampus.domain.datasets.latest import LATEST
from grampus.domain.datasets.options import uses_of
from grampus.domain.datasets.partition_names import is_pattern
from grampus.domain.datasets.selector_index import SelectorIndex
from grampus.domain.schedules.outdated import PARTITIONS, Date, Users
from grampus.domain.schedules.schedule_names import name_range, schedules_of, workflow_of
from grampus.ledger.links.queries import links_to, read_written, shown_links
from grampus.ledger.runs.apply.datasets.link_names import exact_links
from grampus.ledger.runs.partition_rows import as_json
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version

_STATES = """
SELECT workflow, date, part, last IS NULL FROM dataset_partition
WHERE name = ? AND line = '' AND part != '' AND date IS NOT NULL AND is_dated
"""
_READERS = "SELECT used, name, tick, schedule FROM {} WHERE last = first AND stale >= 0 AND"
_PATTERNS = """
SELECT DISTINCT used FROM tick_link INDEXED BY tick_link_of_tick
WHERE used > ?2 AND used < ?3 AND last = first AND instr(used, '*')
"""
_HAS_PATTERNS = "SELECT 1 FROM pattern_shape WHERE name = ?"
_AFTER_ALL = "\U0010ffff"


class User(NamedTuple):
    #: A workflow, or one of its tasks that others wait for.
    name: str
    date: Date


class Part(NamedTuple):
    """Some partitions of a dataset."""

    dataset: str
    selector: str


class _History:
    """Which dates have written the partitions of one dataset. Here a date is a workflow and a
    tick, because writes don't record their schedule."""

    def __init__(self, rows: Iterable[tuple[str, int, str, bool]]) -> None:
        self.parts = defaultdict[tuple[str, int], set[str]](set)
        self.writers = defaultdict[str, set[tuple[str, int]]](set)
        self.newest: dict[str, tuple[str, int]] = {}
        for workflow, tick, part, is_newest in rows:
            self.parts[workflow, tick].add(part)
            self.writers[part].add((workflow, tick))
            if is_newest:
                self.newest[part] = workflow, tick


class DateUsers:
    """Reads each thing only once, so use it within one query."""

    def __init__(self, queries: RunQueries) -> None:
        self._queries, self._db = queries, queries.database
        self._select = _READERS.format(shown_links(self._db))
        self._waiting = cache(lambda name: Users(links_to(self._db, name)))
        self._datasets = cache(lambda workflow: read_written(self._db, workflow))
        self._history = cache(lambda name: _History(self._db.query(_STATES, (name,))))
        self._patterns = cache(self._read_patterns)
        self._writing = cache(self._read_writing)
        self._readers = cache(self._read_readers)

    def of_success(self, name: str, tick: int) -> list[User]:
        """Returns those that have waited for a workflow or task, or followed it."""
        return [User(x.name, (x.schedule, x.tick)) for x in self._waiting(name).of(tick)]

    def of_parts(self, date: Date, parts: Iterable[Part]) -> Iterator[User]:
        """Yields those that have read what a date writes, or have added to it."""
        for part in parts:
            yield from self._readers(part)
            for workflow, tick in self._history(part.dataset).writers.get(part.selector, ()):
                if tick > date[1] and self._writing(workflow, part.dataset) == "adds":
                    yield from self._dates_of(workflow, tick)

    def writes_partitions(self, date: Date) -> bool:
        return bool(self._datasets(workflow_of(date[0])))

    def written(self, date: Date) -> list[Part]:
        """Returns the partitions that a date is known to have written."""
        workflow = workflow_of(date[0])
        return [
            Part(name, part)
            for name in self._datasets(workflow)
            for part in self._history(name).parts.get((workflow, date[1]), ())
        ]

    def still_decided(self, date: Date, parts: Iterable[Part]) -> set[Part]:
        """Leaves out the partitions that a later date has replaced."""
        found = set[Part]()
        for part in parts:
            workflow, tick = self._history(part.dataset).newest.get(part.selector, date)
            if tick <= date[1] or self._writing(workflow, part.dataset) != "replaces":
                found.add(part)
        return found

    def _dates_of(self, name: str, tick: int) -> Iterator[User]:
        workflow = newest_version(self._queries, name)
        names = [name] if workflow is None or not workflow.schedules else schedules_of(workflow)
        sql = "SELECT 1 FROM data WHERE name = replace(?, '/', ':') AND tick = ?"
        return (User(name, (each, tick)) for each in names if self._db.one(sql, (each, tick)))

    def _read_writing(self, name: str, dataset: str) -> str:
        """Returns `replaces`, `adds` if it builds on the date before, or else ""."""
        workflow = newest_version(self._queries, name)
        for task in workflow.tasks if workflow else ():
            for use in uses_of(task):
                if use.is_write and use.dataset == dataset and dataset + LATEST not in task.writes:
                    return "replaces" if use.replaces else "adds"
        return ""

    def _read_readers(self, part: Part) -> list[User]:
        prefix = f"{PARTITIONS}{part.dataset}/"
        start = part.selector.partition("*")[0]
        named = exact_links(part.dataset, [start])
        named += self._patterns(part.dataset).overlapping(part.selector)
        below = prefix + start + ("" if is_pattern(part.selector) else "/")
        rows = self._db.query(
            f"{self._select} used IN (SELECT value FROM json_each(?))"
            f" UNION ALL {self._select} used > ? AND used < ?",
            (as_json(named), below, below + _AFTER_ALL),
        )
        own = prefix + part.selector
        return [
            User(name, (schedule, tick))
            for used, name, tick, schedule in rows
            if used == own or common_part(used.removeprefix(prefix), part.selector)
        ]

    def _read_patterns(self, dataset: str) -> SelectorIndex[str]:
        index = SelectorIndex[str]()
        if self._db.one(_HAS_PATTERNS, (dataset,)):
            for (used,) in self._db.query(_PATTERNS, name_range(PARTITIONS + dataset)):
                index.add(used.partition("/")[2], used)
        return index


def named_parts(uses: Iterable[NamedUse]) -> list[Part]:
    """Returns the partitions that a date is going to write, as far as its definition says."""
    return [
        Part(use.dataset, selector)
        for use in uses
        if use.is_write and not use.is_vague
        for selector in use.selectors
    ]
