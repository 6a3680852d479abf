"""Reads and changes the rows of repairs and their dates."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from grampus.domain.schedules.outdated import Date
from grampus.ledger.backfills.repair_commands import Scope
from grampus.ledger.backfills.rows import CANCELLED, FAILED, OPEN, REPAIR, RUNNING, count_change
from grampus.storage.sqlite import Database, Value

#: Sets the number of all dates: those that have an outcome or a run, and `?2` more.
_COUNT = "UPDATE backfill SET ticks = open + succeeded + failed + cancelled + ?2 WHERE id = ?1"
#: A repair finds further dates while it runs.
_WIDEN = "UPDATE backfill SET first = min(first, ?2), last = max(last, ?2) WHERE id = ?1"
_DECODER = msgspec.json.Decoder(Scope)


class RepairedDate(NamedTuple):
    """A row of `repair_date`."""

    #: "" if none could be created, or if the date was left.
    run: str
    #: As in `backfill_tick`.
    state: str
    #: How many runs the repair has started for it.
    runs: int
    was: str
    reason: str
    at: int


def read_scope(db: Database, id: str) -> Scope:
    return _DECODER.decode(db.value("SELECT scope FROM repair WHERE id = ?", (id,)))


def read_dates(db: Database, id: str) -> dict[Date, RepairedDate]:
    """Returns them in the order in which they last began."""
    columns = ", ".join(RepairedDate._fields)
    rows = db.query(
        f"SELECT schedule, tick, {columns} FROM repair_date WHERE repair = ? ORDER BY at, tick",
        (id,),
    )
    return {(schedule, tick): RepairedDate(*fields) for schedule, tick, *fields in rows}


def put_date(db: Database, id: str, date: Date, new: RepairedDate) -> None:
    """Adds `new.runs` to the earlier ones. Callers have to call `settle` afterward."""
    sql = "SELECT state, runs FROM repair_date WHERE repair = ? AND schedule = ? AND tick = ?"
    before, runs = db.one(sql, (id, *date)) or (None, 0)
    db.execute(
        "INSERT OR REPLACE INTO repair_date VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (id, *date, *new._replace(runs=runs + new.runs)),
    )
    db.execute(_WIDEN, (id, date[1]))
    count_change(db, id, before, new.state)


def set_state_of_run(db: Database, id: str, run: str, state: str) -> bool:
    """Returns False if the repair has started a newer run for that date."""
    before = db.value("SELECT state FROM repair_date WHERE run = ?", (run,))
    if before is not None and before != state:
        db.execute("UPDATE repair_date SET state = ? WHERE run = ?", (state, run))
        count_change(db, id, before, state)
    return before is not None


def set_remaining(db: Database, id: str, remaining: int) -> None:
    db.execute(_COUNT, (id, remaining))


def open_runs(db: Database, id: str) -> list[str]:
    sql = "SELECT run FROM repair_date WHERE repair = ? AND state = ? ORDER BY schedule, tick"
    return [run for (run,) in db.query(sql, (id, OPEN))]


def forget_failures(db: Database, id: str) -> None:
    """Lets a repair try the dates again that haven't succeeded."""
    sql = "DELETE FROM repair_date WHERE repair = ? AND state IN (?, ?)"
    db.execute(sql, (id, FAILED, CANCELLED))
    db.execute("UPDATE backfill SET failed = 0, cancelled = 0, failures = 0 WHERE id = ?", (id,))
    db.execute("UPDATE repair SET is_open = 1 WHERE id = ?", (id,))


def set_cause(db: Database, cause: str, id: str) -> None:
    db.execute("UPDATE backfill SET cause = ? WHERE id = ?", (cause, id))


def add_backfill(db: Database, row: Sequence[Value]) -> None:
    db.execute(
        "INSERT INTO backfill (id, seq, schedule, workflow, version, params, selected, first,"
        " last, ticks, max_parallel, max_failed, state, author, created, dependents, cause)"
        f" VALUES (?, ?, ?, ?, ?, CAST('{{}}' AS BLOB), '{REPAIR}', ?, ?, ?, ?, ?, '{RUNNING}', ?,"
        " ?, ?, ?)",
        row,
    )


def add_failed(db: Database, count: int, id: str) -> None:
    db.execute("UPDATE backfill SET failed = failed + ? WHERE id = ?", (count, id))


def add_repair(db: Database, id: str, scope: bytes, until: int) -> None:
    db.execute("INSERT INTO repair VALUES (?, ?, 1, ?)", (id, scope, until))


def extend_repair(db: Database, until: int, id: str) -> None:
    db.execute("UPDATE repair SET until = max(until, ?) WHERE id = ?", (until, id))


def close_repair(db: Database, id: str) -> None:
    db.execute("UPDATE repair SET is_open = 0 WHERE id = ?", (id,))
