"""Says which blobs have lost a reference, and which attempts may be about to add one.

Whatever deletes a reference lists its blob as *released*: the triggers in
`migrations/16/90_released_blobs.sql`, or a handler. Another row may still refer to it.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.run import EXPIRED_FILES
from grampus.ledger.runs.dataset_rows import KEEP_RELEASED_MS
from grampus.ledger.runs.queries.queries import RunQueries

#: A commit can take hours, and nothing refers to its packs until it ends. The success of a lost or
#: cancelled attempt can still count.
_OLDEST_WRITER = """
SELECT min(u.at) FROM run r CROSS JOIN dataset_use u ON u.run = r.id
CROSS JOIN attempt a ON a.session = u.session AND a.n = u.n
WHERE r.state IN ('RUNNING', 'PAUSED', 'CANCELLING') AND u.writes
AND a.state NOT IN ('SUCCEEDED', 'FAILED', 'TIMED_OUT')
"""
#: The attempts of silent workers, and lost ones whose success would still count.
_OLDEST_UNHEARD = """
SELECT min(started) FROM (
    SELECT a.started FROM attempt a INDEXED BY attempt_live CROSS JOIN session s ON s.id = a.session
    WHERE a.ended IS NULL AND a.slots AND s.silent NOT NULL
    UNION ALL
    SELECT a.started FROM run r CROSS JOIN attempt a ON a.run = r.id
    WHERE r.state IN ('RUNNING', 'PAUSED') AND a.state = 'LOST' AND a.slots
    AND a.attempt = (SELECT max(attempt) FROM attempt WHERE run = a.run AND task = a.task)
    AND 'READY' IN (
        SELECT state FROM task_run WHERE run = a.run AND idx = a.task
        UNION ALL SELECT state FROM element WHERE run = a.run AND idx = a.task
    )
)
"""


class Release(NamedTuple):
    hash: str
    #: Wall time in ms.
    at: int
    is_of_dataset: bool


class Uploaders(NamedTuple):
    """When the oldest attempts that may still report their uploads have started, in wall ms."""

    #: Of those whose worker is out of reach.
    unheard: int | None = None
    #: Of those that can add a version to a dataset.
    writer: int | None = None


def read_releases(queries: RunQueries, now: int) -> list[Release]:
    """Returns those of the last hour."""
    rows = queries.database.query(
        "SELECT hash, at, 0 FROM note_released WHERE at BETWEEN ?1 AND ?2 AND hash != ?3"
        " UNION ALL SELECT hash, at, 1 FROM dataset_released WHERE at BETWEEN ?1 AND ?2",
        (now - KEEP_RELEASED_MS, now, EXPIRED_FILES),
    )
    return [Release(hash, at, bool(is_of_dataset)) for hash, at, is_of_dataset in rows]


def has_releases(queries: RunQueries, now: int) -> bool:
    """Returns True if the servers may be about to free some space."""
    sql = (
        "SELECT 1 FROM note_released WHERE at >= ?1"
        " UNION ALL SELECT 1 FROM dataset_released WHERE at >= ?1 LIMIT 1"
    )
    return queries.database.one(sql, (now - KEEP_RELEASED_MS,)) is not None


def read_uploaders(queries: RunQueries) -> Uploaders:
    db = queries.database
    return Uploaders(db.value(_OLDEST_UNHEARD), db.value(_OLDEST_WRITER))
