"""The one definition of a failing workflow: the last run of its newest finished date has failed.

A run's date is its tick, or its creation if that is earlier. Trials and cancelled runs don't count.
`apply` keeps the answer in `newest_date`. Without a row there, the newest runs give it.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.run import RunState
from grampus.ledger.runs.former_names import lives_of
from grampus.storage.sqlite import Database

#: How many of the newest runs with each state are searched.
MAX_SEARCHED = 1_000
_ENDED = """
SELECT min(tick, created), ended, seq, id, state = 'FAILED' FROM run
WHERE state = ? AND workflow = ? AND version > ? AND version <= ? AND {} ORDER BY seq DESC LIMIT ?
"""
#: That search misses accepted dates, and a long backfill can hide the newest success from it.
_NEWEST_TICK = """
SELECT tick, at, 0, run, 0 FROM data WHERE name = ? AND tick <= at
ORDER BY tick DESC LIMIT 1
"""
_HAS_FAILURES = "EXISTS (SELECT 1 FROM run WHERE run.workflow = name AND state = 'FAILED')"
_RECORDED = (
    f"coalesce((SELECT has_failed FROM newest_date n WHERE n.workflow = name), {_HAS_FAILURES})"
)
_NEVER = -(2**62)


class EndedRun(NamedTuple):
    date: int
    ended: int
    seq: int
    id: str
    has_failed: bool


class NewestDate(NamedTuple):
    """A row of `newest_date` without its workflow."""

    date: int = _NEVER
    run: str = ""
    has_failed: bool = False
    success_date: int = _NEVER
    success_seq: int = 0

    def after(self, run: EndedRun) -> NewestDate:
        newest = self
        if run.date >= self.date:
            newest = self._replace(date=run.date, run=run.id, has_failed=run.has_failed)
        if not run.has_failed and run.date >= self.success_date:
            newest = newest._replace(success_date=run.date, success_seq=run.seq)
        return newest


#: The SQL condition that the row `run` is no trial, and doesn't come from one.
NO_TRIAL = (
    "NOT EXISTS (SELECT 1 FROM workflow_version v"
    " WHERE v.name = run.workflow AND v.version = run.version AND v.trial)"
    " AND NOT EXISTS (SELECT 1 FROM trial_run t WHERE t.run = run.id)"
)


def read_recorded(db: Database, workflow: str) -> NewestDate | None:
    sql = f"SELECT {', '.join(NewestDate._fields)} FROM newest_date WHERE workflow = ?"
    row = db.one(sql, (workflow,))
    return None if row is None else NewestDate(*row)


def search_runs(db: Database, workflow: str) -> NewestDate:
    newest, states = NewestDate(), (RunState.FAILED, RunState.SUCCEEDED)
    last = [max(_read_ended(db, workflow, state), default=None) for state in states]
    last += map(EndedRun._make, db.query(_NEWEST_TICK, (workflow,)))
    for run in sorted(filter(None, last)):
        newest = newest.after(run)
    return newest


def read_failing(db: Database) -> dict[str, NewestDate]:
    """Returns the failing workflows."""
    found = {}
    may_fail = f"NOT has_endpoint AND {_RECORDED}"
    for (name,) in db.query(f"SELECT name FROM workflow WHERE deleted = 0 AND {may_fail}"):
        newest = read_recorded(db, name)
        sql = "SELECT 1 FROM run WHERE id = ? AND state = 'FAILED'"
        if newest is None or not db.one(sql, (newest.run,)):  # It was retried or deleted since.
            newest = search_runs(db, name)
        if newest.has_failed:
            found[name] = newest
    return found


def failures_in_a_row(db: Database, workflow: str, newest: NewestDate) -> list[EndedRun]:
    success = newest.success_date, newest.success_seq
    failures = _read_ended(db, workflow, RunState.FAILED)
    return [run for run in failures if (run.date, run.seq) > success]


def _read_ended(db: Database, workflow: str, state: RunState) -> list[EndedRun]:
    sql = _ENDED.format(NO_TRIAL)
    rows = (
        row
        for life in lives_of(db, workflow)
        for row in db.query(sql, (state, *life, MAX_SEARCHED))
    )
    return list(map(EndedRun._make, rows))
