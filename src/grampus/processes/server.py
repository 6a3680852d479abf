"""Constructs, runs and closes the components of one server of a cluster. A snapshot from the leader
ends them, because it replaces the ledger and the log.

They start in this order: ledger, log and Raft, scheduler, ports. `ready` is called after the first
read barrier has passed, which needs a majority. They stop in the reverse order, and a leader
transfers leadership first.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from collections.abc import Callable, Sequence
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING

import msgspec

from grampus.cluster.monitor import About, server_key
from grampus.cluster.passages import Passages
from grampus.cluster.server_side.key_handler import KeyHandler
from grampus.cluster.server_side.server import ClusterServer
from grampus.cluster.streams.movers import Movers
from grampus.config import Config, read_listen
from grampus.consensus.interfaces import Stopped
from grampus.consensus.members import ROLLED_BACK, NotMember
from grampus.consensus.membership.condition_source import ServerConditions
from grampus.consensus.membership.controller import MembershipController
from grampus.consensus.membership.status import MemberLoad
from grampus.consensus.peers.connections import Peers
from grampus.consensus.peers.duplicate_detector import DuplicateDetector
from grampus.consensus.peers.rollback_detector import RollbackDetector
from grampus.consensus.raft.replica import RaftReplica
from grampus.consensus.raft.snapshots import LEDGER_FILE
from grampus.errors import OutcomeUnknown
from grampus.ledger import versions
from grampus.ledger.bucket.queries import read_problems
from grampus.ledger.ledger import Ledger
from grampus.ledger.proposer import Proposer
from grampus.ledger.results import decode_answers, encode_answers
from grampus.ledger.writes.commands import stamp_writes
from grampus.processes.leader_services import LeaderServices
from grampus.processes.ledger_connections import LedgerConnections
from grampus.processes.node_token import (
    follow_node_token,
    keep_stored,
    read_renewals,
    write_token_file,
)
from grampus.processes.supervised_tasks import SupervisedTasks, clear_cancellation, in_background
from grampus.protocol import HELLO_FRAME, HELLO_TIMEOUT, Hello, Message
from grampus.protocol.vitals import CHECKED
from grampus.rpc.address import address
from grampus.rpc.names import NAMES
from grampus.rpc.server import Server
from grampus.rpc.wire.codec import Codec
from grampus.scheduler.leadership import LeaderService
from grampus.scheduler.version_upgrade import VersionUpgrade
from grampus.scheduler.workers.blob_handler import BlobHandler
from grampus.sdk.http import discovery
from grampus.server.api_backend.ledger_checks import LedgerChecks
from grampus.server.api_backend.members import RaftCluster
from grampus.server.bootstrap.assembly import PeerOptions
from grampus.server.bootstrap.identity import ServerIdentity
from grampus.server.bucket.service import BucketService
from grampus.server.bucket.transfers import Transfers
from grampus.server.diagnostics.loop_blocks import LoopBlocks
from grampus.server.diagnostics.other_servers import OtherServers
from grampus.server.maintenance.blob_fetcher import BlobFetcher
from grampus.server.maintenance.blob_relay import relay_read
from grampus.server.maintenance.blob_repair import BlobRepair
from grampus.server.maintenance.blob_replication import BlobReplicator
from grampus.server.maintenance.blob_streams import BlobStreams
from grampus.server.maintenance.blob_survey import BlobSurvey
from grampus.server.maintenance.bucket_handover import BucketHandover
from grampus.server.maintenance.disk_alert import DiskAlert
from grampus.server.maintenance.expiry_watch import ExpiryWatch
from grampus.server.maintenance.ledger_audit import Audit, AuditRounds
from grampus.server.maintenance.lifecycle import ServerLifecycle, with_advice
from grampus.server.maintenance.peers_note import note_peers
from grampus.server.maintenance.tls import ServerTls
from grampus.server.maintenance.unused_memory import release_unused_memory
from grampus.server.maintenance.worker_search import WorkerSearch
from grampus.server.node_port.admission_setup import (
    make_admission,
    make_join_handler,
    make_token_admin,
)
from grampus.server.node_port.callbacks import Callbacks
from grampus.server.node_port.dispatcher import NodePort, max_connections
from grampus.server.node_port.handover import Handover
from grampus.server.node_port.keep_alive_forwarding import KeepAliveForwarder
from grampus.server.node_port.leader_client import MemberDirectory, PeerLeaderClient
from grampus.server.node_port.leader_handler import LeaderHandler
from grampus.server.node_port.peer_handler import PeerHandler
from grampus.server.node_port.peer_listeners import ask_peers
from grampus.server.repair.ledger_care import LedgerCare
from grampus.server.repair.lending import LedgerLender
from grampus.server.repair.watch import stop_at_report, watch_folder
from grampus.server.task_logs.peers import ServerLogPeers
from grampus.server.upkeep.all_servers import AllServers
from grampus.server.upkeep.service import Upkeep
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.generation import Generation
from grampus.system import garbage_collector
from grampus.system.side_work import keep_running

if TYPE_CHECKING:
    from grampus.api.http.listener import ApiServer


#: Maximum time in seconds that this server waits for a leader before it loads the API modules.
LEADER_TIMEOUT_S = 1.0


class ClusterNode:
    """One server of a cluster, with an open ledger and log."""

    def __init__(
        self,
        config: Config,
        identity: ServerIdentity,
        encryption: ServerTls | None,
        rollback_detector: RollbackDetector,
        group: asyncio.TaskGroup,
        ledger: Ledger,
        connections: LedgerConnections,
        replica: RaftReplica,
        peers: Peers,
        peer_options: PeerOptions | None,
        generation: Generation,
    ) -> None:
        clock = peers.vitals.clock
        self._peer_options = peer_options
        self._config = config
        self._encryption = encryption
        self._rollback_detector = rollback_detector
        self._identity = identity
        self._group = group
        self._replica = replica
        self._peers = peers
        self._ledger = ledger
        self._connections = connections
        self._tasks = SupervisedTasks(group, self._find_cause)
        renewals = read_renewals(connections.loop_reader)
        self._token = follow_node_token(identity.api_token, renewals, replica)
        keep_stored(self._token, partial(write_token_file, config.data))
        blobs = LocalBlobStore(config.data / "blobs")
        self._blobs = BlobReplicator(blobs, replica, peers, connections.run_readers)
        reads = connections.run_readers
        self._disk_alert = DiskAlert(blobs, reads, Proposer(replica), clock, identity.me.name)
        peers.vitals.replica, peers.vitals.space = replica, lambda: self._disk_alert.space
        self._expiries = ExpiryWatch(reads, Proposer(replica), clock)
        self._expiries.tls = encryption
        peer_list = () if peer_options is None else peer_options.addresses
        noting = partial(note_peers, reads, Proposer(replica), clock, peer_list)
        transfers = Transfers(
            blobs, reads, Proposer(replica), clock, identity.history, config.bucket_file
        )
        self._bucket: BucketService = BucketService(
            transfers, self._blobs, config.data / "snapshots" / "api", ledger.snapshot,
            server=identity.me.name, cache_limit=config.bucket_cache,
            leads=lambda: replica.is_leader, clock_doubt=lambda: self._services.clock.doubt,
        )  # fmt: skip
        self._peer_blobs = BlobHandler(blobs)
        if encryption is not None:
            self._enable_streams(Movers(blobs, encryption.nodes))
        tiered = self._bucket.blobs
        tiered.relay = self._bucket.blob_handler.relay = partial(relay_read, replica, peers)
        self._blob_repair = BlobRepair(
            blobs, replica, peers, BlobSurvey(blobs, reads, tiered.outside_bucket),
            BlobFetcher(blobs, peers, self._blobs.fetch),
        )  # fmt: skip
        peers.vitals.files = self._blob_repair.report
        self._keys = keys = ClusterServer(
            replica, connections.key_readers, clock, identity.history, os.urandom
        )
        replica.check_commands = ledger.check_apply_version
        replica.stamp_commands = partial(stamp_writes, clock.now)
        clock.leader = lambda: replica.leader_id
        self._controller = MembershipController(
            replica, peers, identity.me, identity.cluster, identity.history,
            apply_version=lambda: ledger.apply_version, newest=versions.newest(),
            files=self._blob_repair,
            load=self._read_member_load, doubt=lambda: self._services.clock.doubt,
            more_advice=lambda: self._handover.advice() + self._services.advice_on_kept(),
        )  # fmt: skip
        self._lifecycle = ServerLifecycle(
            identity, replica, self._controller, encryption, self._blob_repair
        )
        given = (*config.cluster_servers, *map(read_listen, peer_list))
        self._lifecycle.more_addresses = lambda: [*given, *peers.moved.values()]
        self._services = services = LeaderServices(
            config, identity.cluster, replica, connections, blobs,
            token=self._token,
            accepts_worker=lambda hello: True,  # the node port has checked the credential
            blob_handler=self._bucket.blob_handler,
            logs_of=(identity.node, ""),
            leader=PeerLeaderClient(replica, peers, lambda asked: self._as_leader.answer(asked)),
            make_services=self._make_services,
            background_tasks=[partial(keep_running, "recording the peers", noting)],
            directory=MemberDirectory(replica),
            log_peers=ServerLogPeers(replica, peers),
            clock=clock,
        )  # fmt: skip
        self._disk_alert.on_shortage = services.released_blobs.hurry
        clock.vouches = services.clock.vouches
        conditions = ServerConditions(replica, self._controller.view, clock.ticks)
        # If a worker and a server share a machine and its name, the later condition is listed.
        services.health.sources += [services.workers.clock_conditions, conditions.as_leader]
        services.health.leader_age = lambda: replica.leader_age_ms
        services.health.from_leader = lambda: peers.vitals.newer_conditions(replica.leader_id)
        peers.vitals.conditions = services.health.for_followers
        services.health.local_sources.append(conditions.without_leader)
        self._services.listeners.ask_others = partial(ask_peers, replica, peers)
        services.diagnostics.others = OtherServers(replica, peers)
        self._bucket_handover = BucketHandover(
            identity.me.name, replica, self._controller, partial(transfers.query, read_problems)
        )
        services.status.membership_problem = self._lifecycle.membership_problem
        self._blobs.workers = WorkerSearch(services.workers)
        self._handover: Handover = Handover(
            replica, peers, self._controller, identity.me, services.workers.registered,
            clock,
        )  # fmt: skip
        self._as_leader: LeaderHandler = LeaderHandler(
            services.status, services.logs, services.explainer, services.clock,
            services.traffic, self._handover.answer, services.workers.visit,
        )  # fmt: skip
        services.workers.on_registered = self._handover.on_registered
        services.workers.on_redirected = self._handover.on_redirected
        streams = services.run_notifier
        replica.has_watchers = lambda: keys.watch_hub.has_waiters or streams.has_waiters
        self._audit = ledger.auditor = Audit(
            replica, identity.me.id, identity.me.name, lambda: replica.members.voters,
            services.clock, generation.copy_mark,
        )  # fmt: skip
        self._all_upkeep = AllServers(replica, peers, self._audit)
        self._upkeep = Upkeep(
            config, identity.cluster, identity.node, transfers, fetch=self._blobs.fetch,
            drop_damaged_logs=services.drop_damaged_logs,
            prepare_backup=self._all_upkeep.prepare_backup,
        )  # fmt: skip
        self._upkeep.look_up_trouble = lambda: NAMES.trouble(
            [each.host for each in replica.members.servers]
        )
        self._upkeep.backups.member_ids = lambda: [each.id for each in replica.members.servers]
        peers.vitals.upkeep = self._upkeep.report
        services.health.sources.append(self._all_upkeep.conditions)
        self._generation = generation
        self._lender = LedgerLender(config.data, ledger, lambda: replica.applied_index)
        peers.vitals.ledger = CHECKED
        own = address(identity.me.host, identity.me.node_port)
        services.command_calls.address = own
        self._passages = Passages(own, MemberDirectory(replica).servers, self._group)
        gateway = services.gateway
        self._callbacks = Callbacks(config.data, gateway.verify_relay, gateway.set_callers)
        self._node_port = self._make_node_port()
        services.leadership.wait_out_doubt = replica.wait_out_doubt
        self._keep_alives = KeepAliveForwarder(
            keys, replica, identity, group, None if encryption is None else encryption.nodes
        )

    @classmethod
    async def open(
        cls,
        config: Config,
        identity: ServerIdentity,
        encryption: ServerTls | None,
        rollback_detector: RollbackDetector,
        group: asyncio.TaskGroup,
        stack: contextlib.AsyncExitStack,
        care: LedgerCare,
        peer_options: PeerOptions | None = None,
    ) -> ClusterNode:
        """Opens the ledger and the log of the current generation. `stack` closes the ledger, and
        `run` closes the log."""
        generation = Generation.current(config.data)
        generation.remove_others()
        for folder in (generation.ledger, generation.log):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        ledger = care.open(generation, partial(Ledger, checksums=True))
        stack.callback(ledger.close)
        connections = LedgerConnections.open(generation.ledger / LEDGER_FILE, stack)
        tls, age = None if encryption is None else encryption.nodes, ledger.earlier_histories

        def hello(lane: str) -> Hello:
            return msgspec.structs.replace(
                identity.hello(lane), stamp=rollback_detector.newest_stamp, term=replica.term,
                last=replica.last_index, age=age,
            )  # fmt: skip

        peers = Peers(identity.me.id, hello, decode_answers, group, tls, rollback_detector)
        stack.callback(peers.close)
        replica = await RaftReplica.open(
            identity.me.id, generation, ledger, peers, is_light=ledger.is_light
        )
        return cls(
            config, identity, encryption, rollback_detector, group, ledger, connections, replica,
            peers, peer_options, generation,
        )  # fmt: skip

    def _enable_streams(self, movers: Movers) -> None:
        streams = self._blobs.streams = BlobStreams(movers, self._replica, self._peers, self._group)
        self._peer_blobs.streams = self._bucket.blob_handler.streams = streams.grants

    def _problems(self) -> dict[str, object]:
        """Returns what this server publishes about its copies of logs, and about its streams."""
        problems = self._services.log_problems()
        if (streams := self._blobs.streams) is not None:
            now = asyncio.get_running_loop().time()
            if detours := streams.grants.detours.recent(now):
                return {**problems, "detours": detours}
        return problems

    def _make_services(self) -> Sequence[LeaderService]:
        """Returns the services that run beside the scheduler while this server leads a cluster."""
        replica, ledger, clock = self._replica, self._ledger, self._services.clock
        common = self._controller.common_version
        return [
            self._controller,
            VersionUpgrade(replica, clock, lambda: ledger.apply_version, common),
            AuditRounds(
                replica, clock, lambda: replica.members.voters, self._audit.seconds_since_round()
            ),
        ]

    def _make_node_port(self) -> NodePort:
        identity, replica, peers, ledger = self._identity, self._replica, self._peers, self._ledger
        services, reader = self._services, self._connections.loop_reader
        return NodePort(
            self._config.name, identity.cluster, make_admission(identity, reader),
            services.workers,
            make_join_handler(
                identity, replica, reader, services.clock, self._controller, self._peer_options
            ),
            PeerHandler(
                replica, encode_answers,
                msgspec.structs.replace(identity.hello("control"), age=ledger.earlier_histories),
                self._controller,
                apply_version=lambda: ledger.apply_version,
                rollback_detector=self._rollback_detector,
                on_left_behind=peers.on_refused,
                duplicate_detector=DuplicateDetector(self._group),
                vitals=peers.vitals,
                lender=self._lender,
            ),
            self._peer_blobs,
            self._as_leader,
            KeyHandler(self._keys, MemberDirectory(replica)),
            services.log_copies, services.advice_on_kept, services.listeners,
            diagnose=services.diagnostics.answer, read_recent=services.read_recent,
            passages=self._passages if identity.encrypted else None,
            callbacks=self._callbacks if identity.encrypted else None,
        )  # fmt: skip

    def _accept_ticket(self, ticket: bytes, sock: socket.socket) -> None:
        takers = self._passages, self._callbacks, self._services.command_calls
        if any(each.accept(ticket, sock) for each in takers):
            return
        if (streams := self._blobs.streams) is None:
            sock.close()
        else:
            streams.grants.accept(ticket, sock)

    async def run(
        self,
        ready: Callable[[str], None],
        waits: Callable[[str], None],
        on_stop: Callable[[str], None],
        check_keys: Callable[[], None],
    ) -> None:
        """Runs the server until it is cancelled or a component fails. `ready` is called once with
        the URL of the API, and before that `waits` with the reason for each delay. `on_stop` is
        called before anything is closed, with the text of the failure, or "" after a signal.

        Raises SnapshotInstalled when the server has to be opened again."""
        config, encryption, services = self._config, self._encryption, self._services
        lifecycle, streams = self._lifecycle, self._blobs.streams
        listener = Server(
            Codec[Message](Message), self._node_port, self._node_port.greet, self._group,
            on_opened=self._node_port.on_opened, hello_limit=HELLO_FRAME,
            hello_timeout=HELLO_TIMEOUT, max_connections=max_connections(),
            tls=None if encryption is None else encryption.nodes,
            accept_stream=self._accept_ticket,
        )  # fmt: skip
        await listener.start(config.listen.host, config.listen.node_port)
        # These do not wait for the API: this server may lead before its modules are loaded. The
        # votes of a peer are accepted only after the detector has stored its stamp.
        services.api_url = f"http{'' if encryption is None else 's'}://{config.advertised}"
        replica, *early = self._tasks.start(
            self._replica.run(),
            self._rollback_detector.run(self._peers.send_stamp),
            self._keys.run(),
            stop_at_report(self._generation),
            in_background("writing reports", services.report_writer.run),
            in_background("offering partitions", services.offer_partitions),
            in_background("the scheduler", services.leadership.run),
            in_background("reporting workers that are cut off", self._handover.run),
        )
        try:
            api = await self._open_api()
        except BaseException as error:
            on_stop(str(error))
            self._peers.send_stopping(error if isinstance(error, Exception) else None)
            for task in early:
                task.cancel()
            # The replica has to end before the ledger and the log are closed.
            await _stop_replica(replica)
            raise
        garbage_collector.end_start(is_server=True)
        self._passages.to_api = api.adopt
        ca = None if encryption is None else encryption.ca
        publish = partial(discovery.publish, config.state, api.url, pid=os.getpid(), ca=ca)
        keep_stored(self._token, publish)
        running = self._tasks.start(
            in_background(
                "deleting old runs", lambda: services.retention.run(release_unused_memory)
            ),
            services.run_log_store(),
            services.run_experiments(),
            in_background("fetching missing blobs", self._blob_repair.run),
            self._audit.run(),
            self._audit.compare_copy(self._peers.is_connected),
            self._lender.run(),
            watch_folder(self._generation, check_keys),
            lifecycle.report_ready(api.url, ready, waits),
            lifecycle.stop_when_removed(self._replica.wait_until_removed()),
            lifecycle.stop_when_removed(self._peers.removed),
            in_background("announcing the address", lifecycle.announce_address),
            api.run(),
            services.run_gateway(),
            in_background("ordering callbacks", self._callbacks.run),
            in_background("sharing the keys of secrets", services.vault.keys.share),
            in_background("freeing the space of deletions", services.released_blobs.run),
            in_background("maintaining the bucket", self._bucket.run),
            in_background("handing over for the bucket", self._bucket_handover.run),
            self._upkeep.run(),
            in_background("watching the disk", self._disk_alert.run),
            in_background("watching what expires", self._expiries.run),
            in_background("sending alerts", services.alert_sender.run),
            *([] if encryption is None else [encryption.run()]),
        )
        (registration,) = self._tasks.start(
            lifecycle.keep_registered(self._problems, services.gateway_at)
        )
        loop_blocks = LoopBlocks()
        try:
            await self._tasks.wait_for_failure()
        finally:
            loop_blocks.stop()
            clear_cancellation()
            on_stop(str(self._tasks.failure or ""))
            self._peers.send_stopping(self._tasks.failure)
            registration.cancel()
            await asyncio.wait([registration])
            discovery.withdraw(config.state, api.url, os.getpid())
            services.leadership.stop()
            if self._tasks.failure is None:
                await services.alert_sender.finish()
                await lifecycle.transfer_leadership()
            services.run_notifier.close()
            self._keys.close()
            self._keep_alives.close()
            await api.stop()
            if streams is not None:
                streams.close()
            await listener.close()
            self._passages.close()
            for task in (*early, *running):
                task.cancel()
            await _stop_replica(replica)

    async def _open_api(self) -> ApiServer:
        """Starts the HTTP API. Its modules are loaded on a thread after the election of a leader,
        which would otherwise wait for the interpreter's lock."""
        with contextlib.suppress(TimeoutError, Stopped):  # `run` reports why the replica has ended
            async with asyncio.timeout(LEADER_TIMEOUT_S):
                await self._replica.wait_for_leader()
        await asyncio.to_thread(import_module, "grampus.api.app")
        encryption = self._encryption
        api = self._services.make_api(
            tls=None if encryption is None else encryption.context,
            cluster=RaftCluster(
                self._controller,
                self._bucket.snapshots,
                make_token_admin(
                    self._identity, self._replica, self._connections.loop_reader,
                    self._services.clock,
                ),
                LedgerChecks(self._audit, lambda: self._replica.members),
                lambda: self._replica.leader_changes,
                self._blob_repair.check,
            ),
            blobs=self._bucket.blobs,
            storage=self._bucket,
            expiries=self._expiries,
            upkeep=self._all_upkeep,
            keys=self._keys,
            keep_alive=self._keep_alives.keep_alive,
            clock_is_own=self._services.status.leads,
            leader_silence_ms=lambda: self._replica.leader_silence_ms,
        )  # fmt: skip
        self._upkeep.watches = api.watch_usage
        await api.start()
        return api

    def _read_member_load(self, name: str) -> MemberLoad | None:
        """Returns the load that a server has published in its key, or None."""
        _, found = self._connections.key_readers.get(server_key(name))
        if found is None:
            return None
        try:
            about = msgspec.json.decode(found.value, type=About)
        except msgspec.MsgspecError:
            return None  # any user may write this key
        copies_logs = about.copies_logs or self._services.is_log_repair_due(about.log_holders)
        return MemberLoad(
            about.cpu, about.memory, about.lacks, about.refuses_logs, copies_logs, about.detours
        )

    def _find_cause(self, error: Exception) -> Exception:
        """Returns the error that made the replica end, if `error` is only a consequence of it.

        A component that uses the replica may fail before the replica reports its own error."""
        failure = self._replica.failure
        if isinstance(error, Stopped | OutcomeUnknown) and isinstance(failure, Exception):
            error = failure
        if isinstance(error, NotMember) and str(error) == ROLLED_BACK:
            # This folder must not vote any more, so each further start is refused as well.
            self._rollback_detector.disable_folder()
            return NotMember(with_advice(ROLLED_BACK, self._identity.me.name))
        return error


async def _stop_replica(replica: asyncio.Task[None]) -> None:
    if not replica.cancelling():
        # After a failure the task group has cancelled it already. A second cancel would end it
        # before its threads have closed the ledger and the log.
        replica.cancel()
    await asyncio.wait([replica])
