"""Finds the later run whose data a retry would replace."""

from __future__ import annotations

from typing import NamedTuple

from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

_OF_DATE = """
SELECT r.id, r.ended, r.seq, t.schedule FROM run_tick t CROSS JOIN run r ON r.id = t.run
WHERE t.workflow = ? AND t.tick = ? AND r.state = 'SUCCEEDED' ORDER BY t.run
"""
#: Has the form `event:SCHEDULE:EVENT` if an event has started the run, or one that it continues.
_EVENT_REQUEST = """
WITH RECURSIVE earlier (id) AS (SELECT ?1 UNION SELECT source FROM earlier JOIN rerun ON run = id)
SELECT request FROM earlier CROSS JOIN run USING (id) WHERE request GLOB 'event:*:*'
"""
_OF_GROUP = """
WITH RECURSIVE member (id) AS (
    SELECT run FROM event_start WHERE schedule = ? AND grp = ? AND run != ''
    UNION SELECT run FROM member JOIN rerun ON source = id
)
SELECT r.id, r.ended, r.seq, '' FROM member CROSS JOIN run r USING (id)
CROSS JOIN workflow_version v ON v.name = r.workflow AND v.version = r.version
WHERE r.state = 'SUCCEEDED' AND NOT v.trial
"""
_IS_NEWER = "SELECT a.seq > b.seq FROM run a, run b WHERE a.id = ? AND b.id = ?"


class Succeeded(NamedTuple):
    run: str
    ended: int
    seq: int
    #: Its named schedule, or "".
    schedule: str


def successes_of_date(db: Database, workflow: str, tick: int) -> list[Succeeded]:
    return list(map(Succeeded._make, db.query(_OF_DATE, (workflow, tick))))


def why_superseded(db: Database, run: str, graph: Graph) -> str:
    """Returns why a run can't be retried, or "". An Airflow DAG's runs can always be cleared."""
    if graph.is_airflow:
        return ""
    later, what = find_later_run(db, run)
    # An older run may merely have ended last. The newest one decides the state of the date.
    if what != "date" or not db.value(_IS_NEWER, (later, run)):
        return ""
    return (
        f"the later run {later} has succeeded for the same date, and a retry of {run} would replace"
        f" its data with older results. To run that date again, start it with --tick, or run:"
        f" grampus run retry {later} --from TASK"
    )


def describe_later_run(db: Database, run: str) -> str:
    """Returns the warning for a retry of a finished run whose date or group has succeeded since,
    or ""."""
    later, what = find_later_run(db, run)
    return later and (
        f"the later run {later} has succeeded for the same {what}, and this retry may replace"
        f" its data. To see it: grampus run show {later}"
    )


def find_later_run(db: Database, run: str) -> tuple[str, str]:
    """Returns that run and what they share, or empty texts."""
    row = db.one("SELECT state, ended, seq FROM run WHERE id = ? AND ended IS NOT NULL", (run,))
    if row is None:
        return "", ""
    state, ended, seq = row
    others, what = list[Succeeded](), "date"
    if date := db.one("SELECT workflow, tick, schedule FROM run_tick WHERE run = ?", (run,)):
        # A run without a named schedule counts for all of them.
        others = successes_of_date(db, *date[:2])
        others = [x for x in others if "" in (x.schedule, date[2]) or x.schedule == date[2]]
    if group := _find_group(db, run):
        others, what = list(map(Succeeded._make, db.query(_OF_GROUP, group))), "`overlap_by` group"
    later = [
        other
        for other in others
        # A retry that has failed ended last, but its run is still the older one.
        if (other.ended, other.seq) > (ended, seq) or (state != "SUCCEEDED" and other.seq > seq)
    ]
    if not later:
        return "", ""
    return max(later, key=lambda other: (other.ended, other.seq)).run, what


def _find_group(db: Database, run: str) -> tuple[str, str] | None:
    """Returns the schedule of its event, and the event's value of `overlap_by`."""
    request = db.value(_EVENT_REQUEST, (run,))
    if request is None:
        return None
    schedule, _, event = request.removeprefix("event:").rpartition(":")
    sql = "SELECT grp FROM event_start WHERE schedule = ? AND event = ?"
    group = db.value(sql, (schedule, event))
    return (schedule, group) if group else None
