"""Tells whether the start or the report of an attempt could handle thousands of partitions.

Such an entry must not be applied on the event loop. This only decides which thread applies it.
"""

from __future__ import annotations

from grampus.ledger.batch import Batch
from grampus.ledger.runs.events import RunFinished, RunRetried, RunSubmitted
from grampus.ledger.runs.partition_rows import MANY_PARTITIONS, as_json
from grampus.storage.sqlite import Database

_LARGE = """
SELECT name FROM partitioned_version WHERE count > ?1
UNION SELECT name FROM partition_stage WHERE count > ?1
"""
_USERS = """
SELECT r.id FROM run r CROSS JOIN dataset_user u ON u.run = r.id
WHERE +u.name IN (SELECT value FROM json_each(?))
"""
_IS_UNFINISHED = "r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')"


class LargeTables:
    def __init__(self, db: Database) -> None:
        self._db, self._names = db, set[str]()
        #: The unfinished runs that use one.
        self.users: set[str] = set()
        self._add({name for (name,) in db.query(_LARGE, (MANY_PARTITIONS,))})

    def follow(self, batch: Batch) -> None:
        if batch.large_tables:
            self._add(batch.large_tables - self._names)
        for event in batch.events if self._names else ():
            if isinstance(event, RunFinished):
                self.users.discard(event.run)
            elif isinstance(event, RunSubmitted | RunRetried):
                if self._db.one(f"{_USERS} AND r.id = ?", (as_json(self._names), event.run)):
                    self.users.add(event.run)

    def _add(self, names: set[str]) -> None:
        if names:
            self._names |= names
            rows = self._db.query(f"{_USERS} AND {_IS_UNFINISHED}", (as_json(names),))
            self.users.update(run for (run,) in rows)
