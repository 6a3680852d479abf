"""Records the failures of one request, and selects the replica to which it is sent next.

| failure | the request is sent |
|---|---|
| nothing was sent, because a connection was refused | to the next replica |
| the connection was lost after it was sent | to one more replica, once |
| the same, and there is no other replica | to that one again, after 0.2 s |
| its replica does not respond (`silence.py`) | to one more replica, within the limit of repeats |
| the next version of an update failed to answer | to the live version, once |

All rows but the first apply only to requests that may be repeated. This module does no I/O.
"""

from __future__ import annotations

from typing import Generic

from grampus.gateway.core.plan import Plan
from grampus.gateway.core.replica_selection import Connection, Replica

#: Number of replicas that may be lost while they have the same request. The request may be the
#: cause, and must not end all replicas.
MAX_LOSSES = 2


class Failures(Generic[Connection]):
    __slots__ = ("_waited", "avoids_next", "lost", "refused")

    def __init__(self) -> None:
        #: Replicas that did not accept a connection.
        self.refused: tuple[Replica[Connection], ...] = ()
        #: Replicas that were lost while they had the request. They may have started again since.
        self.lost: tuple[Replica[Connection], ...] = ()
        #: True if the next version of an update has failed to answer the request.
        self.avoids_next = False
        #: Number of losses after which the request has waited.
        self._waited = 0

    def choose(self, plan: Plan[Connection], now: float) -> Replica[Connection] | None:
        """Returns the replica that should get the request, or None if all have refused it."""
        of_next = tuple(plan.of_next_version) if self.avoids_next else ()
        for avoided in (self.lost + of_next, of_next):
            if avoided and (found := plan.choose(now, self.refused + avoided)):
                return found
        return plan.choose(now, self.refused)

    def avoided_beside(
        self, chosen: Replica[Connection], plan: Plan[Connection]
    ) -> list[Replica[Connection]]:
        """Returns the replicas that must not get the request in place of `chosen`."""
        of_next = plan.of_next_version if self.avoids_next else ()
        return [each for each in (*self.refused, *self.lost, *of_next) if each is not chosen]

    def on_lost(self, replica: Replica[Connection]) -> bool:
        """Records a lost replica. Returns True if another one may get the request."""
        self.lost += (replica,)
        self.avoids_next = self.avoids_next or replica.is_next
        return len(self.lost) < MAX_LOSSES

    def must_wait(self, replica: Replica[Connection]) -> bool:
        """Returns True, once for each loss, if the request should not go to this replica yet.

        A process that ends may close its connections before its listening port. Without the wait it
        would get the request again, and lose it again."""
        if replica not in self.lost or self._waited == len(self.lost):
            return False
        self._waited = len(self.lost)
        return True
