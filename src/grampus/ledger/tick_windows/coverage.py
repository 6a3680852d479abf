"""Gives each run its `tick.covered`, and records what the runs of ticks have loaded.

A success counts from `tick.covered` if a template of the run or of a sub-run uses that value, else
from `tick.start`.
"""

from __future__ import annotations

from grampus.domain.schedules.schedule import is_planned
from grampus.domain.schedules.schedule_names import find_schedule, schedules_of, workflow_of
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_rows import trial_of
from grampus.ledger.runs.events import RunStarted, RunSubmitted, TickDone
from grampus.ledger.tick_windows import rows
from grampus.storage.sqlite import Database

#: `earlier` is the run that this one continues, or whose task has started it.
_STARTED = """
SELECT r.tick, c.schedule, coalesce(
    (SELECT o.owner FROM origin o JOIN run p ON p.id = o.owner WHERE o.run = r.id),
    (SELECT source FROM rerun WHERE run = r.id)
) AS earlier
FROM run r LEFT JOIN run_coverage c ON c.run = r.id WHERE r.id = ? AND r.round = 1
"""
_FIX = """
INSERT INTO run_coverage (run, schedule, covered) VALUES (?1, '', ?2)
ON CONFLICT DO UPDATE SET covered = coalesce(covered, ?2)
"""
_LOAD_FROM_COVERED = """
WITH RECURSIVE line (id) AS (
    SELECT ? UNION SELECT owner FROM line CROSS JOIN origin ON run = id AND owner != ''
) UPDATE run_coverage SET start = covered WHERE run IN line AND covered IS NOT NULL
"""
_MARK_CAUGHT_UP = """
UPDATE tick_window SET has_caught_up = 1 WHERE schedule = ? AND tick = ? AND min(start, tick) > ?
"""
#: A rerun may reuse the sub-run that has loaded from `tick.covered`.
_HAS_SOURCE_LOADED = """
SELECT 1 FROM rerun r CROSS JOIN run_coverage c ON c.run = r.source
WHERE r.run = ? AND c.start = c.covered
"""


def on_tick_run(tx: RunTransaction, event: RunSubmitted, tick: int) -> None:
    """Call it for a new run that counts for a tick."""
    known = schedules_of(tx.graph(event.workflow, event.version).workflow)
    schedule, start = event.schedule or event.workflow, None
    if (window := tx.new_window) is not None and window.end == tick:
        schedule, start = window.schedule if window.schedule in known else schedule, window.start
    if trial_of(tx.db, event.run) or (known and schedule not in known):
        schedule = ""
    else:
        rows.forget_oldest(tx.db, schedule)
        rows.record_window(tx.db, rows.Tick(schedule, tick, event.workflow, event.version), start)
    sql = "INSERT INTO run_coverage (run, schedule, start) VALUES (?, ?, ?)"
    tx.db.execute(sql, (event.run, schedule, start and min(start, tick)))


def on_started(tx: RunTransaction, event: RunStarted) -> None:
    db, graph = tx.db, tx.graph(event.workflow, event.version)
    if not graph.can_read_covered or (row := db.one(_STARTED, (event.run,))) is None:
        return
    tick, schedule, earlier = row
    if earlier:
        covered = db.value("SELECT covered FROM run_coverage WHERE run = ?", (earlier,))
    else:
        schedules = [schedule] if schedule else [*schedules_of(graph.workflow)] or [event.workflow]
        ends = [rows.covered_before(db, each, tick) for each in schedules]
        covered = min((end for end in ends if end is not None), default=None)
    if covered is not None:
        db.execute(_FIX, (event.run, covered))
        if graph.uses_covered or db.one(_HAS_SOURCE_LOADED, (event.run,)):
            db.execute(_LOAD_FROM_COVERED, (event.run,))


def on_success(tx: RunTransaction, run: str, schedule: str, tick: int) -> None:
    """`schedule` only counts for a run from before apply version 13."""
    sql = "SELECT schedule, start, start = covered FROM run_coverage WHERE run = ?"
    schedule, loaded_from, is_from_covered = tx.db.one(sql, (run,)) or (schedule, None, False)
    if schedule:
        rows.record_success(tx.db, schedule, tick, loaded_from)
        if is_from_covered:
            tx.db.execute(_MARK_CAUGHT_UP, (schedule, tick, loaded_from))


def on_tick_done(tx: RunTransaction, event: TickDone) -> None:
    """The ticks of followers are left out, because they become due in any order."""
    name, workflow = event.workflow, workflow_of(event.workflow)
    version = tx.db.value("SELECT version FROM schedule WHERE workflow = ?", (name,))
    schedule = version and find_schedule(tx.graph(workflow, version).workflow, name)
    if schedule and is_planned(schedule):
        rows.record_due(tx.db, rows.Tick(name, event.first, workflow, version), event.last)
        if not event.made:
            rows.forget_oldest(tx.db, name)


def forget_run(db: Database, run: str) -> None:
    db.execute("DELETE FROM run_coverage WHERE run = ?", (run,))
