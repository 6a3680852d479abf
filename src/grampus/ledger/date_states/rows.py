"""Writes the table `open_date`, which has the due dates whose newest run hasn't succeeded.

`apply` knows no time zones. So a row can stand for all ticks from `tick` to `last`, and a
follower's row has the tick of the workflow that it follows. `due.py` turns both into dates.
"""

from __future__ import annotations

from typing import Literal

from grampus.domain.scalars.duration import UNITS
from grampus.domain.schedules.schedule_names import find_schedule, name_range, workflow_of
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.succeeded_ticks.apply import MAX_TICKS, name_in_data
from grampus.storage.sqlite import Database

#: Why a due date hasn't succeeded:
#: - `active`: its run hasn't ended.
#: - `failed`: its run has failed, or couldn't be created.
#: - `missed`: there was no room for its run, or it was too late.
#: - `follows`: it starts after another workflow, and hasn't started.
#: - `asked`: its schedule or a backfill is going to start it. This is never stored.
#: - `paused`, `excluded`, `cancelled`: somebody has kept it from running. `overlap` and `missed`
#:   exclude ticks.
Kind = Literal["active", "failed", "missed", "follows", "asked", "paused", "excluded", "cancelled"]
#: SQL condition for the rows of a workflow. Its values are `name_range`.
OF_WORKFLOW = "(schedule = ? OR schedule > ? AND schedule < ?)"

_HOUR = UNITS["h"]
#: The shortest and the longest that a period can be, in any time zone.
_LENGTHS = {
    "hour": (_HOUR // 2, 3 * _HOUR // 2),
    "day": (22 * _HOUR, 26 * _HOUR),
    "week": (166 * _HOUR, 170 * _HOUR),
    "month": (670 * _HOUR, 746 * _HOUR),
}
_PUT = """
INSERT INTO open_date (schedule, tick, last, kind, run, reason, at, failures)
VALUES (?1, ?2, ?2, ?3, ?4, ?5, ?6, ?3 = 'failed') ON CONFLICT DO UPDATE
SET kind = ?3, run = ?4, reason = ?5, at = ?6, failures = failures + (?3 = 'failed')
"""
#: It changes nothing about a date that has had a run.
_ADD = """
INSERT INTO open_date (schedule, tick, last, kind, reason, at, per, failures)
SELECT ?1, ?2, ?3, ?4, ?5, ?6, ?7, ?4 = 'failed'
WHERE ?2 < ?3 OR NOT EXISTS (SELECT 1 FROM data WHERE name = ?8 AND tick = ?2)
ON CONFLICT DO UPDATE SET kind = ?4, reason = ?5, at = ?6, failures = failures + (?4 = 'failed')
WHERE run = '' AND ?4 != 'follows'
"""


def set_run(db: Database, at: int, schedule: str, tick: int, kind: Kind, run: str) -> None:
    """Records what has become of a date's newest run."""
    db.execute(_PUT, (schedule, tick, kind, run, "", at))


def add_without_run(
    db: Database,
    at: int,
    schedule: str,
    ticks: tuple[int, int],
    kind: Kind,
    reason: str = "",
    per: str = "",
) -> None:
    """Records that the ticks from the first to the second of `ticks` are due, and have no run."""
    db.execute(_ADD, (schedule, *ticks, kind, reason, at, per, name_in_data(schedule)))


def add_followers(tx: RunTransaction, at: int, workflow: str, first: int, last: int) -> None:
    """Makes these ticks due for all that follow a workflow, directly or not."""
    todo, seen = [(workflow, "")], set[str]()
    for followed, inherited in todo:
        for name, version in tx.db.query(
            "SELECT schedule, version FROM follower_name JOIN schedule ON workflow = schedule"
            " WHERE name = ? ORDER BY schedule",
            (followed,),
        ):
            schedule = find_schedule(tx.graph(workflow_of(name), version).workflow, name)
            if schedule is not None and name not in seen:
                seen.add(name)
                per = schedule.per or inherited
                add_without_run(tx.db, at, name, (first, last), "follows", per=per)
                forget_oldest(tx.db, name)
                todo.append((workflow_of(name), per))


def close_date(db: Database, schedule: str, tick: int, run: str) -> None:
    """Call it when `run` has succeeded. A run by hand counts for every schedule of its workflow,
    and a run of any schedule makes up for one by hand."""
    workflow = workflow_of(schedule)
    db.execute(
        f"DELETE FROM open_date WHERE {OF_WORKFLOW} AND tick = ?4 AND last = ?4"
        " AND (schedule IN (?1, ?5) OR ?5 = ?1) AND (kind != 'active' OR run = ?6)",
        (*name_range(workflow), tick, schedule, run),
    )


def forget_followed(db: Database, schedule: str, begin: int) -> None:
    """Call it when a follower has succeeded. Deletes the rows that are surely in its period, or in
    the one before if that has succeeded too."""
    rows = "FROM open_date WHERE schedule = ? AND kind = 'follows'"
    if not (per := db.value(f"SELECT per {rows} AND per != '' LIMIT 1", (schedule,))):
        return
    shortest, longest = _LENGTHS[per]
    first = db.value(
        "SELECT min(tick) FROM data WHERE name = ? AND tick BETWEEN ? AND ?",
        (name_in_data(schedule), begin - longest, begin),
    )
    values = schedule, begin if first is None else first, begin + shortest
    db.execute(f"DELETE {rows} AND tick >= ? AND last < ?", values)


def forget_oldest(db: Database, schedule: str) -> None:
    db.execute(
        "DELETE FROM open_date WHERE schedule = ?1 AND kind != 'active' AND tick <= ("
        "SELECT tick FROM open_date WHERE schedule = ?1 ORDER BY tick DESC LIMIT 1 OFFSET ?2)",
        (schedule, MAX_TICKS),
    )
