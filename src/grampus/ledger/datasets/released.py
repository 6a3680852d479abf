"""Says which blobs of deleted versions the servers can remove.

A commit can take hours, and nothing refers to its packs until it ends. Some of them may be released
ones, such as when a dataset is deleted and then loaded again.
"""

from __future__ import annotations

from grampus.ledger.runs.dataset_rows import KEEP_RELEASED_MS
from grampus.ledger.runs.queries.queries import RunQueries

#: The success of a lost or cancelled attempt can still count.
_OLDEST_WRITER = """
SELECT min(u.at) FROM run r CROSS JOIN dataset_use u ON u.run = r.id
CROSS JOIN attempt a ON a.session = u.session AND a.n = u.n
WHERE r.state IN ('RUNNING', 'PAUSED', 'CANCELLING') AND u.writes
AND a.state NOT IN ('SUCCEEDED', 'FAILED', 'TIMED_OUT')
"""


def released_parts(queries: RunQueries, before: int) -> list[str]:
    """Returns the blobs that datasets have released in the hour before that time, in wall ms."""
    sql = "SELECT hash FROM dataset_released WHERE at BETWEEN ? AND ?"
    return [hash for (hash,) in queries.database.query(sql, (before - KEEP_RELEASED_MS, before))]


def oldest_writer(queries: RunQueries) -> int | None:
    """Returns when the oldest attempt that can still add a version has started, in wall ms."""
    started: int | None = queries.database.value(_OLDEST_WRITER)
    return started
