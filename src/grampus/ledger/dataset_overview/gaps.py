"""Reads the dates that a table is missing, and the backfills that load them."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.datasets.partition_states import ABSENT
from grampus.domain.datasets.periods import Unit, labels_of, number_of, read_period, text_of
from grampus.domain.flow.dataset_gaps import Loads, Timeline, find_absent, join_gaps, line_up
from grampus.domain.schedules.schedule import is_time_zone
from grampus.domain.schedules.schedule_names import schedules_of, workflow_of
from grampus.ids import content_hash
from grampus.ledger.dataset_overview.loader import Loader, find_loader, find_sharing_loaders
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.succeeded_ticks.apply import name_in_data
from grampus.system.allowance import ITEM, extra_allowance, spend

#: How many gaps of a table are listed, and how many timelines a process remembers.
MAX_LISTED, _MAX_CACHED = 10, 2_000
#: The cost of reading the date in a name, in microseconds.
_NAME = 3
#: With this, the server itself examines 10,000 partitions that it hasn't seen before.
_ALLOWANCE = 65_000
_TABLES = """
SELECT d.name FROM dataset d CROSS JOIN partitioned_version p
WHERE d.trial = '' AND p.name = d.name AND p.line = '' AND {}
AND p.version = (SELECT max(version) FROM dataset_version WHERE name = d.name AND trial = '')
"""
_NAMES = f"""
SELECT json_group_array(part) FILTER (WHERE content > {ABSENT}),
    json_group_array(part) FILTER (WHERE content = {ABSENT})
FROM dataset_partition WHERE name = ? AND line = '' AND part > '' AND last IS NULL
"""
_SUCCEEDED = """
SELECT json_group_array(tick) FROM data WHERE name = ? AND tick >= ?
"""
#: By the hash of a table's names. Reading their dates is most of the work, and pages keep asking.
_timelines: dict[str, Timeline | None] = {}


class Gap(NamedTuple):
    first: str
    last: str
    #: The command that loads it, or "" if the caller can see no schedule that does.
    command: str
    #: The schedule of that command, and its first and last run date.
    backfill: tuple[str, str, str] | None


class Gaps(NamedTuple):
    unit: Unit
    #: The numbers of the missing periods, in their order.
    periods: list[int]
    newest: list[Gap]
    #: The schedule that fills the newest gap. The caller may not be allowed to see it.
    loader: Loader | None

    @property
    def missing(self) -> int:
        return len(self.periods)


def read_gaps(queries: RunQueries, visible: Visible, name: str = "") -> dict[str, Gaps]:
    """Returns the gaps of each visible table that has any, or only those of `name`."""
    db, found = queries.database, dict[str, Gaps]()
    with db.transaction(), extra_allowance(_ALLOWANCE):
        for (table,) in db.query(_TABLES.format("d.name = ?" if name else "? = ''"), (name,)):
            if visible.has(table) and (gaps := _find_gaps(queries, table, visible)):
                found[table] = gaps
    return found


def _line_up(names: str) -> Timeline | None:
    try:
        return _timelines[key := content_hash(names.encode())]
    except KeyError:
        timeline = line_up(_decode(names))
    if len(_timelines) >= _MAX_CACHED:
        _timelines.clear()
    _timelines[key] = timeline
    return timeline


def _decode(names: str) -> list[str]:
    decoded = msgspec.json.decode(names, type=list[str])
    spend(_NAME * len(decoded))
    return decoded


def _find_gaps(queries: RunQueries, table: str, visible: Visible) -> Gaps | None:
    """A hidden schedule counts too, so everybody sees the same dates."""
    present, deleted = queries.database.one(_NAMES, (table,))
    if (timeline := _line_up(present)) is None:
        return None
    loader = find_loader(queries, table, ALL_NAMES)
    sharing = find_sharing_loaders(queries, table) if loader and labels_of(loader.partition) else []
    found = [_find_missing(queries, timeline, deleted, loader, visible)]
    # Where each schedule loads its own region, the other regions of a date don't fill its gap.
    for each in sharing:
        labels = labels_of(each.partition)
        own = _line_up(_with_labels(present, labels))
        if own is not None and own.unit == timeline.unit:
            found.append(_find_missing(queries, own, _with_labels(deleted, labels), each, visible))
    if not (parts := [each for each in found if each]):
        return None
    periods = sorted({period for each in parts for period in each.periods})
    newest = sorted({gap for each in parts for gap in each.newest}, reverse=True)
    last_part = max(parts, key=lambda each: each.periods[-1])
    return Gaps(timeline.unit, periods, newest[:MAX_LISTED], last_part.loader)


def _with_labels(names: str, labels: set[str]) -> str:
    kept = [name for name in _decode(names) if labels.issubset(name.split("/"))]
    return msgspec.json.encode(kept).decode()


def _find_missing(
    queries: RunQueries, timeline: Timeline, deleted: str, loader: Loader | None, visible: Visible
) -> Gaps | None:
    db, unit = queries.database, timeline.unit
    loads, schedule, last = None, "", timeline.newest
    if loader and is_time_zone(loader.tz):
        schedule = loader.schedule
        workflow = newest_version(queries, workflow_of(schedule))
        assert workflow is not None
        rule = schedules_of(workflow)[schedule]
        loads = Loads(unit, rule, loader.tz, loader.partition, loader.tick)
        if loader.tick is not None and loader.last is not None:
            last = loads.written_by(loader.last)

    if not (missing := find_absent(timeline, last)):
        return None
    periods = filter(None, map(read_period, _decode(deleted)))
    dropped = {number_of(unit, each.start) for each in periods}
    missing = [each for each in missing if each not in dropped]
    if loads and missing:
        spend(2 * ITEM * len(missing))
        ticks = db.value(_SUCCEEDED, (name_in_data(schedule), loads.begin(missing[0])))
        succeeded = sorted(msgspec.json.decode(ticks, type=list[int]))
        missing = [each for each in missing if not loads.is_settled(each, succeeded)]

    newest = []
    for gap in join_gaps(timeline, missing)[-MAX_LISTED:]:
        command, backfill = "", None
        if loads and visible.has(workflow_of(schedule)) and (dates := loads.backfill_range(gap)):
            command = f"grampus backfill start {schedule} --from {dates[0]} --to {dates[1]}"
            backfill = (schedule, dates[0], dates[1])
        newest.append(Gap(text_of(unit, gap[0]), text_of(unit, gap[-1]), command, backfill))
    return Gaps(unit, missing, newest[::-1], loader) if missing else None
