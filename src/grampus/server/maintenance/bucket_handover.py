"""Makes a leader that can't use the bucket hand over to a server that can."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from grampus.errors import GrampusError

if TYPE_CHECKING:
    from grampus.consensus.membership.controller import MembershipController
    from grampus.consensus.raft.replica import RaftReplica

log = logging.getLogger("grampus.bucket")

CHECK_INTERVAL_S = 5.0


def choose_successor(me: str, candidates: Sequence[str], problems: Mapping[str, bool]) -> str:
    """Returns the server that should lead instead of `me`, or "".

    `problems` has the servers that can't use the bucket, and whether that has lasted long enough
    for an alert. By then the others have checked too, so an outage of the bucket moves nothing."""
    if not problems.get(me):
        return ""
    return next((name for name in candidates if name not in problems), "")


class BucketHandover:
    def __init__(
        self,
        name: str,
        replica: RaftReplica,
        controller: MembershipController,
        read_problems: Callable[[], Awaitable[dict[str, bool]]],
    ) -> None:
        self._name, self._replica, self._controller = name, replica, controller
        self._read_problems = read_problems

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            try:
                await self.check()
            except GrampusError as error:
                log.warning("can't hand over to a server that can use the bucket: %s", error)

    async def check(self) -> None:
        problems, replica = await self._read_problems(), self._replica
        if not (self._name in problems and replica.is_leader):
            return
        members = map(replica.members.find, self._controller.transfer_candidates())
        ids = {member.name: member.id for member in members if member is not None}
        if successor := choose_successor(self._name, list(ids), problems):
            log.warning("handing over to %s, because this server can't use the bucket", successor)
            await self._controller.transfer_leadership(replica.term, ids[successor])
