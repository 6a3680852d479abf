"""The stages of events that have no run yet, and the runs of their groups.

Only the oldest unfinished event of a group can start a run. The others are held outside the queue
of runs, so a stuck group costs the other groups nothing.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import StrEnum

import msgspec

from grampus.domain.large_params import (
    read_placeholder,
)
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import SubmitRun
from grampus.ledger.runs.events import EventsReady
from grampus.storage.sqlite import Database, Value

#: What a stored event counts for besides its data, in bytes.
EVENT_OVERHEAD = 1024
#: SQL for the size of a row of `topic_event`.
EVENT_SIZE = f"length(data) + length(request) + {EVENT_OVERHEAD}"
_SIZE_OF_ROW = f"(SELECT {EVENT_SIZE} FROM topic_event WHERE revision = event_start.event)"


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


def add_waiting(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany(
        "INSERT INTO event_start (schedule, event, last, count, topic, outcome, run, reason,"
        " received, at) VALUES (?, ?, ?, 1, ?, 'waiting', '', '', ?, ?)",
        rows,
    )


def add_refused(db: Database, row: Sequence[Value]) -> None:
    db.execute(
        "INSERT INTO event_start (schedule, event, last, count, topic, outcome, run, reason,"
        " received, at) VALUES (?, ?, ?, ?, ?, 'refused', '', ?, ?, ?)",
        row,
    )


def delete_start(db: Database, schedule: str, event: int) -> None:
    db.execute("DELETE FROM event_start WHERE schedule = ? AND event = ?", (schedule, event))


def set_group(db: Database, group: str, schedule: str, event: int) -> None:
    db.execute(
        "UPDATE event_start SET grp = ? WHERE schedule = ? AND event = ?", (group, schedule, event)
    )


def count_repetition(db: Database, last: int, at: int, schedule: str, event: int) -> None:
    db.execute(
        "UPDATE event_start SET last = ?, count = count + 1, at = ? WHERE schedule = ? AND event"
        " = ?",
        (last, at, schedule, event),
    )


def set_run(
    db: Database, outcome: str, run: str, reason: str, at: int, schedule: str, event: int
) -> None:
    db.execute(
        "UPDATE event_start SET outcome = ?, run = ?, reason = ?, at = ? WHERE schedule = ? AND"
        " event = ?",
        (outcome, run, reason, at, schedule, event),
    )


def delete_finished(db: Database, before: int, limit: int) -> None:
    db.execute(
        "DELETE FROM event_start WHERE (schedule, event) IN (SELECT schedule, event FROM"
        " event_start WHERE at < ? AND outcome != 'waiting' AND stage = '' ORDER BY at, schedule,"
        " event LIMIT ?)",
        (before, limit),
    )


def set_aside(
    db: Database, outcome: str, reason: str, at: int, is_charged: bool, schedule: str, event: int
) -> None:
    db.execute(
        f"UPDATE event_start SET outcome = ?, reason = ?, at = ?, size = {_SIZE_OF_ROW},"
        " is_charged = is_charged AND ? WHERE schedule = ? AND event = ?",
        (outcome, reason, at, is_charged, schedule, event),
    )


def keep_waiting(db: Database, reason: str, at: int, schedule: str) -> None:
    db.execute(
        "UPDATE event_start SET outcome = 'failed', reason = ?, at = ?, stage = 'kept',"
        f" is_charged = 0, size = {_SIZE_OF_ROW} WHERE schedule = ? AND outcome = 'waiting'",
        (reason, at, schedule),
    )


def set_outcome(db: Database, outcome: str, reason: str, at: int, schedule: str, event: int) -> str:
    found: str = db.value(
        "UPDATE event_start SET outcome = ?, reason = ?, at = ? WHERE schedule = ? AND event = ?"
        " RETURNING grp",
        (outcome, reason, at, schedule, event),
    )
    return found


def move_starts(db: Database, former: str, schedule: str) -> None:
    db.execute(
        "UPDATE OR IGNORE event_start SET schedule = ?2 WHERE schedule = ?1 AND topic = (SELECT"
        " topic FROM topic_schedule WHERE schedule = ?2)",
        (former, schedule),
    )


def move_groups(db: Database, schedule: str, former: str) -> None:
    db.execute("UPDATE event_group_run SET schedule = ? WHERE schedule = ?", (schedule, former))
