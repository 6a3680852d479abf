"""Decides which history of a cluster a client or worker follows if it meets servers of several.

A cluster that was recovered without its majority, or restored from a backup, continues in a new
history, and the lost servers may return with the old one. A client that has seen the newer history
never returns to an older one. The revisions show which history is newer, because each new history
skips REVISIONS_PER_HISTORY of them. A program with a data folder stores the history there before it
acts on it; other programs remember it while they run.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

#: Number that is added to the revision when a new history begins. The new history may lack the end
#: of the old one; with this gap, no revision that a client has seen there is used again.
REVISIONS_PER_HISTORY = 2**32
#: Maximum number of abandoned histories that are remembered.
MAX_ABANDONED = 100


class Remembered(Struct, frozen=True):
    """The histories that a client or worker stores."""

    #: The history that it follows; "" before it has met a server.
    current: str = ""
    #: Number of cluster histories before the current one.
    age: int = 0
    #: Abandoned histories, the oldest first.
    left: tuple[str, ...] = ()


class Histories:
    """The histories that one client or worker has met.

    `keep` stores them when they change. If it raises, `accept` raises the same error and nothing
    changes.
    """

    def __init__(
        self,
        remembered: Remembered | None = None,
        keep: Callable[[Remembered], None] = lambda remembered: None,
    ) -> None:
        self._remembered = remembered or Remembered()
        self._keep = keep

    def is_current(self, history: str) -> bool:
        """Returns True if this is the history to follow. "" counts as current; it comes from a
        server that does not report a history."""
        return history in ("", self._remembered.current)

    def accept(self, history: str, revision: int) -> bool:
        """Returns True if a server with this history and revision may be used. Its history is then
        current."""
        if self.is_current(history):
            return True
        known, age = self._remembered, revision // REVISIONS_PER_HISTORY
        if history in known.left or (known.current and age < known.age):
            return False
        left = (*known.left, known.current)[-MAX_ABANDONED:] if known.current else ()
        now = Remembered(history, age, left)
        self._keep(now)
        self._remembered = now
        return True


ABANDONED_HISTORY = (
    "this server has a history that the cluster has left, which was recovered or restored without"
    " this server; let it join again with a new data folder"
)
