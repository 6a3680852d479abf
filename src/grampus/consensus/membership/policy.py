"""Decides which change of members the leader makes next.

There is one change at a time. A new server is a learner until it has caught up. Learners become
voters only if the number of voters is odd afterwards, because two voters tolerate no more failures
than one. The replacement of a lost member gets its vote in one joint change, so that the number of
votes never drops. All functions are pure.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec import Struct

from grampus.consensus.members import MAX_MEMBERS, Members
from grampus.consensus.raft.peer_activity import PeerProgress
from grampus.domain.health.files import TO_JOIN_AGAIN

VOTER, REMOVE, LEARNER = 0, 1, 2
MAX_VOTERS = 5
#: Maximum number of entries that a learner may lack to count as caught up.
MAX_LEARNER_LAG = 100
#: State of a peer that has confirmed its last entry, and gets new ones immediately, as raft-rs
#: numbers it.
STATE_REPLICATE = 1
#: Progress of the leader's peers, by id.
Progress = Mapping[int, PeerProgress]
WAS_REMOVED = f"this folder's server was removed. {TO_JOIN_AGAIN}"


class MembershipStep(Struct, frozen=True):
    """A change of members: pairs (VOTER | REMOVE | LEARNER, id), and the reason for the log."""

    changes: tuple[tuple[int, int], ...]
    why: str

    @property
    def joint(self) -> bool:
        return len(self.changes) > 1


def next_step(members: Members, progress: Progress, commit: int) -> MembershipStep | None:
    """Returns the change that is due, or None. `commit` is the leader's commit index."""
    if members.joint:
        return None
    ready = [id for id in members.learners if _caught_up(progress, id, commit)]
    for lost in members.lost:
        if lost in members.learners:
            return MembershipStep(((REMOVE, lost),), f"{_name(members, lost)} is being replaced")
        successor = next((id for id in ready if _name(members, id) == _name(members, lost)), None)
        if successor is not None:
            return MembershipStep(
                ((VOTER, successor), (REMOVE, lost)),
                f"{_name(members, lost)} has caught up and takes its old place",
            )
    return _promotion(members, [id for id in ready if not _is_replacement(members, id)])


def newcomer_refusal(members: Members, id: int, name: str) -> str:
    """Returns why the server with this id cannot become a member under this name; "" if it can, or
    is one already. Servers of earlier releases join with the id 0, and get theirs later."""
    if members.find(id) is not None:
        return ""
    if id in members.removed:
        return WAS_REMOVED
    others = members.named(name)
    if len(others) > 1 or any(other.id not in members.lost for other in others):
        return (
            f"there is a server named {name} already: take another name, or, if its folder is lost,"
            f" run first: grampus cluster replace {name}"
        )
    if len(members.servers) >= MAX_MEMBERS:
        return (
            f"this cluster has {MAX_MEMBERS} servers, and takes no more: remove one that is not"
            " needed first, with: grampus cluster remove NAME"
        )
    return ""


def _promotion(members: Members, ready: list[int]) -> MembershipStep | None:
    voters = len(members.voters)
    possible = min(voters + len(ready), MAX_VOTERS)
    wanted = possible if possible % 2 else possible - 1
    new = ready[: max(0, wanted - voters)]
    if not new:
        return None
    names = ", ".join(_name(members, id) for id in new)
    return MembershipStep(tuple((VOTER, id) for id in new), f"{names} caught up")


def _is_replacement(members: Members, id: int) -> bool:
    """Returns True if the learner replaces a lost member."""
    name = _name(members, id)
    return any(_name(members, lost) == name for lost in members.lost)


def _name(members: Members, id: int) -> str:
    member = members.find(id)
    return str(id) if member is None else member.name


def _caught_up(progress: Progress, id: int, commit: int) -> bool:
    peer = progress.get(id)
    if peer is None:
        return False
    matched, _, state, _, is_active, _ = peer
    return is_active and state == STATE_REPLICATE and matched + MAX_LEARNER_LAG >= commit


def keeps_majority(members: Members, without: int, active: Collection[int]) -> bool:
    """Returns True if, after the removal of `without`, the servers in `active` are still a majority
    of the voters."""
    left = [id for id in members.conf[0] if id != without]
    return sum(id in active for id in left) >= len(left) // 2 + 1


def spare_voters(members: Members, active: Collection[int]) -> int:
    """Returns how many more voters may fail before there is no majority; -1 if there is none now.

    `active` contains the leader, too. In a joint configuration both sides need a majority, so the
    weaker one counts."""
    left = [
        sum(id in active for id in side) - (len(side) // 2 + 1)
        for side in (members.conf[0], members.conf[2])
        if side
    ]
    return max(-1, min(left, default=-1))
