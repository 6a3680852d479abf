"""Decides what becomes of a task if partitions that it reads don't exist.

One whose writer had no data is *empty*, so nobody misses it. But a task that builds on its own
table must not start from nothing a second time.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, NamedTuple

from grampus.domain.datasets.date_names import common_part
from grampus.domain.datasets.latest import LATEST
from grampus.domain.datasets.no_data import describe_no_data, empty_key
from grampus.domain.datasets.partition_names import position_of, select
from grampus.domain.datasets.selectors import MAX_SELECTORS, Selectors
from grampus.domain.flow.elements import FIRST_ELEMENT
from grampus.domain.scalars.duration import UNITS
from grampus.ledger.datasets.date_names import read_date_names
from grampus.ledger.datasets.partition_reads import PartitionRead, Reader
from grampus.ledger.runs.partition_rows import read_content_ids, with_files
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.story import listed

#: The dates without data that are nearest to the reader's.
_NO_DATA = f"""
SELECT schedule, tick, task FROM no_data WHERE name = ?1
ORDER BY abs(tick - ?2), schedule, writer LIMIT {MAX_SELECTORS}
"""
#: Two ticks that are so far apart differ in everything from their year to their minute.
_FAR_MS = 465 * UNITS["d"] + UNITS["h"] + UNITS["m"]


class Lack(NamedTuple):
    """What follows for a task from the partitions that it lacks."""

    outcome: Literal["go", "wait", "skip", "fail"]
    reason: str = ""
    #: The selectors that name empty partitions, by `empty_key`.
    empty: Selectors | None = None


def judge_lack(queries: RunQueries, reader: Reader) -> Lack:
    """A partition that is really missing fails the attempt later, unless the read allows that."""
    empty: Selectors = {}
    needed: list[str] = []
    may_skip = not reader.reads_more and reader.levels[0].idx < FIRST_ELEMENT
    for read in (read for read in reader.reads if read.selectors):
        present = read_content_ids(queries.database, read.key, read.selectors)
        if not present and (why := _describe_restart(queries, reader, read)):
            return Lack("fail", why)
        filled = with_files(queries.database, present)
        may_skip = may_skip and not filled
        if read.use.allows_missing or not (absent := select(read.selectors, filled)[1]):
            continue
        if found := _find_empty(queries, reader, read, absent):
            empty[empty_key(read.use.key)] = found
            needed += (f"{read.key.name}/{each}" for each in found)
        may_skip = may_skip and len(found) == len(absent)
    if may_skip and needed:
        return Lack("skip", describe_no_data(needed), empty)
    return Lack("go", empty=empty)


def _find_empty(
    queries: RunQueries, reader: Reader, read: PartitionRead, absent: Sequence[str]
) -> tuple[str, ...]:
    own_tick, left = reader.levels[-1].tick, set(absent[:MAX_SELECTORS])
    for schedule, tick, task in queries.database.query(_NO_DATA, (read.key.name, own_tick)):
        for use in read_date_names(queries, schedule, tick):
            if (use.is_write, use.dataset, use.task) != (True, read.key.name, task):
                continue
            # A star doesn't say which partition has no data, except to a reader of just that date.
            if not use.is_vague or (tick == own_tick and len(read.selectors) == 1):
                left -= {x for x in left if any(common_part(x, name) for name in use.selectors)}
        if not left:
            break
    return tuple(each for each in absent[:MAX_SELECTORS] if each not in left)


def _describe_restart(queries: RunQueries, reader: Reader, read: PartitionRead) -> str:
    """Call it for a read that finds nothing. Returns "" if that is the series' beginning."""
    if not read.use.is_also_written or read.is_latest or reader.date is None:
        return ""
    if not set(read.selectors).isdisjoint(read.written):
        return ""  # It reads the very partition that it is about to create.
    dated = _find_dated_levels(queries, reader, reader.date, read)
    first = min(read.selectors, key=position_of)
    series = "/".join("*" if at in dated else each for at, each in enumerate(first.split("/")))
    names = read_content_ids(queries.database, read.key, [series]) if dated else ()

    def date_of(name: str) -> str:
        return position_of("/".join(x for at, x in enumerate(name.split("/")) if at in dated))

    if not (earlier := [name for name in names if name and date_of(name) < date_of(first)]):
        return ""
    dataset = read.key.name
    return (
        f"it would start again from nothing: {dataset} has no {listed([*read.selectors])}, although"
        f" it has {max(earlier, key=date_of)}. If a date is missing, backfill it. If the schedule"
        " leaves out days, read `tick.start.date`, which is the previous tick's. If some days have"
        " no data, read a window such as `tick.yesterday | trailing('7d')` and use its newest"
        f" day. If starting again is right, read {dataset}{LATEST}"
    )


def _find_dated_levels(
    queries: RunQueries, reader: Reader, date: tuple[str, int], read: PartitionRead
) -> set[int]:
    """Returns the levels of a read's names that change with the tick. The others, such as a region,
    tell one series from another."""
    top, (schedule, tick) = reader.levels[-1], date
    wanted = False, read.key.name, top.graph.task(top.idx).name
    now, later = (
        [
            use.selectors[0].split("/")
            for use in read_date_names(queries, schedule, each)
            if use.selectors and (use.is_write, use.dataset, use.task) == wanted
        ]
        for each in (tick, tick + _FAR_MS)
    )
    pairs = (zip(*names, strict=False) for names in zip(now, later, strict=False))
    return {at for levels in pairs for at, (one, other) in enumerate(levels) if one != other}
