"""Decides whether Raft's clock stands still, because a peer is busy and not dead.

A peer is busy if it has been silent for less than `MAX_BUSY_S`, and its machine still acknowledges
what we send. The kernel does that even while the peer's process is blocked or stopped.

To Raft, a skipped tick is only a slow clock, so no read and no lease depends on any of this. Times
are arguments, in seconds.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Set
from math import inf

from grampus.consensus.members import Members
from grampus.domain.cluster.pace import MAX_BUSY_S

#: A peer is silent after this time, in which it has missed two heartbeats.
SILENT_S = 0.2
#: How long an acknowledgement counts, not including the time since the previous tick.
ACK_VALID_S = 0.2
#: The first field of a Raft message is its type, and 17 is a request for pre-votes.
_PRE_VOTE = b"\x08\x11"


def asks_for_pre_votes(message: bytes) -> bool:
    return message.startswith(_PRE_VOTE)


class BusyPeers:
    """At each tick, call `on_tick`, and then the method for this server's role.

    A server never waits during its pre-vote. Peers ignore that request while they have a leader, so
    their silence means nothing, and a late answer still counts for the next try."""

    def __init__(self, id: int, probe: Callable[[int], float]) -> None:
        """`probe` is like `PeerTransport.probe`."""
        self._id = id
        self._probe = probe
        self._heard_at: dict[int, float] = {}
        #: The peers that have sent a message since this server's role or leader changed.
        self._answered: set[int] = set()
        self._now = self._previous_tick = 0.0

    def on_heard(self, peer: int, now: float) -> None:
        """Handles a Raft message. Probes and disk reports must not count, or they would renew the
        wait for ever."""
        self._heard_at[peer] = now
        self._answered.add(peer)

    def forget(self, peer: int) -> None:
        """Ends the wait for a peer that neither leads nor follows."""
        self._heard_at.pop(peer, None)

    def on_role_change(self) -> None:
        self._answered.clear()

    def on_tick(self, now: float) -> None:
        self._previous_tick, self._now = self._now, now

    def follower_waits(self, leader: int) -> bool:
        return self._is_busy(leader, SILENT_S)

    def leader_waits(self, members: Members) -> bool:
        """Returns True if the leader only has a majority together with busy peers."""
        heard = {self._id, *(id for id in members.voters if self._silence(id) < SILENT_S)}
        if _is_majority(heard, members):
            return False
        return _is_majority(heard | self._find_busy(members.voters, SILENT_S), members)

    def candidate_waits(self, members: Members) -> bool:
        """Returns True if the votes of busy peers could still elect this server. After a split
        vote, everybody has answered, so the next election isn't delayed."""
        busy = self._find_busy((id for id in members.voters if id not in self._answered), 0.0)
        return bool(busy) and _is_majority({self._id} | self._answered | busy, members)

    def _silence(self, peer: int) -> float:
        return self._now - self._heard_at.get(peer, -inf)

    def _find_busy(self, peers: Iterable[int], after_s: float) -> set[int]:
        return {peer for peer in peers if self._is_busy(peer, after_s)}

    def _is_busy(self, peer: int, after_s: float) -> bool:
        """Probes a peer that has been silent for `after_s`. An acknowledgement from before that
        doesn't count, so a cut link costs no tick."""
        if not after_s <= self._silence(peer) < MAX_BUSY_S:
            return False
        acked_at = self._now - self._probe(peer)
        return acked_at >= max(self._heard_at[peer] + after_s, self._previous_tick - ACK_VALID_S)


def _is_majority(ids: Set[int], members: Members) -> bool:
    voters, _, outgoing, *_ = members.conf
    return all(2 * len(ids & set(side)) > len(side) for side in (voters, outgoing) if side)
