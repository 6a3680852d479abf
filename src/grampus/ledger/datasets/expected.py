"""Finds the versions that readers have yet to get, so that retention keeps them."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import cache

from grampus.domain.datasets.expiry import DEFAULT_KEEP_MS, KEPT_FAILURES
from grampus.domain.flow.elements import task_index
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.runs.dataset_flow.inputs import END, Input, Inputs, read_levels
from grampus.ledger.runs.dataset_flow.ordering import (
    FindGraph,
    plan_ordering,
    read_ordering,
)
from grampus.ledger.runs.dataset_flow.selection import advance, find_expected
from grampus.ledger.runs.dataset_rows import VersionKey, latest_key, trial_of_line
from grampus.ledger.runs.partition_rows import read_shape
from grampus.storage.sqlite import Database

#: How many waiting readers of one run are looked at. They mostly need the same version.
_MAX_READERS = 100
_USING = """
SELECT r.id, r.workflow, r.version FROM {} ON r.id = d.run
WHERE d.name = ? AND coalesce((SELECT trial FROM trial_run WHERE run = r.id), '') = ?
"""
#: A table has a run for each of its partitions, so the states narrow the search more.
_BY_STATE = "run r INDEXED BY run_by_state CROSS JOIN dataset_user d"
_BY_DATASET = "dataset_user d CROSS JOIN run r"
_UNFINISHED = f"{_USING} AND r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')"
_UNREPAIRED = f"""{_USING} AND r.state IN ('FAILED', 'CANCELLED')
AND NOT EXISTS (SELECT 1 FROM rerun e WHERE source = r.id
    AND NOT EXISTS (SELECT 1 FROM trial_run WHERE run = e.run))
ORDER BY r.seq DESC LIMIT {KEPT_FAILURES}
"""
_WAITING = """
SELECT idx FROM task_run WHERE run = ?1 AND (state != 'SUCCEEDED' AND mark != 'rule' OR ?2)
UNION ALL SELECT idx FROM element WHERE ?2 AND run = ?1 AND state != 'SUCCEEDED' ORDER BY idx
"""
#: The dates whose dependents have begun, or may come later: the newest one, and those of backfills
#: and reruns.
_RECENT_DATES = f"""
SELECT DISTINCT t.used, t.date, t.date = (SELECT max(date) FROM tick_version WHERE used = t.used)
    AS is_newest
FROM dataset_version v CROSS JOIN tick_version t ON t.name = v.name AND t.version = v.version
WHERE v.name = ? AND v.trial = '' AND v.at + coalesce(v.keep, {DEFAULT_KEEP_MS}) > ?
AND (t.is_late OR is_newest
    OR EXISTS (SELECT 1 FROM run_link WHERE used = t.used AND last = first AND first = t.date))
"""
_DEPENDENTS = """
SELECT schedule FROM follower_name WHERE name = ?1
UNION SELECT schedule FROM tick_link WHERE used = ?1 AND last = first
UNION SELECT schedule FROM tick_link WHERE used = ?1 AND last > first
"""
_USERS = """
SELECT schedule, stale FROM tick_link WHERE used = ?1 AND last = first AND first = ?2 UNION
SELECT schedule, stale FROM tick_link WHERE used = ?1 AND last > first AND last >= ?2
AND first <= ?2
"""


def read_expected(db: Database, find_graph: FindGraph, name: str, trial: str, now: int) -> set[int]:
    latest = latest_key(db, name, trial)
    keys = set(_of_runs(db, find_graph, latest))
    if not trial:
        keys.update(_of_dates(db, find_graph, latest, now))
    sql = "SELECT DISTINCT name, trial, version FROM dataset_snapshot WHERE name = ?"
    keys.update(map(VersionKey._make, db.query(sql, (name,))))
    return {key.version for key in keys if key.trial == trial}


def _of_runs(db: Database, find_graph: FindGraph, latest: VersionKey) -> Iterator[VersionKey]:
    values = latest.name, trial_of_line(latest.trial)
    tables = _BY_STATE if read_shape(db, latest) else _BY_DATASET
    unfinished = db.query(_UNFINISHED.format(tables), values)
    for run, workflow, version in (*unfinished, *db.query(_UNREPAIRED.format(tables), values)):
        graph = find_graph(workflow, version)
        if graph is None or (ordering := read_ordering(db, graph, run)) is None:
            continue
        readers = {index for index, each in ordering.usages.items() if latest.name in each.reads}
        rows = db.query(_WAITING, (run, graph.is_dynamic))
        for index in [index for (index,) in rows if task_index(index) in readers][:_MAX_READERS]:
            inputs = Inputs(db, read_levels(db, find_graph, run, index))
            yield find_expected(db, inputs, latest)
        if not latest.trial and db.one("SELECT 1 FROM run_tick WHERE run = ?", (run,)):
            inputs = Inputs(db, read_levels(db, find_graph, run, END))
            yield from _handed_on(db, inputs.before.get(latest.name, {}).values(), latest)


def _handed_on(db: Database, inputs: Collection[Input], latest: VersionKey) -> Iterator[VersionKey]:
    """Yields what a date's dependents get, and the version by which `_RECENT_DATES` finds it."""
    if inputs:
        yield advance(db, inputs, latest)
        yield max(each.key for each in inputs)


def _of_dates(
    db: Database, find_graph: FindGraph, latest: VersionKey, now: int
) -> Iterator[VersionKey]:
    @cache
    def dependents(used: str) -> set[str]:
        return {workflow_of(schedule) for (schedule,) in db.query(_DEPENDENTS, (used,))}

    @cache
    def leads_to_reader(workflow: str) -> bool:
        reached = [workflow]
        for each in reached:
            reached += dependents(each).difference(reached)
        return any(_reads(db, find_graph, each, latest.name) for each in reached)

    for used, date, is_newest in db.query(_RECENT_DATES, (latest.name, now)):
        users = () if is_newest else db.query(_USERS, (used, date))
        done = {workflow_of(schedule) for schedule, _ in users}
        done -= {workflow_of(schedule) for schedule, stale in users if stale > 0}
        if any(map(leads_to_reader, dependents(used) - done)):
            rows = db.query(
                "SELECT max(version), workflow, tick, top FROM tick_version"
                " WHERE used = ? AND date = ? AND name = ? GROUP BY workflow",
                (used, date, latest.name),
            )
            inputs = [Input(latest._replace(version=version), *rest) for version, *rest in rows]
            yield from _handed_on(db, inputs, latest)


def _reads(db: Database, find_graph: FindGraph, workflow: str, name: str) -> bool:
    version = db.value("SELECT version FROM workflow WHERE name = ?", (workflow,))
    graph = find_graph(workflow, version or 0)
    ordering = None if graph is None else plan_ordering(db, find_graph, graph)
    return ordering is not None and name in ordering.reads
