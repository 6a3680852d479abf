"""Simulation of a cluster of several servers, with faults that are chosen by a seed.

During the first phase, users read and write keys, clients hold sessions, locks and watches, an
operator changes the members or installs the next version, and processes, power, disks and
connections fail. Then the faults end, and within a limit of virtual time all servers must agree and
answer requests. `ClusterInvariants` and `KeyInvariants` are checked during the whole run. At the
end, a checker verifies that the answers which the users received are linearizable.

`python -m tests.support.simulators.cluster.simulation --seed N` runs one seed.
"""

from __future__ import annotations

import contextlib
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from grampus.cluster.client_side import transport as client_transport
from grampus.cluster.client_side.server_selection import Address
from grampus.cluster.server_side import compaction, watch
from grampus.consensus.log_limits import LogLimits
from grampus.consensus.members import Members
from grampus.consensus.peers import link as peer_link
from grampus.consensus.raft.log_retention import LogRetention
from grampus.domain.cluster.member import Member
from grampus.ledger.keys import keyspace
from grampus.rpc import server as rpc_server
from grampus.server.maintenance import ledger_audit
from tests.support.simulators.cluster import next_version
from tests.support.simulators.cluster.clients import Clients
from tests.support.simulators.cluster.faults import FAULT_PERIOD_S, Faults
from tests.support.simulators.cluster.frozen_leaders import FrozenLeaders
from tests.support.simulators.cluster.invariants import ClusterInvariants
from tests.support.simulators.cluster.machine import Settings, SimMachine
from tests.support.simulators.cluster.operator import Operator
from tests.support.simulators.cluster.server import SimServer
from tests.support.simulators.cluster.upgrade import Upgrade
from tests.support.simulators.cluster.users import Users
from tests.support.simulators.linearizability.checker import assert_linearizable
from tests.support.simulators.world.network import Port
from tests.support.simulators.world.seed_runner import Outcome, play, report
from tests.support.simulators.world.versions import initial_version
from tests.support.simulators.world.world import World

#: Virtual seconds within which the cluster must recover after the last fault.
RECOVERY_TIMEOUT_S = 90.0
MODULE = "tests.support.simulators.cluster.simulation"
#: In one seed of this many, a cut link looks like a busy peer.
PROXY_SEED_INTERVAL = 7
NAMES = "abcdefghijklmnopqrstuvwxyz"


@contextlib.contextmanager
def simulated(world: World, settings: Settings) -> Iterator[None]:
    """Replaces network, random numbers and large limits of the real components by those of the
    simulation."""
    swaps: list[tuple[Any, str, Any]] = [
        (rpc_server, "_listen", lambda _, port: Port(port)),
        (peer_link, "random", world.rng),
        (client_transport, "random", world.rng),
        (keyspace, "MAX_HISTORY_ROWS", settings.max_history_rows),
        (keyspace, "HISTORY_SLACK_ROWS", 3),
        (watch, "MAX_RECENT_CHANGES", settings.max_recent_changes),
        (ledger_audit, "INTERVAL_S", settings.audit_interval),
        (ledger_audit, "MAX_WORK_S", float("inf")),  # pauses would only cost time
        (compaction, "INTERVAL_S", settings.compaction_interval),
    ]
    before = [getattr(module, name) for module, name, _ in swaps]
    try:
        for module, name, value in swaps:
            setattr(module, name, value)
        with next_version.known():
            yield
    finally:
        for (module, name, _), value in zip(swaps, before, strict=True):
            setattr(module, name, value)


def choose_settings(world: World) -> Settings:
    """Returns random settings, which differ from seed to seed."""
    rng = world.rng
    return Settings(
        LogLimits(
            checkpoint_entries=rng.choice([5, 20, 50]),
            checkpoint_idle=rng.choice([0.1, 0.5]),
            entry_commands=rng.choice([3, 500]),
            inline_sync=0.0,  # its duration is not simulated
        ),
        LogRetention(
            entries=rng.choice([3, 20, 100]),
            log_bytes=rng.choice([20_000, 64 * 1024 * 1024]),
            segment_bytes=rng.choice([2_000, 100_000]),
        ),
        automatic_membership=rng.random() < 0.5,
        max_history_rows=rng.choice([5, 50, 100_000]),
        max_recent_changes=rng.choice([4, 8192]),
        audit_interval=rng.choice([1.0, 4.0, 20.0]),
        compaction_interval=3.0,
        upgrade=rng.random() < 0.5,
        initial_version=initial_version(world.seed),
    )


class SimCluster:
    """The servers and machines of a cluster, with everything that uses or disturbs them."""

    server_class = SimServer

    def __init__(self, seed: int, folder: Path) -> None:
        self.world = World(seed)
        self.world.has_proxies = seed % PROXY_SEED_INTERVAL == 0
        self.invariants = ClusterInvariants(self.world)
        self.folder = folder
        self.machines: dict[int, SimMachine] = {}
        self.servers: dict[int, SimServer] = {}
        self.settings = choose_settings(self.world)
        # Automatic membership never makes a cluster with two voters.
        few = 3 if self.settings.automatic_membership else 2
        self.initial_voters = self.world.rng.choice([1, few, 3, 3, 3, 5])
        self.users = Users(self.world, self.invariants, self.running_servers)
        self.clients = Clients(self.world, self.invariants.keys, self._server_addresses)
        self.operator = Operator(self)
        self.upgrade = Upgrade(self)
        self._ids = 0
        self._faults = Faults(self)
        self._frozen_leaders = FrozenLeaders(self.world, self.servers)
        self._probes = 0

    def run(self) -> None:
        """Runs the simulation to its end. Raises the first violation or error."""
        world = self.world
        with simulated(world, self.settings):
            try:
                self.form_cluster()
                self._cause_faults()
                world.record("no more faults")
                self._faults.end()
                self._keep_repairing()
                world.run(
                    world.time + RECOVERY_TIMEOUT_S,
                    lambda: self.check_invariants() or not self.find_unfinished(),
                )
                left = self.find_unfinished()
                assert not left, f"after {RECOVERY_TIMEOUT_S:g} s without faults: {left}"
                self._check_end()
            finally:
                self.close()

    def _cause_faults(self) -> None:
        self.clients.start()
        self._faults.schedule()
        if self.settings.upgrade:
            self.upgrade.schedule_release()
        self.world.run(self.world.time + FAULT_PERIOD_S, self.check_invariants)

    def close(self) -> None:
        """Ends all processes and closes all files."""
        self.world.close()
        for machine in self.machines.values():
            machine.disk.drop_undo_data()

    def check_invariants(self) -> bool:
        """Checks the invariants. Returns False, so that `World.run` continues."""
        self.invariants.check_leaders(
            [s.replica for s in self.servers.values() if s.replica is not None]
        )
        for server in self.servers.values():
            replica = server.replica
            if replica is not None:
                assert replica.applied_index >= server.newest_applied, (
                    f"the applied index of {server.name} has decreased"
                )
                server.newest_applied = replica.applied_index
        assert not (late := self.users.find_overdue()), f"no answer to {late}"
        self.clients.check_invariants()
        self._frozen_leaders.check()
        return False

    # -- servers ----------------------------------------------------------------------------------

    def running_servers(self) -> list[SimServer]:
        """Returns the servers that have a running replica."""
        return [server for server in self.servers.values() if server.replica is not None]

    def _server_addresses(self) -> list[Address]:
        """Returns the addresses of the members that exist, or of all machines if no server
        leads."""
        leader = self.leader()
        known = () if leader is None or leader.replica is None else leader.replica.members.servers
        members = known or [machine.member for machine in self.machines.values()]
        there = [member for member in members if member.id in self.machines]
        return [(member.host, member.node_port) for member in there]

    def leader(self) -> SimServer | None:
        """Returns the leader of the newest term that has one."""
        leading = [
            s for s in self.running_servers() if s.replica is not None and s.replica.is_leader
        ]
        return max(leading, key=lambda s: s.replica.term if s.replica else 0, default=None)

    def newest_term(self) -> int:
        """Returns the highest term that any running server knows."""
        return max(
            (s.replica.term for s in self.running_servers() if s.replica is not None), default=0
        )

    def is_quiet(self) -> bool:
        """Returns True if the cluster is settled and no log has an entry that is not committed."""
        leader = self.leader()
        if leader is None or leader.replica is None or not self.is_settled():
            return False
        commit = leader.replica.commit_index
        return leader.replica.term == self.newest_term() and all(
            server.replica is not None and server.replica.last_index <= commit
            for server in self.running_servers()
        )

    def is_settled(self) -> bool:
        """Returns True if all members run and have the same configuration."""
        leader = self.leader()
        if leader is None or leader.replica is None or leader.replica.members.joint:
            return False
        conf = leader.replica.members.conf
        for id in [*conf[0], *conf[1]]:
            server = self.servers.get(id)
            if server is None or server.replica is None:
                return False
            if server.replica.members.conf != conf:
                return False
        return True

    def add_machine(self, name: str = "") -> Member:
        """Creates a machine and starts a server on it, which waits until it is admitted."""
        self._ids += 1
        id = self._ids
        member = Member(id, name or NAMES[id % 26], "127.0.0.1", 7000 + id, 8000 + id)
        folder = self.folder / str(id)
        machine = SimMachine(self.world, self.invariants, member, folder, self.settings)
        machine.program_version = self.upgrade.newest_version
        self.machines[id] = machine
        self.start_server(id)
        return member

    def start_server(self, id: int) -> None:
        """Starts the server of a machine, unless it runs already or the machine was removed."""
        machine = self.machines.get(id)
        if machine is None or id in self.servers:
            return
        self.world.record(f"{machine.member.name} starts")
        server = self.servers[id] = self._create_server(machine)
        machine.disk.on_power_cut = lambda: self._on_power_cut(id)
        server.task = task = server.loop.start_task(server.run(id == 1))
        task.add_done_callback(lambda _: self._on_server_ended(server))

    def _create_server(self, machine: SimMachine) -> SimServer:
        leader = self.leader()
        if leader is not None and leader.replica is not None and machine.is_new:
            # A joining server would receive these members from the servers that it was given.
            machine.write_members(Members(servers=leader.replica.members.servers))
        loop = self.world.start_process(machine.member.name)
        return self.server_class(loop, machine)

    def _on_server_ended(self, server: SimServer) -> None:
        """Handles a server process that has ended without being killed."""
        if server.loop.alive and server.loop.failure is None:
            self.world.call_after(0.0, lambda: self._remove_process(server, False))

    def _on_power_cut(self, id: int) -> None:
        """Handles a power cut during a change of the server's disk."""
        self.invariants.counts["power cut in a call"] += 1
        self.kill(id, power=True)

    def kill(self, id: int, power: bool = False) -> None:
        """Kills a server, with `power` by a power cut. It starts again some seconds later."""
        if (server := self.servers.get(id)) is not None:
            self._remove_process(server, power)

    def _remove_process(self, server: SimServer, power: bool) -> None:
        """Ends the process of a server, and starts it again later."""
        id = server.machine.member.id
        if self.servers.get(id) is not server:
            return
        del self.servers[id]
        self.users.on_server_gone(server)
        self.world.kill(server.loop)
        server.machine.disk.changes_until_power_cut = None
        server.machine.crash(power)
        self.restart_soon(id)

    def restart_soon(self, id: int) -> None:
        self.world.call_after(
            self.world.rng.choice([0.01, 0.5, 3.0, 8.0]), lambda: self.start_server(id)
        )

    def remove_machine(self, id: int) -> None:
        """Removes a machine with its server and its disk."""
        machine = self.machines.pop(id)
        if (server := self.servers.get(id)) is not None:
            self._remove_process(server, False)
        shutil.rmtree(machine.folder)

    # -- the beginning and the end ----------------------------------------------------------------

    def form_cluster(self) -> None:
        """Founds the cluster and adds servers until it has the intended number of voters."""
        world = self.world
        self.add_machine()
        world.run(5.0, lambda: self.check_invariants() or self.leader() is not None)
        for _ in range(60):
            leader = self.leader()
            if leader is None or leader.replica is None:
                world.run(world.time + 0.5, self.check_invariants)
                continue
            conf = leader.replica.members.conf
            if len(conf[0]) >= self.initial_voters and not leader.replica.members.joint:
                return
            self.operator.start_change(
                "promote" if len(conf[0]) + len(conf[1]) >= self.initial_voters else "grow"
            )
            world.run(world.time + 0.5, self.check_invariants)
        raise AssertionError(f"{self.initial_voters} voters were not reached")

    def _keep_repairing(self) -> None:
        """Once a second, starts missing servers and finishes changes of members and versions."""
        for id in list(self.machines):
            self.start_server(id)
        self.operator.start_change("replace" if self.operator.lost_member else "promote")
        self.upgrade.finish()
        self.clients.finish()
        self.world.call_after(1.0, self._keep_repairing)

    def find_unfinished(self) -> str:
        """Returns why the cluster has not reached its final state, or "" if it has."""
        leader = self.leader()
        if leader is None or leader.replica is None:
            return "there is no leader"
        replica = leader.replica
        if self.operator.lost_member is not None:
            return f"{self.operator.lost_member} is not replaced"
        if not self.is_settled():
            return f"not all members run and know the configuration {replica.members.conf}"
        if replica.members.learners and not self.settings.automatic_membership:
            return f"learners {replica.members.learners} are not promoted"
        for id in replica.members.voters:
            server = self.servers[id]
            assert server.replica is not None
            applied, last = server.replica.applied_index, replica.last_index
            if not applied == last == replica.commit_index:
                return f"{server.name} has applied {applied} of {last}"
        if self.users.waiting:
            return f"no answer to {sorted(self.users.waiting)}"
        if (
            left := self.upgrade.find_unfinished(replica.members.voters)
            or self.clients.find_unfinished()
        ):
            return left
        return self._probe_members(replica.members)

    def _probe_members(self, members: Members) -> str:
        """Sends one write and one read to each member, one after the other. Returns "" once all are
        done."""
        if self._probes == 2 * len(members.voters):
            return ""
        server = self.servers[members.voters[self._probes // 2]]
        self._probes += 1
        self.users.start("probe", server, "put" if self._probes % 2 else "get", b"k0")
        return "the final requests are not answered"

    def _check_end(self) -> None:
        """Checks that no applied entry is lost, that all ledgers are equal, and that the answers
        are linearizable."""
        leader = self.leader()
        assert leader is not None
        assert leader.replica is not None
        for id in leader.replica.members.voters:
            ledger = self.servers[id].ledger
            assert ledger is not None
            assert ledger.applied_index >= self.invariants.newest_applied, (
                "an applied entry is lost"
            )
            self.invariants.check_checksum(
                self.servers[id].name, ledger.applied_index, ledger.checksum()
            )
        assert leader.ledger is not None
        self.invariants.counts[f"ended at version {leader.ledger.apply_version}"] += 1
        assert_linearizable(self.users.known_operations())


def run_seed(seed: int) -> Outcome:
    """Runs one seed until it ends or fails."""
    return play(SimCluster, seed)


if __name__ == "__main__":
    sys.exit(report(MODULE, __doc__, run_seed))
