"""The stages of events that have no run yet, and the runs of their groups.

Only the oldest unfinished event of a group can start a run. The others are held outside the queue
of runs, so a stuck group costs the other groups nothing.
"""

from __future__ import annotations

from enum import StrEnum

import msgspec

from grampus.domain.large_params import (
    read_placeholder,
)
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import SubmitRun
from grampus.ledger.runs.events import EventsReady


class Stage(StrEnum):
    #: It is finished, or it waits for the leader's first look, in the order of arrival.
    NONE = ""
    #: It waits for a run or an earlier event of its group.
    HELD = "held"
    #: It was held, and waits for the leader to look at it again.
    DUE = "due"
    #: A pause or an error has stopped it, and it waits for a replay.
    KEPT = "kept"


_COUNT = """
INSERT INTO event_backlog SELECT schedule, stage, ?3, ?3 * size FROM event_start
WHERE schedule = ?1 AND event = ?2 AND stage != ''
ON CONFLICT DO UPDATE SET count = count + excluded.count, size = size + excluded.size
"""
_IN_GROUP = """
SELECT event, stage FROM event_start INDEXED BY event_start_in_group
WHERE schedule = ? AND grp = ? AND stage != '' AND event > ? ORDER BY event LIMIT 1
"""


def set_stage(tx: RunTransaction, schedule: str, event: int, stage: Stage) -> None:
    tx.db.execute(_COUNT, (schedule, event, -1))
    sql = "UPDATE event_start SET stage = ? WHERE schedule = ? AND event = ?"
    tx.db.execute(sql, (stage.value, schedule, event))
    tx.db.execute(_COUNT, (schedule, event, 1))


def recount(tx: RunTransaction, schedule: str) -> None:
    """Call it after changing stages without `set_stage`."""
    tx.db.execute("DELETE FROM event_backlog WHERE schedule = ?", (schedule,))
    tx.db.execute(
        "INSERT INTO event_backlog SELECT schedule, stage, count(*), sum(size) FROM event_start"
        " WHERE schedule = ? AND stage != '' GROUP BY stage",
        (schedule,),
    )


def backlog_size(tx: RunTransaction, schedule: str, stage: Stage) -> int:
    sql = "SELECT size FROM event_backlog WHERE schedule = ? AND stage = ?"
    return tx.db.value(sql, (schedule, stage.value)) or 0


def first_in_group(
    tx: RunTransaction, schedule: str, group: str, after: int = 0
) -> tuple[int, Stage]:
    """Returns the oldest unfinished event with its stage; 0 if there is none."""
    event, stage = tx.db.one(_IN_GROUP, (schedule, group, after)) or (0, "")
    return event, Stage(stage)


def runs_of_group(tx: RunTransaction, schedule: str, group: str, limit: int = 1) -> list[str]:
    sql = "SELECT run FROM event_group_run WHERE schedule = ? AND grp = ? ORDER BY run LIMIT ?"
    return [run for (run,) in tx.db.query(sql, (schedule, group, limit))]


def advance_group(tx: RunTransaction, at: int, schedule: str, group: str) -> None:
    """Lets the leader look at the group's next event. Too early a call only holds it again."""
    event, stage = first_in_group(tx, schedule, group) if group else (0, Stage.NONE)
    if stage is Stage.HELD:
        set_stage(tx, schedule, event, Stage.DUE)
        tx.emit(EventsReady, at=at, keep=False, schedule=schedule)


def leave_group(tx: RunTransaction, at: int, run: str) -> None:
    """Call it when a run has ended."""
    sql = "DELETE FROM event_group_run WHERE run = ? RETURNING schedule, grp"
    for schedule, group in tx.db.query(sql, (run,)):
        advance_group(tx, at, schedule, group)


def keep_large_params(tx: RunTransaction, submit: SubmitRun, owner: str, *, of_event: bool) -> None:
    """Any other run only gets a blob that its `owner` has, or a run of its own workflow."""
    for name, value in msgspec.json.decode(submit.params).items():
        if (placeholder := read_placeholder(value)) is not None:
            blob, size = placeholder
            sql = "SELECT 1 FROM large_param WHERE hash = ? AND workflow = ? AND size = ? LIMIT 1"
            is_known = of_event or tx.db.one(sql, (blob, submit.workflow, size))
            sql = "SELECT 1 FROM large_param WHERE run = ? AND hash = ? AND size = ?"
            is_known = is_known or tx.db.one(sql, (owner, blob, size))
            row = submit.run, name, submit.workflow, blob if is_known else None, size
            tx.db.execute("INSERT INTO large_param VALUES (?, ?, ?, ?, ?)", row)
