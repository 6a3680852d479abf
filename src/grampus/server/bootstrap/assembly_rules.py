"""Decides what an empty server with `--peers` does: found a cluster, join one, or wait.

Only the peer with the lowest address founds, and only after two surveys in a row in which every
other peer reported the same vacancy. One survey isn't enough, because its answers come from
different moments, between which the data may have moved from one peer to another. Two equal ones
prove that all peers were empty at once, and then nobody is left to join. All functions are pure.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec import Struct

from grampus.consensus.members import Members
from grampus.domain.cluster.member import Member
from grampus.protocol import Standing


class NoStanding(Struct, frozen=True):
    """A peer that was silent, or that has another secret."""

    reason: str
    rejects: bool = False


#: The answers of all other peers, by address.
Survey = Mapping[str, Standing | NoStanding]


class Found(Struct, frozen=True):
    """Found a new cluster."""


class JoinAt(Struct, frozen=True):
    """Join through one of these servers."""

    servers: dict[str, Standing]


class Wait(Struct, frozen=True):
    reason: str


class GiveUp(Struct, frozen=True):
    reason: str


def founder(peers: Collection[str]) -> str:
    return min(peers)


def decide(me: str, survey: Survey, previous: Survey | None) -> Found | JoinAt | Wait | GiveUp:
    """Returns the next step of the empty server at `me`. `previous` is a survey that had ended
    before this one began."""
    peers = tuple(sorted([me, *survey]))
    members = _members(survey)
    if len({standing.cluster for standing in members.values()}) > 1:
        return Wait(f"the peers belong to different clusters: {_clusters(members)}")
    if members:
        return JoinAt(members)
    rejecting = [at for at, said in survey.items() if isinstance(said, NoStanding) and said.rejects]
    obstacles = "; ".join(filter(None, (_obstacle(at, said, peers) for at, said in survey.items())))
    if 2 * len(rejecting) > len(peers):
        return GiveUp(obstacles)
    if obstacles:
        return Wait(f"a cluster is founded only when all peers respond and are empty: {obstacles}")
    if me != founder(peers):
        return Wait(f"all peers are empty, and {founder(peers)} will found the cluster")
    return Found() if survey == previous else Wait("checking that all peers are still empty")


def _obstacle(at: str, said: Standing | NoStanding, peers: tuple[str, ...]) -> str:
    if isinstance(said, NoStanding):
        return f"{at}: {said.reason}"
    if said.address != at:
        return f"{at} leads to the server that advertises {said.address}"
    if said.peers != peers:
        return f"{at} has different --peers: {','.join(said.peers)}"
    return "" if said.vacancy else f"{at} is trying to join a cluster"


def lost_majority_advice(survey: Survey) -> str:
    """Returns what to do if the peers with data are no majority, or "". This server is empty."""
    empty = 1 + sum(isinstance(s, Standing) and not s.cluster for s in survey.values())
    is_new = all(len(standing.members) == 1 for standing in _members(survey).values())
    if is_new or 2 * empty < len(survey) + 1:
        return ""
    return (
        f"{empty} of {len(survey) + 1} servers have an empty folder, and only a majority can"
        " replace them. Bring their folders back, or stop all servers and"
        " run `grampus cluster recover` on a folder that has survived"
    )


def foreign_folder_refusal(cluster: str, survey: Survey) -> str:
    """Returns why a server of `cluster` doesn't belong among its peers, or ""."""
    foreign = {at: said for at, said in _members(survey).items() if said.cluster != cluster}
    if 2 * len(foreign) <= len(survey) + 1:
        return ""
    return (
        f"this folder belongs to cluster {cluster}, but most peers don't: {_clusters(foreign)}."
        " Nothing was deleted. To join them, start with a new folder. To return to the old"
        " cluster, bring back the peers' old folders"
    )


def predecessor(members: Members, newcomer: Member, seen: Collection[int]) -> Member | None:
    """Returns the member that has to be marked as lost so that the newcomer can take its place.

    Name and address must both match. The newcomer must have `seen` the member, so that the late
    request of a server that is gone can't evict its own successor."""
    if members.find(newcomer.id) is not None:
        return None
    for member in members.named(newcomer.name):
        if member.address == newcomer.address and member.id in seen:
            if member.id not in members.lost:
                return member
    return None


def address_refusal(members: Members, newcomer: Member) -> str:
    """Returns a reason if the newcomer has the address of a member, but not its name."""
    for member in members.servers:
        if member.address == newcomer.address and member.name != newcomer.name:
            return (
                f"{member.address} is the address of server {member.name}: to replace it, start"
                f" with --name {member.name}"
            )
    return ""


def _members(survey: Survey) -> dict[str, Standing]:
    return {at: said for at, said in survey.items() if isinstance(said, Standing) and said.cluster}


def _clusters(members: Mapping[str, Standing]) -> str:
    return ", ".join(f"{at} is in {standing.cluster}" for at, standing in members.items())
