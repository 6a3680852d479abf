"""Runs one server of a simulated cluster.

It consists of a real replica with a real log and ledger, the metadata center, and the services of
the leader, over simulated connections.

Its process can be killed or stopped. Its `SimMachine` remains then.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Coroutine, Sequence
from pathlib import Path
from typing import Any

from grampus.cluster.server_side.key_handler import KeyHandler
from grampus.cluster.server_side.lane_router import LaneRouter
from grampus.cluster.server_side.server import ClusterServer
from grampus.consensus.health.peer_vitals import PeerVitals
from grampus.consensus.interfaces import Stopped
from grampus.consensus.members import ROLLED_BACK, NotMember
from grampus.consensus.membership.completeness import voters_checksum
from grampus.consensus.membership.condition_source import ServerConditions
from grampus.consensus.membership.controller import MembershipController
from grampus.consensus.membership.file_guard import StoredFiles
from grampus.consensus.peers.connections import Peers
from grampus.consensus.peers.duplicate_detector import DuplicateDetector
from grampus.consensus.peers.rollback_detector import RollbackDetector
from grampus.consensus.raft.replica import RaftReplica
from grampus.consensus.raft.snapshots import LEDGER_FILE, SnapshotInstalled
from grampus.domain.health.files import FileReport, MissingFiles
from grampus.errors import Diverged, FolderError, Outdated
from grampus.ledger.keys.reader_pool import KeyReaders
from grampus.ledger.ledger import Ledger
from grampus.ledger.results import decode_answers, encode_answers
from grampus.protocol import (
    HELLO_FRAME,
    HELLO_TIMEOUT,
    PROTOCOL_VERSION,
    Hello,
    Message,
)
from grampus.rpc.connection import Connection
from grampus.rpc.server import Server
from grampus.rpc.wire.codec import Codec
from grampus.scheduler.leadership import LeaderService
from grampus.scheduler.version_upgrade import VersionUpgrade
from grampus.server.bootstrap.founding import found_cluster
from grampus.server.maintenance.ledger_audit import Audit, AuditRounds
from grampus.server.maintenance.lifecycle import GRACE_S
from grampus.server.node_port.leader_client import MemberDirectory
from grampus.server.node_port.peer_handler import PeerHandler
from grampus.server.node_port.voting_port import VotingPort
from grampus.server.repair.lending import LedgerLender
from grampus.storage.generation import Generation
from grampus.storage.sqlite import Database, StorageFailed
from tests.support.simulators.cluster.invariants import ClusterInvariants
from tests.support.simulators.cluster.machine import SimLedger, SimMachine
from tests.support.simulators.cluster.node_port import PeerLane, ServerPort
from tests.support.simulators.node.invariants.checked_cores import send_with_faults
from tests.support.simulators.world.clock import SteadyClock
from tests.support.simulators.world.world import ProcessLoop, World, current

CLUSTER, HISTORY = "sim", "h1"
#: How long a process takes to exit, in seconds.
EXIT_S = 0.35
Peer = Connection[Message]


class NoisyPeers(Peers):
    """Connections to the other servers that may lose, duplicate or delay Raft messages. The
    invariants are checked when a message is sent."""

    invariants: ClusterInvariants
    world: World

    def send(self, to: int, messages: Sequence[bytes], expects_commits: bool = False) -> bool:
        self.invariants.on_messages_sent(self._id, messages)
        if not self.world.message_fault_rate:
            return super().send(to, messages, expects_commits)
        said, later = super().send, current().call_later
        for message in messages:
            send_with_faults(
                self.world, later, lambda message=message: said(to, [message], expects_commits)
            )
        return True


class SimAudit(Audit):
    """A ledger audit whose database connections are closed when its process is killed."""

    max_open_rounds = 1

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._readers: list[Database] = []

    def on_checksum_requested(self, index: int, reader: Database) -> None:
        self._readers = [*self._readers[-2:], reader]
        super().on_checksum_requested(index, reader)

    def close(self) -> None:
        for reader in self._readers:
            reader.close()


class NoFiles:
    """Implements `StoredFiles` where nobody stores any. `file_copies` simulates them."""

    def __init__(self, replica: RaftReplica) -> None:
        self._replica = replica

    def report(self) -> FileReport:
        return FileReport(voters_checksum(self._replica.members))

    async def lost_without(self, server: int) -> MissingFiles:
        return MissingFiles()


class SimServer:
    """A process of `grampus server`, without HTTP API and scheduler."""

    def __init__(self, loop: ProcessLoop, machine: SimMachine) -> None:
        self.loop = loop
        self.machine = machine
        machine.starts += 1
        #: Number of this process on its machine.
        self._instance = machine.starts
        #: The newest apply version that the running program supports.
        self.program_version = machine.program_version
        self.replica: RaftReplica | None = None
        #: It outlasts `replica`, because a server that is stopping still connects to its peers.
        self._last_replica: RaftReplica | None = None
        self.ledger: Ledger | None = None
        #: Highest index that was seen as applied. It must never decrease.
        self.newest_applied = 0
        #: The task that runs the whole server.
        self.task: asyncio.Task[None] | None = None
        self.membership: MembershipController | None = None
        self.vitals: PeerVitals | None = None
        self.conditions: ServerConditions | None = None
        self._clock = SteadyClock(loop.world, lambda: machine.skew)
        #: Handles the connections at the node port. None while the ledger is not open.
        self._lane_router: LaneRouter | VotingPort | None = None
        self._lender: LedgerLender | None = None
        self._copy_mark: Path | None = None
        self._rollback_detector: RollbackDetector
        #: Open files, closed in reverse order, even when the process is killed.
        self._files = contextlib.ExitStack()
        loop.on_killed.append(self._files.close)

    @property
    def name(self) -> str:
        return self.machine.member.name

    def stop(self) -> None:
        """Stops the server as SIGTERM does."""
        if self.task is not None:
            self.task.cancel()

    async def run(self, first: bool) -> None:
        """Runs until the server is cancelled or removed, or until it stops because its disk is
        full, its program is too old or its ledger is damaged. Any other error is raised and fails
        the simulation. `first` is True for the server that founds the cluster."""
        machine, world = self.machine, self.loop.world
        machine.disk.was_full = False
        try:
            await self._become_member(first)
            bits = world.rng.getrandbits
            self._rollback_detector = RollbackDetector.open(
                machine.folder, machine.disk, lambda: bits(63)
            )
            await self._listen()
        except* NotMember as errors:
            older = str(errors.exceptions[0]) == ROLLED_BACK
            if older and not machine.was_rolled_back:
                raise
            world.record(f"{self.name} stops: it was removed from the cluster")
            machine.invariants.counts["folder rolled back" if older else "removed"] += 1
        except* StorageFailed:
            if not machine.disk.was_full:
                raise
            world.record(f"{self.name} stops: its disk is full")
            machine.invariants.counts["stopped by a full disk"] += 1
        except* (Outdated, FolderError):
            if (
                not machine.was_downgraded
                and machine.member.id in machine.invariants.upgrade_voters
            ):
                raise
            world.record(f"{self.name} stops: its program is too old")
            machine.invariants.counts["program too old"] += 1
        except* Diverged:
            if not machine.damaged:
                raise
            world.record(f"{self.name} stops: its ledger is damaged")
            machine.invariants.counts["diverged"] += 1

    async def _become_member(self, first: bool) -> None:
        machine = self.machine
        if first and machine.read_state() is None:
            await found_cluster(machine.folder, machine.member, HISTORY, disk=machine.disk)

    async def _listen(self) -> None:
        """Opens the node port, and constructs the replica again after each snapshot that was
        installed."""
        async with asyncio.TaskGroup() as group:
            port = ServerPort(lambda: self._lane_router)
            server: Server[Message] = Server(
                Codec(Message), port, port.greet, group,
                hello_limit=HELLO_FRAME, hello_timeout=HELLO_TIMEOUT,
            )  # fmt: skip
            await server.start("127.0.0.1", self.machine.member.node_port)
            while True:
                with contextlib.suppress(SnapshotInstalled):
                    await self._serve()
                self.loop.world.record(f"{self.name}: a snapshot was installed")
                self.machine.invariants.counts["snapshot installed"] += 1

    async def _serve(self) -> None:
        """Runs the replica and everything that uses it. Raises SnapshotInstalled after a
        snapshot."""
        member, world, invariants = self.machine.member, self.loop.world, self.machine.invariants
        settings = self.machine.settings
        generation = Generation.current(self.machine.folder)
        generation.remove_others()
        path = generation.ledger / LEDGER_FILE
        ledger = self.ledger = self._open_ledger(generation)
        self._files.callback(ledger.close)
        reads = KeyReaders(path)
        self._files.callback(reads.close)
        try:
            async with asyncio.TaskGroup() as group:
                peers = NoisyPeers(
                    member.id,
                    self._hello,
                    decode_answers,
                    group,
                    rollback_detector=self._rollback_detector,
                    clock=self._clock,
                )
                vitals = self.vitals = peers.vitals
                peers.invariants, peers.world = invariants, world
                replica = await RaftReplica.open(
                    member.id, generation, ledger, peers,
                    limits=settings.limits, retention=settings.log_retention,
                    is_light=ledger.is_light, disk=self.machine.disk,
                    seed=world.rng.getrandbits(32),
                )  # fmt: skip
                vitals.replica, vitals.space = replica, lambda: self.machine.space
                replica.check_commands = ledger.check_apply_version
                invariants.on_started(member.id, replica.term, replica.vote)
                keys = ClusterServer(replica, reads, vitals.clock, HISTORY, world.rng.randbytes)
                self._create_handlers(replica, ledger, peers, keys, DuplicateDetector(group))
                parts = [
                    group.create_task(self._run_part(work))
                    for work in (
                        keys.run(),
                        self._create_audit(replica, ledger).run(),
                        self._run_leader_services(replica, ledger, group),
                        self._stop_when_removed(peers.removed),
                        self._rollback_detector.run(peers.send_stamp),
                        *self._more_parts(generation, replica, ledger, peers),
                    )
                ]
                try:
                    await replica.run()
                finally:
                    for part in parts:
                        part.cancel()
                    self.replica = self.membership = None
                    keys.close()
                    await self._say_goodbye(peers, replica.failure)
                    self._lane_router = None
                    peers.close()
        except BaseExceptionGroup as errors:
            raise errors.exceptions[0] from None
        finally:
            self._files.close()
            self.ledger = None

    def _open_ledger(self, generation: Generation) -> SimLedger:
        return SimLedger(self.machine, generation.ledger / LEDGER_FILE, self.program_version)

    def _more_parts(
        self, generation: Generation, replica: RaftReplica, ledger: SimLedger, peers: Peers
    ) -> list[Coroutine[Any, Any, None]]:
        return []

    async def _say_goodbye(self, peers: Peers, failure: BaseException | None) -> None:
        if self.loop.alive and not isinstance(failure, SnapshotInstalled):
            peers.send_stopping(None if isinstance(failure, Stopped) else failure)
            await asyncio.sleep(EXIT_S)

    async def _run_part(self, work: Coroutine[Any, Any, None]) -> None:
        """Runs a part of the server. Ignores Stopped, because the replica itself reports why it has
        ended."""
        with contextlib.suppress(Stopped):
            await work

    def _create_handlers(
        self,
        replica: RaftReplica,
        ledger: SimLedger,
        peers: Peers,
        keys: ClusterServer,
        duplicate_detector: DuplicateDetector,
    ) -> None:
        self.replica = self._last_replica = replica
        files = self._create_files(replica, peers)
        peers.vitals.files = files.report
        self.membership = MembershipController(
            replica, peers, self.machine.member, CLUSTER, HISTORY,
            apply_version=lambda: ledger.apply_version, newest=self.program_version, files=files,
        )  # fmt: skip
        self.conditions = ServerConditions(replica, self.membership.view, self._clock.ticks)
        peer_handler = PeerHandler(
            replica, encode_answers, self._hello("control"), self.membership,
            apply_version=lambda: ledger.apply_version, rollback_detector=self._rollback_detector,
            duplicate_detector=duplicate_detector, vitals=peers.vitals, lender=self._lender,
        )  # fmt: skip
        self._lane_router = LaneRouter(
            self._create_lane(peer_handler), KeyHandler(keys, MemberDirectory(replica))
        )

    def _create_files(self, replica: RaftReplica, peers: Peers) -> StoredFiles:
        return NoFiles(replica)

    def _create_lane(self, peer_handler: PeerHandler) -> PeerLane:
        return PeerLane(peer_handler, CLUSTER)

    def _create_audit(self, replica: RaftReplica, ledger: SimLedger) -> SimAudit:
        member = self.machine.member
        audit = ledger.auditor = SimAudit(
            replica,
            member.id,
            member.name,
            lambda: replica.members.voters,
            self._clock,
            self._copy_mark,
        )
        self._files.callback(audit.close)
        return audit

    async def _stop_when_removed(self, void: asyncio.Future[str]) -> None:
        """Raises NotMember a moment after another server has reported that this one was removed."""
        why = await void
        await asyncio.sleep(GRACE_S)
        raise NotMember(why)

    async def _run_leader_services(
        self, replica: RaftReplica, ledger: SimLedger, group: asyncio.TaskGroup
    ) -> None:
        """Runs the services of the leader while this server leads."""
        membership = self.membership
        assert membership is not None
        common = membership.common_version
        while True:
            await replica.wait_until_leader()
            term = replica.term
            services: list[LeaderService] = [
                VersionUpgrade(replica, self._clock, lambda: ledger.apply_version, common),
                AuditRounds(replica, self._clock, lambda: replica.members.voters),
                *([membership] if self.machine.settings.automatic_membership else []),
            ]
            work = [group.create_task(service.run(term)) for service in services]
            try:
                await replica.wait_until_leadership_lost(term)
            finally:
                for task in work:
                    task.cancel()

    def _hello(self, lane: str) -> Hello:
        member, replica = self.machine.member, self._last_replica
        return Hello(
            PROTOCOL_VERSION, lane, "server", member.name, CLUSTER, "secret", HISTORY, member.id,
            member, self.program_version, stamp=self._rollback_detector.newest_stamp,
            term=0 if replica is None else replica.term,
            last=0 if replica is None else replica.last_index, instance=self._instance,
        )  # fmt: skip
