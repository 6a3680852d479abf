"""Says why a server asks for votes or stops leading. All functions are pure."""

from __future__ import annotations

from typing import NamedTuple

from grampus.consensus.raft.state import ROLE_CANDIDATE, ROLE_FOLLOWER, ROLE_LEADER


class Before(NamedTuple):
    """What a server knew just before its role changed."""

    role: int
    #: The name of its leader, or "".
    leader: str
    #: Whether no process listens at the leader's address.
    is_leader_gone: bool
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
    else:
        cause = f"server {before.leader} has been silent for {before.silence_s:.1f} s"
    return f"this server asks for votes: {cause}"
