"""Says why a server asks for votes or stops leading. All functions are pure."""

from __future__ import annotations

from typing import NamedTuple

from grampus.consensus.raft.state import ROLE_CANDIDATE, ROLE_FOLLOWER, ROLE_LEADER
from grampus.domain.cluster.pace import MAX_BUSY_S


class Before(NamedTuple):
    """What a server knew just before its role changed."""

    role: int
    #: The name of its leader, or "".
    leader: str
    #: Whether no process listens at the leader's address.
    is_leader_gone: bool
    #: Whether the leader has itself asked for votes.
    has_resigned: bool
    #: Whether it has reported that its disk hangs or is slow.
    has_bad_disk: bool
    #: Seconds since the leader's last message.
    silence_s: float


def explain_change(before: Before, role: int, has_new_term: bool) -> str:
    """Returns a line for the log, or "" if the change only continues an election."""
    if before.role == ROLE_LEADER and role != ROLE_LEADER:
        if has_new_term:
            return "this server stops leading: another one has begun an election, and logs why"
        return "this server stops leading: a majority hasn't answered it in time"
    if before.role != ROLE_FOLLOWER or role in (ROLE_FOLLOWER, ROLE_LEADER):
        return ""
    if not before.leader:
        cause = "it knows no leader"
    elif before.is_leader_gone:
        cause = f"the process of server {before.leader} has ended"
    elif role == ROLE_CANDIDATE:  # Only a handover skips the pre-vote.
        cause = f"server {before.leader} is handing over to it"
    elif before.has_resigned:
        cause = f"server {before.leader} has stopped leading"
    else:
        cause = f"server {before.leader} has been silent for {before.silence_s:.1f} s"
        if before.has_bad_disk:
            cause += ", and is waiting for its disk"
        elif before.silence_s >= MAX_BUSY_S:
            cause += ", which is too long even for a busy server"
    return f"this server asks for votes: {cause}"
