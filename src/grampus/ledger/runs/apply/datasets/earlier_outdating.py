"""Outdates the readers of a changed partition under the earlier data rules.

Each selector is a link, such as `#sales/day=5`. Its `first` and `last` are the newest date whose
writes concern the reader, and its `seen` is a version. A run without a date may just be extending a
table, so its new partitions only count for all readers if they fill a gap in a *series*: the
folders in one parent whose names only differ in their numbers.

The raise to apply version 15 turns these links into those of `named_partitions.py`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

import msgspec

from grampus.domain.datasets.partition_names import LOOSE, NUMBERS_MARK, is_pattern
from grampus.domain.schedules.outdated import PARTITIONS
from grampus.ledger.runs.apply.datasets.link_names import MISSED, OF_DATASET, exact_links
from grampus.ledger.runs.apply.datasets.partition_links import matching_links
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.writes import has_date, how_started
from grampus.ledger.runs.dataset_rows import PUT_THROUGH_API, VersionKey, latest_key
from grampus.ledger.runs.partition_rows import as_json, query_states
from grampus.storage.sqlite import Database

_PATTERNS = f"""
SELECT DISTINCT used FROM {{0}} INDEXED BY {{0}}_of_pattern
WHERE used GLOB '#*[*]*' AND first >= ?2 AND {OF_DATASET} ORDER BY used
"""
#: SQL condition: a workflow has run for this date.
_HAS_RUN = """(EXISTS (SELECT 1 FROM run_tick t WHERE t.workflow = {workflow} AND t.tick = {date})
    OR EXISTS (SELECT 1 FROM data d WHERE d.name = {workflow} AND d.tick = {date}))"""
#: A task's success is recorded before the later writers of its own run.
_MARK = f"""
UPDATE tick_link INDEXED BY tick_link_of_tick SET stale = ?1
WHERE used IN (SELECT value FROM json_each(?2)) AND last = first AND first >= ?3
AND NOT (instr(name, ?4 || '/') = 1 AND tick = ?5)
AND (first >= ?6 OR NOT {_HAS_RUN.format(workflow="?4", date="tick_link.first")})
"""
#: The versions after ?3 that a run, or one that it repeats, has added.
_OWN_VERSIONS = f"""
WITH RECURSIVE own (id) AS (SELECT ?1 UNION SELECT source FROM own JOIN rerun ON run = id)
SELECT version FROM dataset_write INDEXED BY dataset_write_by_top
WHERE name = ?2 AND top IN own AND version > ?3
UNION ALL SELECT wrote FROM dataset_use WHERE run IN own AND idx = {PUT_THROUGH_API} AND +name = ?2
"""
_MARK_MISSED = f"""
WITH RECURSIVE own (id) AS (
    SELECT ?5 UNION SELECT run FROM dataset_use WHERE name = ?1 AND trial = '' AND version = ?2 - 1
    AND idx = {PUT_THROUGH_API} AND wrote = ?2
    UNION SELECT run FROM own CROSS JOIN rerun ON source = id
)
UPDATE run_link SET seen = {MISSED} WHERE used IN (SELECT value FROM json_each(?3))
AND last = first AND first >= ?4 AND seen BETWEEN 0 AND ?2 - 1 AND run NOT IN own
"""
_POSITIONS = """
SELECT json_group_object(j.key, c.position)
FROM json_each(?2) j CROSS JOIN partition_content c ON c.id = j.value
WHERE NOT EXISTS (SELECT 1 FROM dataset_partition WHERE name = ?1 AND line = '' AND part = j.key)
"""
_LAST_POSITIONS = """
SELECT json_group_object(j.value, coalesce((
    SELECT c.position FROM partition_content c INDEXED BY partition_content_by_position
    CROSS JOIN dataset_partition p INDEXED BY dataset_partition_by_content
    ON p.content = c.id AND p.content > 0 AND p.line = '' AND p.last IS NULL
    WHERE c.name = ?1 AND c.position BETWEEN j.value AND j.value || char(0x10ffff)
    ORDER BY c.position DESC LIMIT 1
), '')) FROM json_each(?2) j
"""


class Writer(NamedTuple):
    workflow: str
    tick: int
    #: The first of its workflow's own dates that its change concerns.
    date: int


class Written(NamedTuple):
    """What a commit does to one partition."""

    content: int
    #: `date` and `concerns` of the state that it replaces, or None if the partition is new.
    old_date: int | None
    concerned: int | None
    is_change: bool
    #: A run has emptied it.
    is_emptied: bool


#: The partitions and contents that get the same `date`, `concerns` and `outdates`.
StateGroups = dict[tuple[int | None, int | None, bool], dict[str, int]]


def group_states(
    db: Database, name: str, top: str, tick: int, written: Mapping[str, Written]
) -> StateGroups:
    """Call it before the states are added. `top` is the writer's run, or "" for a put."""
    is_dated = has_date(db, top)
    # An event's run has a date if it has followers, but that only says when the event came.
    start = how_started(db, top) if top else None
    is_planned = not top or (is_dated and start != "by an event")
    new = {part: x.content for part, x in written.items() if x.old_date is None and part != LOOSE}
    gaps = set() if is_planned else _find_gaps(db, name, new, is_by_hand=start == "by hand")
    groups: StateGroups = {}
    for part, each in written.items():
        date: int | None = tick
        concerns: int | None = tick
        if not is_planned:  # Filling a gap counts like a put.
            inherited, concerns = (0, 0) if part in gaps else (each.old_date, each.concerned)
            date = tick if is_dated else inherited
        outdates = each.is_change
        if each.is_emptied:  # Unless a date takes back its own rows, that is a drop.
            outdates = each.old_date == (tick if is_dated else None)
        groups.setdefault((date, concerns, outdates), {})[part] = each.content
    return groups


def _find_gaps(db: Database, name: str, new: Mapping[str, int], *, is_by_hand: bool) -> set[str]:
    """Returns the new partitions that the table has had before, or that come before one of their
    series. For a run by hand, any later name counts. `new` has the ID of each one's content."""
    positions = msgspec.json.decode(db.value(_POSITIONS, (name, as_json(new))), type=dict[str, str])
    places = [
        (part, series, folder)
        for part, position in positions.items()
        for series, folder in ([("", position)] if is_by_hand else _places_of(position))
    ]
    all_series = as_json(sorted({series for _, series, _ in places}))
    last = msgspec.json.decode(db.value(_LAST_POSITIONS, (name, all_series)), type=dict[str, str])
    late = {part for part, series, folder in places if folder < last[series][: len(folder)]}
    return late | (new.keys() - positions.keys())


def _places_of(position: str) -> Iterator[tuple[str, str]]:
    """Yields, for each level with numbers, how the positions of its series begin, and its own."""
    parent = ""
    for level in position.split("/"):
        text, _, numbers = level.partition(NUMBERS_MARK)
        if numbers:
            yield parent + text + NUMBERS_MARK, f"{parent}{level}/"
        parent += f"{level}/"


def _is_narrow(link: str) -> bool:
    """False for `*` and `day=*`. Their readers expect runs without a date to extend the table."""
    return any(level.split("=", 1)[-1] != "*" for level in link.split("/")[1:])


def _find_links(
    db: Database, name: str, parts: Collection[str], date: int | None, table: str = "tick_link"
) -> list[str]:
    """Returns what a link of this date or a later one has in `used` if it names any of `parts`."""
    rows = db.query(_PATTERNS.format(table), (PARTITIONS + name, date or 0))
    patterns = [used for (used,) in rows if date is not None or _is_narrow(used)]
    return exact_links(name, parts) + matching_links(patterns, parts)


def outdate_readers(
    tx: RunTransaction, name: str, parts: Collection[str], date: int | None, writer: Writer
) -> None:
    """`date` is the first one that the change concerns, or None if it only extends the table."""
    sql = f"SELECT 1 FROM tick_link WHERE {OF_DATASET} AND last = first LIMIT 1"
    if tx.db.one(sql, (PARTITIONS + name,)):
        links = _find_links(tx.db, name, parts, date)
        tx.db.execute(_MARK, (tx.batch.revision, as_json(links), date or 0, *writer))


def remember_missed(
    db: Database, key: VersionKey, parts: Collection[str], date: int | None, writer: str
) -> None:
    """Call it when the history forgets changes, because a rerun can still reuse their readers."""
    links = as_json(_find_links(db, key.name, parts, date, "run_link"))
    db.execute(_MARK_MISSED, (key.name, key.version, links, date or 0, writer))


def changed_meanwhile(
    db: Database, run: str, seen: VersionKey, date: int, links: list[str]
) -> set[str]:
    """Returns the links of a run whose partitions have changed since its readers began."""
    if latest_key(db, seen.name, "") == seen:
        return set()
    # `matching_links` compares the rest of each pattern, within its limit.
    selectors = ["".join(each.partition("/")[2].partition("*")[:2]) for each in links]
    follows = _HAS_RUN.format(workflow="p.workflow", date=date)
    since = f"iif(p.date IS NOT p.concerns AND {follows}, p.date, p.concerns)"
    condition = f"p.first > ?3 AND p.outdates AND coalesce({since}, 0) <= {date}"
    if not (changes := query_states(db, f"p.first, {since}", condition, seen, selectors)):
        return set()
    own = {version for (version,) in db.query(_OWN_VERSIONS, (run, seen.name, seen.version))}
    dates = [(part, date) for part, version, date in changes if version not in own]
    patterns = list(filter(is_pattern, links))
    return {
        *exact_links(seen.name, (part for part, _ in dates)),
        *matching_links(patterns, {part for part, date in dates if date is not None}),
        *matching_links(
            filter(_is_narrow, patterns), {part for part, date in dates if date is None}
        ),
    }
