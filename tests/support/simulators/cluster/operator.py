"""Changes the members of a simulated cluster: adds, promotes, removes and replaces them, and
transfers the leadership.

- A change that fails is tried again later.
- No disk is lost before all running servers know the members of the previous change.
- A learner is promoted only when it has caught up.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Protocol

from grampus.consensus.members import MemberChange
from grampus.consensus.membership.controller import MembershipController
from grampus.consensus.raft.replica import RaftReplica
from grampus.domain.cluster.member import Member
from grampus.errors import GrampusError
from grampus.protocol import ClusterRequest
from tests.support.simulators.cluster.invariants import ClusterInvariants
from tests.support.simulators.cluster.machine import Settings
from tests.support.simulators.cluster.server import SimServer
from tests.support.simulators.world.world import ProcessLoop, World

VOTER, REMOVE, LEARNER = 0, 1, 2
#: A learner has caught up if it lacks at most this number of entries.
MAX_MISSING_ENTRIES = 10
MAX_SERVERS = 5
Change = Callable[[], Coroutine[Any, Any, None]]


class OperatedCluster(Protocol):
    """The part of a simulated cluster that its operator uses."""

    world: World
    invariants: ClusterInvariants
    settings: Settings

    def running_servers(self) -> list[SimServer]:
        """Returns the servers that have a running replica."""
        ...

    def leader(self) -> SimServer | None:
        """Returns the leader of the newest term that has one."""
        ...

    def is_settled(self) -> bool:
        """Returns True if all members run and have the same configuration."""
        ...

    def is_quiet(self) -> bool:
        """Returns True if the cluster is settled and no log has an entry that is not committed."""
        ...

    def add_machine(self, name: str = "") -> Member:
        """Creates a machine and starts a server on it, which waits until it is admitted."""
        ...

    def remove_machine(self, id: int) -> None:
        """Removes a machine with its server and its disk."""
        ...


async def _request(membership: MembershipController, request: ClusterRequest) -> None:
    await membership.forward(request)


class Operator:
    """The operator of a cluster, who changes the members, one change at a time."""

    def __init__(self, cluster: OperatedCluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._changing_process: ProcessLoop | None = None
        #: Id and name of a member whose disk is lost and that is not replaced yet.
        self.lost_member: tuple[int, str] | None = None

    def start_change(self, kind: str) -> None:
        """Starts a change of the given kind if that is possible now."""
        leader = self._cluster.leader()
        if leader is None or leader.replica is None:
            return
        if self._is_changing():
            return
        server = leader
        if self._cluster.settings.automatic_membership:
            server = self._world.rng.choice(self._cluster.running_servers())
            change = self._plan_request(kind, leader.replica, server)
        else:
            change = self._plan(kind, leader.replica)
        if change is not None:
            self._changing_process = server.loop
            server.loop.start_task(self._execute(kind, change))

    def _is_changing(self) -> bool:
        return self._changing_process is not None and self._changing_process.alive

    async def _execute(self, kind: str, change: Change) -> None:
        try:
            await change()
            self._cluster.invariants.counts[f"{kind} done"] += 1
            self._world.record(f"{kind} done")
        except (GrampusError, TimeoutError) as error:
            self._world.record(f"{kind} failed: {error}")
        finally:
            self._changing_process = None

    def _plan_request(self, kind: str, replica: RaftReplica, server: SimServer) -> Change | None:
        """Returns a request as a person would send it, to any server. Automatic membership does the
        rest."""
        members, rng, membership = replica.members, self._world.rng, server.membership
        if membership is None:
            return None
        request: ClusterRequest | None = None
        if kind == "grow" and len(members.servers) < MAX_SERVERS:
            request = ClusterRequest("admit", member=self._cluster.add_machine())
        elif kind == "shrink" and len(members.conf[0]) > 1 and not self.lost_member:
            request = ClusterRequest("remove", self._choose_leaving(members.servers).name)
        elif kind == "transfer":
            request = ClusterRequest("transfer", rng.choice(members.servers).name)
        elif kind == "replace" and self.lost_member is not None:
            old, name = self.lost_member
            if members.find(old) is None:
                self.lost_member = None if self._cluster.is_settled() else self.lost_member
            elif old not in members.lost:
                request = ClusterRequest("replace", name)
            elif len(members.named(name)) == 1:
                request = ClusterRequest("admit", member=self._cluster.add_machine(name))
        return None if request is None else lambda: _request(membership, request)

    def _choose_leaving(self, servers: tuple[Member, ...]) -> Member:
        return self._world.rng.choice(servers)

    def _plan(self, kind: str, replica: RaftReplica) -> Change | None:
        """Returns a change that is made directly through the leader's replica, or None."""
        members, rng = replica.members, self._world.rng
        voters, learners = members.conf[0], members.conf[1]
        if kind == "transfer":
            to = rng.choice(voters)
            return lambda: replica.transfer_leadership(to)
        if members.joint:
            return None
        if kind == "promote":
            ready = [id for id in learners if self._has_caught_up(replica, id)]
            changes = [(VOTER, id) for id in ready]
            joint = len(changes) > 1 or rng.random() < 0.5
            return (
                self._change_members(replica, changes, MemberChange(), joint) if changes else None
            )
        if kind == "replace":
            return self._replace(replica)
        if kind == "grow" and len(voters) + len(learners) < MAX_SERVERS:
            member = self._cluster.add_machine()
            return self._change_members(
                replica, [(LEARNER, member.id)], MemberChange((member,)), False
            )
        if kind == "shrink" and len(voters) > 1 and not self.lost_member:
            removed = rng.choice([*voters, *learners])
            return self._change_members(
                replica, [(REMOVE, removed)], MemberChange(), rng.random() < 0.3
            )
        return None

    def _change_members(
        self,
        replica: RaftReplica,
        changes: list[tuple[int, int]],
        change: MemberChange,
        joint: bool,
    ) -> Change:
        return lambda: replica.change_members(changes, change, joint=joint)

    def _has_caught_up(self, replica: RaftReplica, id: int) -> bool:
        peer = replica.peer_progress.get(id)
        return peer is not None and peer[0] + MAX_MISSING_ENTRIES >= replica.commit_index

    def _replace(self, replica: RaftReplica) -> Change | None:
        """Returns the next step that replaces the lost member by a new one of the same name, or
        None."""
        if self.lost_member is None:
            return None
        old, name = self.lost_member
        conf = replica.members.conf
        if old in conf[0] or old in conf[1]:
            # The old member stays until its successor has joined, so that the number of voters does
            # not change.
            new = replica.members.named(name)
            successor = next((m.id for m in new if m.id != old), None)
            if successor is None:
                member = self._cluster.add_machine(name)
                change = MemberChange((member,), (old,))
                return self._change_members(replica, [(LEARNER, member.id)], change, False)
            if successor in conf[0]:
                return self._change_members(replica, [(REMOVE, old)], MemberChange(), False)
            if self._has_caught_up(replica, successor):
                both = [(VOTER, successor), (REMOVE, old)]
                return self._change_members(replica, both, MemberChange(), True)
            return None
        if self._cluster.is_settled():
            self.lost_member = None
        return None

    def lose_disk(self) -> None:
        """Removes a random voter with its disk, if the cluster is quiet and has at least three
        voters."""
        cluster = self._cluster
        leader = cluster.leader()
        if (
            self.lost_member is not None
            or leader is None
            or not cluster.is_quiet()
            or self._is_changing()
        ):
            return
        assert leader.replica is not None
        members = leader.replica.members
        if len(members.voters) < 3:
            return
        removed = self._world.rng.choice(members.voters)
        member = members.find(removed)
        assert member is not None
        self._world.record(f"the disk of {member.name} is lost")
        cluster.invariants.counts["disk lost"] += 1
        self.lost_member = removed, member.name
        cluster.remove_machine(removed)
