"""Tells the writes for planned dates from the others."""

from __future__ import annotations

from typing import Literal

from grampus.ledger.runs.former_names import with_workflow, workflow_of_run
from grampus.storage.sqlite import Database

#: SQL condition: the row `w` of `dataset_write` is for a planned date, even if its run is gone.
IS_DATED = """(EXISTS (SELECT 1 FROM run_tick WHERE run = w.top)
    OR EXISTS (SELECT 1 FROM data WHERE name = w.workflow AND tick = w.tick)
    AND NOT EXISTS (SELECT 1 FROM run WHERE id = w.top))"""
#: The run with which a chain of reruns began, if it still exists.
_FIRST_RUN = """
WITH RECURSIVE earlier (id) AS (SELECT ? UNION SELECT source FROM earlier JOIN rerun ON run = id)
SELECT r.request, EXISTS (SELECT 1 FROM started_run WHERE run = r.id)
    OR EXISTS (SELECT 1 FROM origin WHERE run = r.id AND owner != '')
FROM earlier e CROSS JOIN run r ON r.id = e.id
WHERE NOT EXISTS (SELECT 1 FROM rerun WHERE run = r.id)
"""
#: How `run.request` begins if an event, an asset's update or an alert has started the run.
_EVENT_REQUESTS = "event:", "assets:", "alert:"

Start = Literal["by hand", "by an event", "by another run", "without a date"]


def has_date(db: Database, run: str) -> bool:
    return db.one("SELECT 1 FROM run_tick WHERE run = ?", (run,)) is not None


def read_date(db: Database, run: str) -> tuple[str, int] | None:
    """Returns the schedule and the tick of a run with a date, under its workflow's present name."""
    row = db.one("SELECT schedule, tick FROM run_tick WHERE run = ?", (run,))
    if row is None:
        return None
    workflow = workflow_of_run(db, run)
    return with_workflow(row[0], workflow) or workflow, row[1]


def how_started(db: Database, run: str) -> Start:
    """Says how a run without a planned date was started. A rerun counts like its source."""
    if (first := db.one(_FIRST_RUN, (run,))) is None:
        return "without a date"
    request, has_sender = first
    if request.startswith(_EVENT_REQUESTS):
        return "by an event"
    return "by another run" if has_sender else "by hand"


def has_mark(db: Database, run: str, mark: str) -> bool:
    """Looks for a mark from `runs_by_hand.py`. A rerun counts like its source."""
    first = db.one(_FIRST_RUN, (run,))
    return first is not None and first[0].endswith(mark)


def is_repeated(db: Database, run: str) -> bool:
    """Returns True for a rerun, and from a run's second round on."""
    sql = "SELECT round > 1 OR EXISTS (SELECT 1 FROM rerun WHERE run = id) FROM run WHERE id = ?"
    return bool(db.value(sql, (run,)))
