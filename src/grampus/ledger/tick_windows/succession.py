"""Hands the windows of a schedule that is gone to the one that replaces it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from grampus.domain.schedules.schedule_names import name_range, schedules_of
from grampus.domain.schedules.window_starts import find_predecessor
from grampus.domain.workflow import Schedule
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.former_names import with_workflow
from grampus.storage.sqlite import Database, Value

_OF_WORKFLOW = "schedule = ? OR schedule > ? AND schedule < ?"
_COPY = """
INSERT INTO tick_window
SELECT ?, tick, workflow, version, start, was_due, loaded_from, reach, has_caught_up
FROM tick_window WHERE schedule = ?
"""
_NEWEST = """
SELECT tick, workflow, version FROM tick_window WHERE schedule = ? ORDER BY tick DESC LIMIT 1
"""


def kept_version(db: Database, workflow: str, version: int) -> int:
    """A version is only deleted if the one before it has the same schedules."""
    sql = "SELECT max(version) FROM workflow_version WHERE name = ? AND version <= ? AND trial = 0"
    return db.value(sql, (workflow, version)) or 0


def continue_schedules(tx: RunTransaction, workflow: str) -> None:
    """Call it after a workflow was published, or has taken over another one's dates."""
    db, recorded = tx.db, list(_recorded_schedules(tx.db, workflow))
    gone = [x for x in recorded if not db.one("SELECT 1 FROM schedule WHERE workflow = ?", (x,))]
    if not gone:
        return
    version = db.value("SELECT version FROM workflow WHERE name = ?", (workflow,))
    present = schedules_of(tx.definition(workflow, version))
    previous = kept_version(db, workflow, version - 1)
    if previous and (before := schedules_of(tx.definition(workflow, previous))):
        gone = [name for name in gone if name in before]  # The others ended without a successor.
    gone.sort(key=lambda name: -db.value(_NEWEST, (name,)))
    earlier = {name: _last_schedules(tx, name, workflow) for name in gone}
    new = {
        name: schedule
        for name, schedule in present.items()
        if name not in recorded and schedule.event is None
    }
    heirs: dict[str, str] = {}
    for name in new:
        # A schedule that ran beside another one doesn't replace it.
        candidates = {
            old: beside.get(old, Schedule())
            for old, beside in earlier.items()
            if name not in beside or old not in beside
        }
        if old := find_predecessor(name, new, candidates):
            db.execute(_COPY, (name, old))
            heirs.setdefault(old, name)
    for old, name in heirs.items():
        db.execute("DELETE FROM tick_window WHERE schedule = ?", (old,))
        db.execute("UPDATE run_coverage SET schedule = ? WHERE schedule = ?", (name, old))


def _recorded_schedules(db: Database, workflow: str) -> Iterator[str]:
    only, name, end = name_range(workflow)
    if db.one(_NEWEST, (only,)):
        yield only
    sql = "SELECT min(schedule) FROM tick_window WHERE schedule > ? AND schedule < ?"
    while name := db.value(sql, (name, end)):
        yield name


def _last_schedules(tx: RunTransaction, schedule: str, workflow: str) -> dict[str, Schedule]:
    """Returns all schedules of the version that had this one's newest tick."""
    _, former, version = tx.db.one(_NEWEST, (schedule,))
    version = kept_version(tx.db, former, version)
    known = schedules_of(tx.definition(former, version)) if version else {}
    return {with_workflow(name, workflow): each for name, each in known.items()}


def forget_windows(tx: RunTransaction, workflow: str) -> None:
    db = tx.db
    db.execute("DELETE FROM tick_reader WHERE workflow = ?", (workflow,))
    if any(_recorded_schedules(db, workflow)):
        names = name_range(workflow)
        db.execute(f"DELETE FROM tick_window WHERE {_OF_WORKFLOW}", names)
        db.execute(f"UPDATE run_coverage SET schedule = '' WHERE {_OF_WORKFLOW}", names)


def note_reader(db: Database, row: Sequence[Value]) -> None:
    db.execute(
        "INSERT INTO tick_reader SELECT r.workflow, ?3, ?4 FROM attempt a CROSS JOIN run r ON"
        " r.id = a.run CROSS JOIN workflow_version v ON v.name = r.workflow AND v.version ="
        " r.version WHERE a.session = ?1 AND a.n = ?2 AND NOT v.trial ON CONFLICT DO UPDATE SET"
        " has_window = 1 WHERE ?4 AND NOT has_window",
        row,
    )
