"""Queries about workers that come and go."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.cluster.lease import KEEP
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: Selects the sessions that can be deleted. The newest one stays, or its ID would be used again.
UNUSED_SESSION = """
forgotten = 1 AND id < (SELECT max(id) FROM session)
AND NOT EXISTS (SELECT 1 FROM attempt WHERE attempt.session = session.id)
"""
#: Kernels and most replicas have no lease, so they would keep their worker listed forever.
_VANISHED = f"""
SELECT e.name, coalesce(s.registered, 0)
FROM ephemeral_worker e LEFT JOIN session s ON s.name = e.name AND s.ended IS NULL
WHERE (s.id IS NULL OR s.silent IS NOT NULL AND (
    SELECT count(*) = s.running_endpoints AND total(a.lease != {KEEP}) = 0
    FROM attempt a INDEXED BY attempt_live WHERE a.session = s.id AND a.ended IS NULL))
"""
_NEWEST = """
SELECT s.grp, max(s.id), (SELECT size FROM worker_size z WHERE z.grp = s.grp)
FROM ephemeral_worker e JOIN session s ON s.name = e.name AND s.ended IS NULL
WHERE s.silent IS NULL AND s.draining = 0 GROUP BY s.grp ORDER BY s.grp
"""


class Drain(NamedTuple):
    worker: str
    draining: bool
    #: True if the worker has asked for the drain.
    leaving: bool

    def is_changed_by(self, leaving: bool) -> bool:
        """Returns True if `SetLeaving` would have an effect."""
        return not self.draining if leaving else self.leaving


def read_drain(db: Database, session: int) -> Drain | None:
    """Returns None if the session has ended."""
    sql = "SELECT name, draining, leaving FROM session WHERE id = ? AND ended IS NULL"
    row = db.one(sql, (session,))
    return None if row is None else Drain(row[0], bool(row[1]), bool(row[2]))


def count_live_attempts(db: Database, session: int) -> int:
    sql = "SELECT count(*) FROM attempt INDEXED BY attempt_live WHERE session = ? AND ended IS NULL"
    return int(db.value(sql, (session,)))


def ephemeral_name(db: Database, session: int) -> str:
    """Returns the name of the session's worker if that is ephemeral, otherwise ""."""
    sql = "SELECT name FROM session JOIN ephemeral_worker USING (name) WHERE id = ?"
    return str(db.value(sql, (session,)) or "")


def list_vanished(db: Database) -> list[tuple[str, int]]:
    """Returns the arguments of `ForgetWorker` for the ephemeral workers that are silent or have
    never registered, and have no live attempts but endpoints without a lease."""
    return [(name, registered) for name, registered in db.query(f"{_VANISHED} ORDER BY e.name")]


def has_vanished(db: Database, name: str, registered: int) -> bool:
    return bool(db.one(f"{_VANISHED} AND e.name = ?", (name,)) == (name, registered))


def list_unused_sessions(db: Database, limit: int) -> tuple[int, ...]:
    sql = f"SELECT id FROM session WHERE {UNUSED_SESSION} ORDER BY id LIMIT ?"
    return tuple(session for (session,) in db.query(sql, (limit,)))


def list_newest_workers(db: Database) -> list[tuple[str, int, bytes | None]]:
    """Returns each group with the session of its newest ephemeral worker, and the stored size."""
    return [(group, session, size) for group, session, size in db.query(_NEWEST)]


def list_reusable_tokens(queries: RunQueries) -> set[str]:
    return {id for (id,) in queries.database.query("SELECT id FROM join_token WHERE reusable")}
