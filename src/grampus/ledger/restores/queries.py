"""Reads what may run twice after a restore, and what is held."""

from __future__ import annotations

from msgspec import Struct

from grampus.ledger.apply_versions import RESTORE_VERSION
from grampus.ledger.runs.apply.rows.held_rows import RESTORE
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: SQL condition for a backfill that is held.
HELD_BACKFILL = f"state = 'PAUSED' AND changed_by = '{RESTORE}'"
_HELD_RUNS = "held_run h CROSS JOIN run r ON r.id = h.run AND r.state IN ('QUEUED', 'PAUSED')"


class UnfinishedRun(Struct, frozen=True):
    id: str
    workflow: str
    state: str
    #: The unfinished run whose pause this one follows, or "".
    parent: str


class Held(Struct, frozen=True):
    """A run or a backfill that waits for an admin's decision."""

    id: str
    #: `run` or `backfill`.
    kind: str
    workflow: str
    #: The planned tick of a run, in wall ms.
    tick: int | None


def unfinished_runs(db: Database) -> list[UnfinishedRun]:
    """Returns them oldest first, without the replicas of services, which are meant to restart."""
    rows = db.query(
        "SELECT r.id, r.workflow, r.state, coalesce((SELECT p.id FROM origin o"
        " JOIN sub_run s ON s.run = o.owner AND s.idx = o.idx AND s.child = o.run"
        " JOIN run p ON p.id = s.run AND p.state IN ('RUNNING', 'PAUSED') WHERE o.run = r.id), '')"
        " FROM run r WHERE r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')"
        " AND r.request != 'service ' || r.workflow ORDER BY r.seq"
    )
    return [UnfinishedRun(*row) for row in rows]


def list_held(queries: RunQueries) -> list[Held]:
    """Returns the runs, oldest first, and then the backfills."""
    if not queries.has_version(RESTORE_VERSION):
        return []
    db = queries.database
    runs = db.query(
        "SELECT r.id, 'run', r.workflow, (SELECT tick FROM run_tick t WHERE t.run = r.id)"
        f" FROM {_HELD_RUNS} ORDER BY r.seq"
    )
    backfills = db.query(
        "SELECT id, 'backfill', workflow, NULL FROM restored_backfill CROSS JOIN backfill"
        f" USING (id) WHERE {HELD_BACKFILL} ORDER BY seq"
    )
    return [Held(*row) for row in (*runs, *backfills)]


def read_peers(db: Database) -> tuple[str, ...]:
    """Returns the `--peers` of the newest leader, if it had any."""
    peers = db.value("SELECT value FROM meta WHERE key = 'peers'")
    return tuple(peers.split(",")) if peers else ()
