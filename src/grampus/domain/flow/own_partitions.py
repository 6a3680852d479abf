"""The third rule of data: each date must name its own partitions, or read `@latest`.

It applies when a run with a date reads a partitioned dataset, which the callers find out. Each name
is rendered for consecutive ticks, and no result may repeat. A list is one result, so windows can
overlap. A name may repeat if it doesn't for the ticks of the dataset's writers. Only definitions
count, so a read passes for all dates or for none.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.datasets.latest import LATEST
from grampus.domain.datasets.options import in_full
from grampus.domain.params import default_value
from grampus.domain.schedules.planned_ticks import beginnings_of
from grampus.domain.schedules.schedule import is_planned, next_tick
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.schedules.schedule_params import convert_value
from grampus.domain.schedules.window import Find, tick_sources
from grampus.domain.templates.references import ITEM, RUN_FIELDS
from grampus.domain.templates.template import (
    evaluate,
    evaluate_parts,
    is_simple,
    references_in,
    texts_in,
    tick_scope,
)
from grampus.domain.workflow import DatasetRead, Param, Schedule, Task, Workflow

#: How many ticks are compared. That is more than a month of days.
TICKS = 40
#: They follow 2027-01-01. All are in UTC, so that a clock change repeats no name.
_BEGINNING, _ZONE = 1_798_761_600_000, "UTC"
_DAILY = beginnings_of("day", _ZONE)
_QUICK_NAMES = 20
#: Stands for each value that only a run knows.
_UNKNOWN = "x"
INSERTION = re.compile(r"(\{\{.*?\}\})", re.DOTALL)


class Dates(Struct, frozen=True):
    """The ticks of one schedule, and the params that a reader has for them."""

    ticks: Schedule
    params: tuple[Param, ...]
    #: The values that the schedule gives to params.
    given: dict[str, Any] = {}


def find_dates(reader: Workflow, top: Workflow, find: Find, name: str = "") -> list[Dates]:
    """Returns the dates of each schedule of `top`, or of the one with this full name. `top` is the
    reader, or the workflow of its top run. Ticks that aren't planned count as daily."""
    schedules, found = schedules_of(top), list[Dates]()
    for each, schedule in ({name: schedules[name]} if name in schedules else schedules).items():
        if schedule.event is not None and not schedule.followers:
            continue
        given = (schedule.params if reader.name == top.name else None) or {}
        sources = [source.ticks for source in tick_sources(top, each, find)]
        sources = [beginnings_of(x.per, _ZONE) if x.per else x for x in sources]
        planned = list(filter(is_planned, sources)) or [_DAILY]
        found += (Dates(ticks, reader.params, given) for ticks in planned)
    return found


def daily(reader: Workflow) -> list[Dates]:
    """Returns the dates of a workflow that has no schedule, but is started with a tick."""
    return [Dates(_DAILY, reader.params)]


def unexplained_reads(task: Task) -> dict[str, DatasetRead]:
    """Returns the reads that have neither `@latest` nor `dated`, by dataset. Pass the task of the
    definition, because a `Graph` removes `@latest` from its tasks."""
    reads = {name: in_full(entry) for name, entry in task.reads.items()}
    return {name: x for name, x in reads.items() if not name.endswith(LATEST) and not x.dated}


def passes(read: DatasetRead, dates: Sequence[Dates]) -> bool:
    """Returns True if each date names its own partitions. See `is_quick` before you call this in a
    server."""
    return bool(read.partitions) and not find_repeating(read, dates)


def find_writer_ticks(writers: Iterable[Workflow], find: Find) -> list[Schedule]:
    """Returns the ticks of a dataset's writers, or none if an event can start one at any time."""
    found: list[Schedule] = []
    for writer in writers:
        if any(each.event is not None for each in schedules_of(writer).values()):
            return []
        found += (x.ticks for x in find_dates(writer, writer, find) if x.ticks not in found)
    return found


def is_lookup(read: DatasetRead, dates: Sequence[Dates], writers: Sequence[Schedule]) -> bool:
    """Returns True if the names that dates share change with every tick of the dataset's writers,
    like a month's rates. All those dates then get the same rows, whenever they run."""
    if not writers:
        return False
    shared = replace(read, partitions=tuple(find_repeating(read, dates)))
    return passes(shared, [replace(each, ticks=ticks) for each in dates for ticks in writers])


def is_quick(read: DatasetRead, dates: Sequence[Dates]) -> bool:
    """Returns True if checking a read needs no Jinja and few renderings, and so can't take long."""
    used = [_template_of(x, each) for each in dates for x in _params_in(read.partitions, each)]
    is_short = len(read.partitions) * len(dates) <= _QUICK_NAMES
    return is_short and all(map(is_simple, texts_in([read.partitions, used])))


def find_repeating(read: DatasetRead, dates: Sequence[Dates]) -> list[str]:
    """Returns the names that are the same for two ticks of a schedule."""
    repeating: dict[str, None] = {}
    for each in dates if read.partitions else ():
        scopes = list(scopes_of(read.partitions, each))
        for name in read.partitions:
            rendered = (render(name, scope) for scope in scopes)
            # An empty list names nothing, so it shares nothing with another date.
            results = ["".join(map(str, parts)) for parts in rendered if [] not in parts]
            if len(set(results)) < len(results):
                repeating[name] = None
    return list(repeating)


def scopes_of(names: Sequence[str], dates: Dates) -> Iterator[dict[str, Any]]:
    """Yields what the templates in `names` see at each tick."""
    schedule, ticks = replace(dates.ticks, tz=_ZONE, end=None), [_BEGINNING]
    while len(ticks) < TICKS + 2 and (following := next_tick(schedule, ticks[-1])) is not None:
        ticks.append(following)
    params, outputs = _params_in(names, dates), references_in(names).outputs
    for previous, end in pairwise(ticks[1:]):
        tick = tick_scope(end, _ZONE, start=previous, covered=previous)
        yield {
            "tick": tick,
            "params": {param.name: _value_of(param, dates, tick) for param in params},
            "tasks": {name: {"output": _UNKNOWN} for name in outputs},
            "run": dict.fromkeys(RUN_FIELDS, _UNKNOWN),
            ITEM: _UNKNOWN,
        }


def render(name: str, scope: Mapping[str, Any]) -> list[Any]:
    """Returns the texts and values of a name. What only a run can compute counts as constant."""
    parts = []
    for piece in INSERTION.split(name):
        try:
            parts += evaluate_parts(piece, scope)
        except ValueError:
            parts.append(_UNKNOWN)
    return parts


def _params_in(names: Sequence[str], dates: Dates) -> list[Param]:
    used = references_in(names)
    return [param for param in dates.params if used.all_params or param.name in used.params]


def _template_of(param: Param, dates: Dates) -> object:
    return dates.given.get(param.name, param.default)


def _value_of(param: Param, dates: Dates, tick: Mapping[str, Any]) -> object:
    with suppress(ValueError):  # For example, it needs an event.
        if param.name in dates.given:
            return convert_value(param, evaluate(dates.given[param.name], {"tick": tick}))
        if not param.required:
            return default_value(param, tick)
    return _UNKNOWN
