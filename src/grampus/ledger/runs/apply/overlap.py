"""Decides which runs of a workflow overlap with a new one.

An overlap policy skips a run, delays it or cancels other runs only because of these runs.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import RunState
from grampus.domain.schedules.schedule_names import is_named, workflow_of
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.former_names import names_with_runs, with_workflow
from grampus.ledger.runs.gate import ALONE_IN_SCHEDULE, ALONE_IN_WORKFLOW
from grampus.ledger.runs.queries.gate import NOT_BACKFILLED, OF_SCHEDULE, count_backfill_runs
from grampus.ledger.runs.queries.waiting_runs import IS_WAITING

#: SQL condition for runs that are not trials.
PUBLISHED = (
    "NOT EXISTS (SELECT 1 FROM workflow_version v"
    " WHERE v.name = run.workflow AND v.version = run.version AND v.trial = 1)"
)


#: The SQL condition for the runs that can overlap: neither trials nor runs of backfills.
CAN_OVERLAP = f"{PUBLISHED} AND {NOT_BACKFILLED}"


def is_overlap_skip(reason: str) -> bool:
    """True if an overlap policy has skipped the tick with this stored reason."""
    return ReasonCode.SCHEDULE_OVERLAPS.is_in(reason) or ReasonCode.WORKFLOW_OVERLAPS.is_in(reason)


def count_overlapping(tx: RunTransaction, workflow: str, active: int) -> int:
    """Returns how many of the `active` runs of a workflow do not belong to a backfill."""
    if active == 0:
        return active
    return active - count_backfill_runs(tx.db, workflow)


class Overlapping(NamedTuple):
    """The runs with which those of a schedule can overlap: all runs of its workflow, including
    those that users started. If the workflow has several schedules, only the runs of this schedule
    count."""

    #: Full name of the schedule.
    schedule: str
    #: SQL condition for the runs of the workflow that can count.
    condition: str

    @property
    def workflow(self) -> str:
        return workflow_of(self.schedule)

    def find_unfinished(self, tx: RunTransaction) -> tuple[str, str] | None:
        """Returns id and state of an unfinished run, or None."""
        for state in (RunState.RUNNING, RunState.PAUSED, RunState.CANCELLING, RunState.QUEUED):
            if found := self.select(tx, [state], 1):
                return found[0], state
        return None

    def select(self, tx: RunTransaction, states: Sequence[RunState], limit: int) -> list[str]:
        """Returns the ids of runs in one of these states, the oldest first. Those that only wait
        for dates overlap with nothing."""
        condition = f"state IN ({', '.join('?' * len(states))}) AND {self.condition}"
        condition += f" AND NOT {IS_WAITING}"
        if is_named(self.schedule):
            condition += f" AND {OF_SCHEDULE}"
        sql, rows = (
            f"SELECT id FROM run WHERE workflow = ? AND {condition} ORDER BY seq LIMIT ?",
            [],
        )
        for name in names_with_runs(tx.db, self.workflow):
            values = [with_workflow(self.schedule, name)] if is_named(self.schedule) else []
            rows += tx.db.query(sql, (name, *states, *values, limit))
        return [run for (run,) in rows[:limit]]


def alone_of(schedule: str) -> int:
    """Returns `run.alone` for a run of a schedule whose runs start one after the other."""
    return ALONE_IN_SCHEDULE if is_named(schedule) else ALONE_IN_WORKFLOW
