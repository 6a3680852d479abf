"""Reads the outcomes of planned ticks."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.run import FINAL_RUN, RunState
from grampus.domain.schedules.schedule_names import is_named, workflow_of
from grampus.ledger.backfills.selection import BAD, DONE, LIVE
from grampus.ledger.runs.former_names import lives_of, with_workflow
from grampus.ledger.runs.later_runs import successes_of_date
from grampus.ledger.succeeded_ticks.apply import name_in_data
from grampus.ledger.succeeded_ticks.open_repairs import open_repairs
from grampus.storage.sqlite import Database

#: `run_tick` has the runs. Those of schedules from before that table are only in `tick`.
_RUNS = """
SELECT t.tick, r.state FROM run_tick t JOIN run r ON r.id = t.run
    WHERE t.workflow = ?1 AND t.tick BETWEEN ?2 AND ?3 AND t.schedule = ?4 AND r.version > ?6
    AND r.version <= ?7
UNION ALL
SELECT t.tick, r.state FROM tick t JOIN run r ON r.id = t.run
    WHERE t.workflow = ?5 AND t.tick BETWEEN ?2 AND ?3 AND t.run != '' AND r.version > ?6
    AND r.version <= ?7 AND r.workflow = ?1
"""


def tick_results(db: Database, schedule: str, first: int, last: int) -> dict[int, int]:
    """Returns the outcomes of the ticks of a schedule from `first` to `last`, as numbers of
    `selection`. If a tick has several runs, the best outcome counts, unless a repair has yet to
    succeed. Ticks without a run are missing."""
    found, live = dict[int, int](), set[int]()
    for tick, result in _read_results(db, schedule, first, last):
        found[tick] = max(result, found.get(tick, 0))
        if result == LIVE:
            live.add(tick)
    for repair in open_repairs(db, workflow_of(schedule), first, last):
        if repair.schedule == (schedule if is_named(schedule) else ""):
            found[repair.tick] = LIVE if repair.tick in live else BAD
    return found


def repaired_by(db: Database, backfill: str, tick: int) -> str | None:
    """Returns a run that has succeeded for a tick since the backfill started, or None. A backfill
    of all ticks with params of its own asks for something that other runs don't do."""
    schedule, created, selected, params = db.one(
        "SELECT schedule, created, selected, params FROM backfill WHERE id = ?", (backfill,)
    )
    if selected == "all" and params != b"{}":
        return None
    named = schedule if is_named(schedule) else ""
    runs = successes_of_date(db, workflow_of(schedule), tick)
    return next((x.run for x in runs if x.schedule == named and x.ended > created), None)


def _read_results(db: Database, schedule: str, first: int, last: int) -> Iterator[tuple[int, int]]:
    workflow, named = workflow_of(schedule), schedule if is_named(schedule) else ""
    runs = []
    for name, *versions in lives_of(db, workflow):
        runs += db.query(
            _RUNS, (name, first, last, with_workflow(named, name), schedule, *versions)
        )
    for tick, state in runs:
        if state == RunState.SUCCEEDED:
            yield tick, DONE
        elif state not in FINAL_RUN:
            yield tick, LIVE
        elif state == RunState.FAILED:
            yield tick, BAD
    # The runs may have been deleted since then.
    for (tick,) in db.query(
        "SELECT tick FROM data WHERE name = ? AND tick BETWEEN ? AND ?",
        (name_in_data(schedule), first, last),
    ):
        yield tick, DONE
