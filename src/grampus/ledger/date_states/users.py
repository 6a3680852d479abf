"""Finds the successes that have used a date: they have waited for it, followed it, or read or added
to a partition that it writes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from itertools import islice
from typing import NamedTuple

from grampus.domain.datasets.date_names import NamedUse, common_part
from grampus.domain.datasets.partition_names import is_pattern
from grampus.domain.datasets.selector_index import SelectorIndex
from grampus.domain.schedules.outdated import PARTITIONS, Date, Link, Users
from grampus.domain.schedules.schedule_names import name_range, workflow_of
from grampus.ledger.links.queries import read_written, shown_links
from grampus.ledger.runs.apply.datasets.link_names import exact_links
from grampus.ledger.runs.partition_rows import as_json
from grampus.ledger.runs.partition_stacks import BELOW
from grampus.ledger.runs.queries.queries import RunQueries

_LAYERS = """
SELECT part, date, workflow, schedule, replaces FROM partition_write WHERE name = ? AND line = ''
ORDER BY part, position
"""
_WAITING = """
SELECT first, last, name, schedule, tick FROM {0} WHERE used = ?1 AND stale >= 0 AND last = first
UNION ALL
SELECT first, last, name, schedule, tick FROM {0} WHERE used = ?1 AND stale >= 0 AND last > first
"""
_READERS = "SELECT used, name, tick, schedule FROM {} WHERE last = first AND stale >= 0 AND"
_PATTERNS = """
SELECT DISTINCT used FROM tick_link INDEXED BY tick_link_of_tick
WHERE used > ?2 AND used < ?3 AND last = first AND instr(used, '*')
"""
_HAS_PATTERNS = "SELECT 1 FROM pattern_shape WHERE name = ?"
_AFTER_ALL = "\U0010ffff"


#: A workflow or one of its tasks that others wait for, and the date of its success.
User = tuple[str, Date]


class Part(NamedTuple):
    """Some partitions of a dataset."""

    dataset: str
    selector: str


class _Layer(NamedTuple):
    date: Date
    replaces: bool


class _History:
    """Which dates have written the partitions of one dataset. Here a date has its workflow in place
    of its schedule, because a run by hand counts for every schedule."""

    def __init__(self, rows: Iterable[tuple[str, int, str, str, bool]]) -> None:
        self.parts = defaultdict[tuple[str, int], set[str]](set)
        self.stacks = defaultdict[str, list[_Layer]](list)
        for part, tick, workflow, schedule, replaces in rows:
            name = part.removesuffix(BELOW)
            self.parts[workflow, tick].add(name)
            self.stacks[name].append(_Layer((schedule, tick), replaces))

    def above(self, selector: str, tick: int) -> Iterator[_Layer]:
        """Yields what later dates have written to a partition."""
        return (each for each in self.stacks.get(selector, ()) if each.date[1] > tick)


class _Waiting:
    """Finds the successes that have waited for a tick of one workflow or task."""

    def __init__(self, rows: Iterable[tuple[int, int, str, str, int]]) -> None:
        self._of_tick: dict[int, list[User]] = {}
        ranges = []
        for first, last, name, schedule, tick in rows:
            if first == last:
                self._of_tick.setdefault(first, []).append((name, (schedule, tick)))
            else:
                ranges.append(Link(name, tick, schedule, "", "", first, last))
        self._of_range = Users(ranges) if ranges else None

    def of(self, tick: int) -> Sequence[User]:
        exact = self._of_tick.get(tick, ())
        if self._of_range is None:
            return exact
        return [*exact, *((x.name, (x.schedule, x.tick)) for x in self._of_range.of(tick))]


class DateUsers:
    """Reads each thing only once, so use it within one query."""

    def __init__(self, queries: RunQueries) -> None:
        self._db = db = queries.database
        self._select, waiting = (sql.format(shown_links(db)) for sql in (_READERS, _WAITING))
        #: Returns those that have waited for a workflow or task, or followed it.
        self.waiting_for = cache(lambda name: _Waiting(db.query(waiting, (name,))))
        #: Returns the partitioned datasets that the workflow of a schedule has written.
        self.datasets_of = cache(lambda schedule: read_written(db, workflow_of(schedule)))
        self._history = cache(lambda x: _History(db.query(_LAYERS, (x,))))
        self._patterns = cache(self._read_patterns)
        self._readers = cache(self._read_readers)

    def of_parts(self, date: Date, parts: Iterable[Part]) -> Iterator[User]:
        """Yields those that have read what a date writes, or have added to it."""
        for part in parts:
            yield from self._readers(part)
            for layer in islice(self._history(part.dataset).above(part.selector, date[1]), 1):
                if layer.date[0] and not layer.replaces:
                    yield workflow_of(layer.date[0]), layer.date

    def written(self, date: Date) -> list[Part]:
        """Returns the partitions that a date is known to have written."""
        key = workflow_of(date[0]), date[1]
        return [
            Part(name, part)
            for name in self.datasets_of(date[0])
            for part in self._history(name).parts.get(key, ())
        ]

    def still_decided(self, date: Date, parts: Iterable[Part]) -> set[Part]:
        """Leaves out the partitions that a later date has replaced."""
        return {
            part
            for part in parts
            if not any(
                x.replaces for x in self._history(part.dataset).above(part.selector, date[1])
            )
        }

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
            (name, (schedule, tick))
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
