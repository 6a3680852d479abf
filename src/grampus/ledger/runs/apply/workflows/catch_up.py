"""Decides which ticks wait their turn after an outage, whatever the schedule's `overlap` says.

The reason in a tick's row begins with its part in the catch-up, so nothing else is stored.
"""

from __future__ import annotations

from grampus.domain.reason_codes import ReasonCode
from grampus.domain.schedules.defaults import missed_of, overlap_of
from grampus.domain.workflow import Schedule
from grampus.ledger.runs.apply.overlap import Overlapping
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ON_TIME_MS, FireTick
from grampus.ledger.runs.date_commands import FireDate

CATCHING_UP, BEHIND = ReasonCode.CATCHING_UP, ReasonCode.BEHIND
#: How many runs show whether a queue is getting shorter.
_PACE_RUNS = 5


def part_in_catch_up(
    tx: RunTransaction, command: FireTick, schedule: Schedule, others: Overlapping
) -> ReasonCode | None:
    """Returns CATCHING_UP or BEHIND if the tick has to queue, or None if `overlap` decides."""
    is_late = command.at - command.tick > ON_TIME_MS
    is_date = isinstance(command, FireDate)
    missed = missed_of(schedule, is_date=is_date)
    if missed == "latest":
        # The other values of `overlap` make room for the newest tick themselves.
        could_be_skipped = overlap_of(schedule, is_date=is_date) in ("skip", "allow")
        return CATCHING_UP if could_be_skipped and (is_late or count_missed(tx, command)) else None
    if missed == "none":
        return None
    if is_late or is_next_due(command):
        return CATCHING_UP
    if _has_unfinished(tx, others, CATCHING_UP):
        return BEHIND
    return (
        BEHIND if _has_unfinished(tx, others, BEHIND) and _is_gaining(tx, command, others) else None
    )


def is_next_due(command: FireTick) -> bool:
    return command.next_tick is not None and command.next_tick <= command.at


def count_missed(tx: RunTransaction, command: FireTick) -> int:
    """Returns how many ticks just before this one the leader has recorded as missed with it."""
    row = tx.db.one(
        "SELECT outcome, at, count FROM tick WHERE workflow = ? AND tick < ?"
        " ORDER BY tick DESC LIMIT 1",
        (command.workflow, command.tick),
    )
    return int(row[2]) if row is not None and row[:2] == ("missed", command.at) else 0


def _has_unfinished(tx: RunTransaction, others: Overlapping, part: ReasonCode) -> bool:
    return _oldest_unfinished(tx, others, part) is not None


def _oldest_unfinished(tx: RunTransaction, others: Overlapping, part: ReasonCode) -> int | None:
    """Returns the oldest tick with this part whose run hasn't ended. Retried runs don't count."""
    tick: int | None = tx.db.value(
        "SELECT min(r.tick) FROM run r CROSS JOIN tick t ON t.workflow = ? AND t.tick = r.tick"
        " WHERE r.workflow = ? AND r.state IN ('QUEUED', 'RUNNING', 'PAUSED') AND r.round = 1"
        f" AND t.run = r.id AND {part.sql('t.reason')}",
        (others.schedule, others.workflow),
    )
    return tick


def _is_gaining(tx: RunTransaction, command: FireTick, others: Overlapping) -> bool:
    """Returns True if the latest runs have started in quicker succession than their
    ticks. Otherwise the queue would never end."""
    rows = tx.db.query(
        "SELECT t.tick, r.started FROM tick t LEFT JOIN run r ON r.id = t.run"
        " WHERE t.workflow = ? AND t.tick <= ? ORDER BY t.tick DESC LIMIT ?",
        (others.schedule, _oldest_unfinished(tx, others, BEHIND), _PACE_RUNS),
    )
    started = [(tick, at) for tick, at in rows if at is not None]
    if len(started) < 2:
        return False
    (newest, newest_start), (oldest, oldest_start) = started[0], started[-1]
    span = newest - oldest
    is_stuck = command.at - newest_start > span
    return bool(newest_start - oldest_start < span and not is_stuck)
