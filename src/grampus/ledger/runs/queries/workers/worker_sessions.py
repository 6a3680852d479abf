"""Queries about worker sessions. The data folder of a worker stays the same when its name
changes.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from grampus.ledger.runs.views import WorkerView
from grampus.storage.sqlite import Database

_PRESENT = "SELECT DISTINCT name FROM session WHERE ended IS NULL AND silent IS NULL"


class Owner(NamedTuple):
    """The worker that a session belongs to."""

    worker: str
    folder: str
    has_ended: bool


def read_session_owner(db: Database, session: int) -> Owner | None:
    """Returns the worker that the session belongs to, or None if there is no such session."""
    row = db.one("SELECT name, folder, ended IS NOT NULL FROM session WHERE id = ?", (session,))
    return None if row is None else Owner(row[0], row[1], bool(row[2]))


def slots_of_ended(db: Database, session: int, numbers: Iterable[int]) -> int:
    """Returns how many slots those of the attempts `numbers` had that have ended."""
    sql = "SELECT slots FROM attempt WHERE session = ? AND n = ? AND ended IS NOT NULL"
    return sum(db.value(sql, (session, n)) or 0 for n in numbers)


def newest_worker_name(db: Database, folder: str) -> str:
    """Returns the name under which the worker of that data folder registered last, or ""."""
    name: str | None = db.value(
        "SELECT name FROM session WHERE folder = ? ORDER BY id DESC LIMIT 1", (folder,)
    )
    return name or ""


def live_sessions(db: Database, folder: str) -> list[int]:
    """Returns the ids of the live sessions of workers of that data folder."""
    rows = db.query("SELECT id FROM session WHERE ended IS NULL AND folder = ?", (folder,))
    return [session for (session,) in rows]


def present_workers(db: Database) -> list[str]:
    """Returns the names of the workers with a live session that are not UNREACHABLE."""
    return [name for (name,) in db.query(_PRESENT)]


def read_workers(db: Database) -> list[WorkerView]:
    """Returns the newest session of each worker name."""
    rows = db.query(
        "SELECT id, name, grp, slots, min(busy, slots), ended, opened, silent, draining,"
        " running_endpoints FROM session WHERE id IN"
        " (SELECT max(id) FROM session WHERE forgotten = 0 GROUP BY name) ORDER BY name LIMIT 10000"
    )
    return [
        WorkerView(
            session=row[0], name=row[1], group=row[2], slots=row[3], busy=row[4],
            state="LIVE" if row[5] is None else "ENDED",
            since=row[6] if row[5] is None else row[5], silent=row[7],
            draining=bool(row[8]), endpoints=row[9],
        )
        for row in rows
    ]  # fmt: skip
