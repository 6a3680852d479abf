"""One log entry while it is applied: the open transaction, the index, the revision and the events.

All code that receives a `Batch` must be deterministic: the same entry on the same rows gives the
same rows and events, on every server and in every later release. So it reads no clock and no random
numbers, does not iterate over sets, orders every SELECT that returns several rows, and calculates
with integers.
"""

from __future__ import annotations

from grampus.storage.sqlite import Database


class Batch:
    """The open transaction of one log entry. Handlers increase `revision` by one for each event.
    The events are published after the commit."""

    def __init__(self, db: Database, index: int, term: int, revision: int) -> None:
        self.db = db
        #: Index and term of the log entry.
        self.index = index
        self.term = term
        #: Revision of the newest event.
        self.revision = revision
        self.events: list[object] = []
        #: The datasets with many partitions that the entry has written, for `LargeTables`.
        self.large_tables: set[str] = set()
