"""Reads quotas, for handlers, the scheduler and `RunReaders.query`."""

from __future__ import annotations

from grampus.domain.resources.quota import Quota
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database


def read_quotas(db: Database) -> tuple[Quota, ...]:
    rows = db.query("SELECT pattern, slots, gpus, priority FROM quota ORDER BY pattern")
    return tuple(Quota(*row) for row in rows)


def list_quotas(queries: RunQueries) -> tuple[Quota, ...]:
    return read_quotas(queries.database)
