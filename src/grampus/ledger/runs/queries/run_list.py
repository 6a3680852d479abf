"""Finds runs by workflow, states, time and params, without reading all runs.

Every combination uses an index that orders runs by `seq`. There is no index by time, but `seq`
grows with `created`, so a binary search finds the first run of a time range. There is no index by
params either: they are compared in the newest runs of one workflow.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec
from msgspec import Struct

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.definition.labels import NO_LABELS, Labels
from grampus.domain.run import FINAL_RUN, RunState
from grampus.storage.sqlite import Database

#: Params are compared only in this many of the newest runs of the workflow.
MAX_PARAM_RUNS = 10_000
#: Number of rows that are read at once while params are compared.
_BATCH = 500
#: Clocks of servers differ, so `created` can be out of order by this time, in ms. A clock that was
#: set back further can hide runs from a filter by time.
MAX_DISORDER_MS = 60_000
#: Higher than any `seq` and any time in ms.
_MAX = 2**62


class RunFilter(Struct, frozen=True, kw_only=True):
    """Selects runs that match all conditions."""

    workflow: str | None = None
    #: Only runs that tasks of this run have started.
    parent: str | None = None
    #: Only runs in one of these states. Empty for every state.
    states: tuple[str, ...] = ()
    #: Only runs created at or after `since` and before `until`, in wall ms.
    since: int | None = None
    until: int | None = None
    #: Names of params and their values as text, see `_param_matcher`. Only with `workflow`.
    params: tuple[tuple[str, str], ...] = ()
    #: Only runs that belong to the backfill with this id.
    backfill: str | None = None
    #: Only runs that this caller may see.
    visible: Visible = ALL_NAMES
    #: Only runs of workflows that have these tags and owners at present.
    labels: Labels = NO_LABELS
    #: Only runs that no rerun has replaced.
    is_current: bool = False
    #: Includes the runs of services, and those that tasks of other runs have started, even without
    #: `workflow` or `parent`.
    has_unlisted: bool = False
    #: Only runs that hadn't ended by this time, in wall ms.
    active_since: int | None = None


EVERY_RUN = RunFilter()


class SelectedRun(NamedTuple):
    id: str
    seq: int
    workflow: str
    tasks: int


#: SQL condition for runs of workflows without endpoints.
NO_ENDPOINT = "workflow NOT IN (SELECT name FROM workflow WHERE has_endpoint = 1)"
#: SQL condition for runs that no task of another run has started.
NO_PARENT = "NOT EXISTS (SELECT 1 FROM origin o JOIN run p ON p.id = o.owner WHERE o.run = run.id)"


def only_visible(visible: Visible) -> str:
    """Returns what to append to an SQL condition for runs, so that it fits only visible ones. It
    names the workflows, so that SQLite need not read the runs of others."""
    names = f"SELECT name FROM workflow WHERE {visible.sql('name')}"
    return "" if visible.is_all else f" AND workflow IN ({names}) AND {visible.run_sql()}"


def find_runs(
    db: Database,
    select: str,
    wanted: RunFilter,
    limit: int,
    before: int | None,
    only: str = "",
) -> list[tuple[Any, ...]]:
    """Returns the rows of at most `limit` runs with a `seq` below `before`, the newest first.

    `select` is a statement without WHERE, with `seq` as the second column and `params` as the
    seventh. `only` is a further SQL condition, or ""."""
    below = _MAX if before is None else before
    least = 0
    if wanted.until is not None:
        below = min(below, _first_seq(db, wanted.until + MAX_DISORDER_MS))
    if wanted.since is not None:
        least = _first_seq(db, wanted.since - MAX_DISORDER_MS)
    if wanted.active_since is not None:
        least = max(least, _first_active(db, wanted.active_since))
    if not wanted.params:
        return _read_rows(db, select, wanted, limit, least, below, only)
    oldest = db.value(
        "SELECT seq FROM run WHERE workflow = ? ORDER BY seq DESC LIMIT 1 OFFSET ?",
        (wanted.workflow, MAX_PARAM_RUNS - 1),
    )
    least = max(least, oldest or 0)
    matches = _param_matcher(wanted.params)
    found: list[tuple[Any, ...]] = []
    while len(found) < limit:
        rows = _read_rows(db, select, wanted, _BATCH, least, below, only)
        found += [row for row in rows if matches(row[6])]
        if len(rows) < _BATCH:
            break
        below = rows[-1][1]
    return found[:limit]


def _read_rows(
    db: Database, select: str, wanted: RunFilter, limit: int, least: int, below: int, only: str
) -> list[tuple[Any, ...]]:
    """Reads the newest runs with a `seq` from `least` to `below`, without comparing params."""
    where = [only] if only else []
    args: list[str | int] = []
    for condition, value in (
        ("workflow = ?", wanted.workflow),
        ("id IN (SELECT run FROM origin WHERE owner = ? AND owner != '')", wanted.parent),
        ("seq < ?", below),
        ("seq >= ?", least or None),
        ("created >= ?", wanted.since),
        (f"coalesce(ended, {_MAX}) >= ?", wanted.active_since),
        ("created < ?", wanted.until),
        ("id IN (SELECT run FROM origin WHERE owner = ? AND owner != '')", wanted.backfill),
    ):
        if value is not None:
            where.append(condition)
            args.append(value)
    if not wanted.states:
        sql = f"{select} WHERE {' AND '.join(where)} ORDER BY seq DESC LIMIT ?"
        return db.query(sql, (*args, limit))
    is_by_names = wanted.labels or not wanted.visible.is_all
    if is_by_names and not (wanted.workflow or wanted.parent or wanted.backfill):
        # SQLite would prefer the index by state, and read past the runs of all other workflows.
        select += " INDEXED BY run_by_workflow_state"
    # One search for each state: with `state IN (...)`, SQLite would sort all runs in these states.
    sql = f"{select} WHERE {' AND '.join(['state = ?', *where])} ORDER BY seq DESC LIMIT ?"
    rows = []
    for state in dict.fromkeys(wanted.states):
        rows += db.query(sql, (state, *args, limit))
    rows.sort(key=lambda row: int(row[1]), reverse=True)
    return rows[:limit]


def _first_seq(db: Database, time: int) -> int:
    """Returns the `seq` of the first run that was created at `time` or later. If there is none,
    returns a number above the `seq` of all runs."""
    low = db.value("SELECT min(seq) FROM run") or 0
    high = (db.value("SELECT max(seq) FROM run") or 0) + 1
    while low < high:
        middle = (low + high) // 2
        seq, created = db.one(
            "SELECT seq, created FROM run WHERE seq >= ? ORDER BY seq LIMIT 1", (middle,)
        ) or (high, time)  # The runs from `middle` on were deleted since the search began.
        if created >= time:
            high = middle
        else:
            low = seq + 1
    return int(low)


def _first_active(db: Database, time: int) -> int:
    """Returns the lowest `seq` of the runs that hadn't ended by `time`."""
    sql = "SELECT min(seq) FROM run WHERE state = ?"
    found = [db.value(sql, (state.value,)) for state in RunState if state not in FINAL_RUN]
    found.append(db.value("SELECT min(+seq) FROM run WHERE ended >= ?", (time,)))
    return int(min((seq for seq in found if seq is not None), default=_MAX))


def _param_matcher(wanted: Sequence[tuple[str, str]]) -> Callable[[bytes], bool]:
    """Returns a function that returns True if the params of a run, as JSON, have these values.

    A text matches the same string, and the value that it represents in JSON: `5`, `true`,
    `["a"]`."""
    meanings = [(name, (text, *_as_json(text))) for name, text in wanted]

    def matches(params: bytes) -> bool:
        values = msgspec.json.decode(params)
        if "logical_date" in values and isinstance(conf := values.get("conf"), dict):
            # The params of a DAG are keys of its `conf`.
            values = conf | {f"conf.{name}": each for name, each in conf.items()} | values
        return all(
            name in values and any(_is_same(values[name], each) for each in texts)
            for name, texts in meanings
        )

    return matches


def _is_same(value: object, other: object) -> bool:
    # In Python, True equals 1.
    return value == other and isinstance(value, bool) == isinstance(other, bool)


def _as_json(text: str) -> Iterator[object]:
    with suppress(ValueError, RecursionError):
        yield msgspec.json.decode(text)
