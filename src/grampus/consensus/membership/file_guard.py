"""Keeps the leader from giving up a server that the stored files still depend on.

The leader always stays, so its own check tells exactly which files would be lost, whatever release
the others run.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Protocol

from grampus.consensus.membership.completeness import loss_refusal, reason_to_wait
from grampus.consensus.membership.status import RESPONDING, MemberStatus
from grampus.domain.cluster.member import Member
from grampus.domain.health.files import NOT_YET, FileReport, MissingFiles
from grampus.errors import Refused

#: How long one request waits for checks and copies, and the pause between two looks, in seconds.
PATIENCE_S, PAUSE_S = 10.0, 0.1


class StoredFiles(Protocol):
    def report(self) -> FileReport:
        """Answers from memory."""
        ...

    async def lost_without(self, server: int) -> MissingFiles:
        """Checks again which files no other server is known to have, except for those that are lost
        already. Raises GrampusError."""
        ...


async def require_dispensable(
    member: Member, files: StoredFiles, statuses: Callable[[], Sequence[MemberStatus]]
) -> None:
    """Returns if the cluster can give the member up now. Raises Refused."""
    reason = f"{NOT_YET}: the leader is checking its files. Try again in a moment"
    try:
        async with asyncio.timeout(PATIENCE_S):
            at_risk = await files.lost_without(member.id)
            while reason := _obstacle(member, statuses()):
                await asyncio.sleep(PAUSE_S)
                if not _obstacle(member, statuses()):
                    at_risk = await files.lost_without(member.id)
    except TimeoutError:
        raise Refused(reason) from None
    if at_risk.count:
        raise Refused(loss_refusal(member.name, at_risk))


def _obstacle(member: Member, rows: Sequence[MemberStatus]) -> str:
    """Waiting is of no use if the member doesn't respond."""
    leaving = next((row for row in rows if row.id == f"{member.id:x}"), None)
    if leaving is None or leaving.state not in RESPONDING:
        return ""
    return reason_to_wait(leaving, rows)
