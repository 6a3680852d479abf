"""Constructs the components of a node that execute runs: scheduler, worker connections, HTTP API.

`grampus up` and each server of a cluster use it. Every server has all of these services, but the
scheduler runs and workers are connected only while the server leads.
"""

from __future__ import annotations

import asyncio
import os
import re
import ssl
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from grampus.api.backend import Backend, BlobStore, Cluster, Expiries, Storage
from grampus.api.run_counts import RunCounts
from grampus.api.run_notifier import RunNotifier
from grampus.api.topic_listeners import TopicListeners
from grampus.auth.node_token import NodeToken
from grampus.clock import Clock, SystemClock
from grampus.cluster.client_side.server_selection import Directory
from grampus.cluster.server_side.server import ClusterServer
from grampus.config import Config, Listen
from grampus.consensus.interfaces import Listener, Replica
from grampus.domain.datasets.records import SPOOL_FOLDER
from grampus.errors import Refused
from grampus.gateway.core.forwarded import Sender, TrustedProxies
from grampus.ledger.homes.queries import find_deleted
from grampus.ledger.keys.queries import KeyQueries
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.workers.kept_attempts import advice_on_kept
from grampus.ledger.runs.queries.workers.worker_sessions import slots_of_ended
from grampus.ledger.services.queries.page_scopes import list_scoped_endpoints
from grampus.ledger.services.queries.requests import list_retiring
from grampus.ledger.services.queries.services import list_wanted
from grampus.ledger.services.queries.views import EndpointView, ScaledService
from grampus.processes.gateway import ServerGateway
from grampus.processes.ledger_connections import LedgerConnections
from grampus.processes.self_description import describe_node
from grampus.processes.supervised_tasks import in_background
from grampus.protocol import Hello
from grampus.rpc.address import host_and_port
from grampus.scheduler.core.traffic import TrafficCounts
from grampus.scheduler.deadline_driver import DeadlineDriver
from grampus.scheduler.driver import SchedulerDriver
from grampus.scheduler.health.board import HealthBoard
from grampus.scheduler.health.driver import HealthDriver
from grampus.scheduler.health.storage_watch import StorageWatch
from grampus.scheduler.leadership import LeaderService, Leadership
from grampus.scheduler.notification_driver import NotificationDriver
from grampus.scheduler.restarted_service import ENDS_LEADERSHIP, restarted
from grampus.scheduler.retention import Retention
from grampus.scheduler.retiring_driver import RetiringDriver
from grampus.scheduler.scaling_driver import ScalingDriver
from grampus.scheduler.service_update_driver import ServiceUpdateDriver
from grampus.scheduler.spread_driver import SpreadDriver
from grampus.scheduler.starts.backfill_driver import BackfillDriver
from grampus.scheduler.starts.event_driver import EventDriver
from grampus.scheduler.starts.follower_driver import FollowerDriver
from grampus.scheduler.starts.link_driver import LinkDriver
from grampus.scheduler.starts.schedule_driver import ScheduleDriver
from grampus.scheduler.state_loader import StateLoader
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.scheduler.work.background_work import WorkKey
from grampus.scheduler.work.look_driver import LookDriver
from grampus.scheduler.work.sub_run_driver import SubRunDriver
from grampus.scheduler.work.wait_driver import WaitDriver
from grampus.scheduler.work.wake_driver import WakeDriver
from grampus.scheduler.work.work_driver import WorkDriver
from grampus.scheduler.workers.assignments import AssignmentBuilder
from grampus.scheduler.workers.blob_handler import BlobHandler
from grampus.scheduler.workers.connections import WorkerConnections
from grampus.scheduler.workers.departures import Departures
from grampus.scheduler.workers.endpoint_contexts import EndpointContexts
from grampus.scheduler.workers.ephemeral_workers import EphemeralWorkerDriver
from grampus.scheduler.workers.gang_warnings import GangWarnings
from grampus.scheduler.workers.package_pins import PackagePins
from grampus.scheduler.workers.power_cut_warnings import PowerCutWarnings
from grampus.scheduler.workers.reports import ReportWriter
from grampus.scheduler.workers.task_inputs import read_invocation
from grampus.scheduler.workers.unlisted_files import UnlistedTotals
from grampus.server.alerts.delivery import Delivery
from grampus.server.alerts.heartbeat_calls import HeartbeatDriver
from grampus.server.alerts.sender import NotificationSender
from grampus.server.alerts.workflow_runs import AlertRuns
from grampus.server.api_backend.clock_status import ForwardedClockStatus
from grampus.server.api_backend.explain import ForwardedExplainer, LocalExplainer
from grampus.server.api_backend.leader import LeaderClient
from grampus.server.api_backend.logs import (
    LOG_TIMEOUT_S,
    LOG_TIMEOUT_WITH_COPIES_S,
    FolderLogs,
    ForwardedLogs,
    LocalLogs,
)
from grampus.server.api_backend.node_status import NodeStatus
from grampus.server.api_backend.traffic import ForwardedTraffic
from grampus.server.api_backend.visits import forward_visit
from grampus.server.api_backend.workers import ForwardedWorkers
from grampus.server.diagnostics.collector import Collector
from grampus.server.maintenance.orphaned_interpreters import OrphanedInterpreters
from grampus.server.maintenance.released_blobs import ReleasedBlobs
from grampus.server.node_port.command_calls import CommandCalls
from grampus.server.preflight.driver import PreflightDriver
from grampus.server.preflight.recent import gather_recent
from grampus.server.records.keeper import RecordKeeper
from grampus.server.records.model_inputs import ModelInputs
from grampus.server.task_logs.async_store import AsyncLogStore
from grampus.server.task_logs.disk_store import DiskLogStore
from grampus.server.task_logs.limits import folder_bytes
from grampus.server.task_logs.reader import LogCopies
from grampus.server.task_logs.receiver import LogReceiver
from grampus.server.task_logs.repair import LogRepair, Membership
from grampus.server.vault.vault import Vault
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_uploads import BlobFiles
from grampus.storage.machine_id import boot_id
from grampus.system.side_work import keep_running, log_failure
from grampus.worker.output.log_times import LogTimes
from grampus.worker.output.logs import AttemptLogs

if TYPE_CHECKING:
    from grampus.api.http.listener import ApiServer
    from grampus.server.upkeep.all_servers import AllServers
    from grampus.server.upkeep.service import Upkeep


class LeaderServices:
    """Components of one node that execute runs. The constructor starts none of them: the owner runs
    `report_writer`, `leadership`, `retention` and others."""

    def __init__(
        self,
        config: Config,
        cluster: str,
        replica: Replica,
        connections: LedgerConnections,
        blobs: LocalBlobStore,
        *,
        token: NodeToken,
        accepts_worker: Callable[[Hello], bool],
        blob_handler: BlobHandler,
        logs_of: tuple[str, str],
        leader: LeaderClient,
        make_services: Callable[[], Sequence[LeaderService]],
        background_tasks: Sequence[Callable[[], Coroutine[Any, Any, None]]] = (),
        directory: Directory | None = None,
        log_peers: Membership | None = None,
        clock: Clock | None = None,
    ) -> None:
        """`token` is the API token. `accepts_worker` checks the credential in the Hello of a
        worker. `logs_of` is the id of the data folder, and the name of the worker that runs in it
        or "". `make_services` returns the services that run during one leadership in addition to
        the usual ones, and `background_tasks` are started again for each leadership. `log_peers` is
        None if the output of attempts is stored by the workers only."""
        self._config = config
        self._cluster = cluster
        self._token = token
        self._api: ApiServer | None = None
        #: URL of the API that tasks get until the API is open. An owner whose scheduler runs before
        #: that has to set it.
        self.api_url = ""
        self._directory = directory
        self.command_calls = CommandCalls()
        self._gateway = ServerGateway(
            config, cluster, token, self._list_endpoints, self._list_wanted, SystemClock()
        )
        self._gateway.list_retiring = partial(connections.run_readers.query, list_retiring)
        replica.subscribe(_contained("waking the gateway", self._gateway.on_commit))
        self.read_recent = self._gateway.read_recent
        self._traffic_counts = TrafficCounts()
        self._replica = replica
        self._connections = connections
        self._blobs = blobs
        #: `make_api` replaces it by a store that also fetches blobs from the other servers.
        self._all_blobs: BlobStore = BlobFiles(blobs)
        self._leader = leader
        self._peers = log_peers
        self.clock = TrustedClock(clock or SystemClock(), config.data / "clock.json", boot_id())
        self.run_notifier = RunNotifier()
        self.listeners = TopicListeners(config.name)
        self._run_counts = RunCounts()
        #: Why the leader cannot do its work for tasks.
        self._work_delays: dict[WorkKey, str] = {}
        self.proposer = Proposer(replica)
        queries = RunQueries(connections.loop_reader, GraphCache())
        self.health = HealthBoard(config.name, queries, self.clock)
        replica.subscribe(_contained("following the conditions", self.health.on_commit))
        #: Secrets and connections; the owner runs `vault.keys.share`.
        self.vault = Vault(config.data, queries, self.proposer, self.clock)
        alert_runs = AlertRuns(self.proposer, connections.run_readers, self.clock)
        delivery = Delivery(cluster, self.vault, self.clock, self._console_url, alert_runs.start)
        #: Sends alerts; the owner runs it.
        self.alert_sender = NotificationSender(
            self.proposer, connections.run_readers, self.clock, delivery.deliver
        )
        self.report_writer = ReportWriter(self.proposer, self.clock)
        self.report_writer.check_unlisted = UnlistedTotals(queries).check
        self.report_writer.has_version = queries.has_version
        attempts = config.data / "worker" / "attempts"
        self._log_store: AsyncLogStore | None = None
        self._log_repair: LogRepair | None = None
        self._log_folder = config.log_folder(logs_of[0])
        self.log_copies: LogCopies | None = None
        receiver: LogReceiver | None = None
        if log_peers is not None:
            store = self._log_store = AsyncLogStore(
                self._log_folder,
                SystemClock(),
                data=config.data,
                checksums=lambda: True,
            )
            replica.subscribe(_contained("deleting logs", store.on_commit))
            self._log_repair = LogRepair(store, log_peers, SystemClock())
            self.log_copies = LogCopies(store, log_peers, attempts)
            receiver = LogReceiver(store, log_peers, connections.run_readers, SystemClock())
        self.workers = WorkerConnections(
            config.name, cluster, accepts_worker, self.proposer, self.report_writer, blob_handler,
            self.clock, directory, receiver, self._find_deleted,
            partial(slots_of_ended, connections.loop_reader),
            Departures(self.proposer, queries, self.clock),
            PackagePins(self.proposer, queries, self.clock),
            power_cuts=PowerCutWarnings(self.proposer, connections.run_readers, self.clock),
            gangs=GangWarnings(queries),
        )  # fmt: skip
        #: Returns sentences about unreachable workers that keep attempts.
        self.advice_on_kept = partial(advice_on_kept, connections.loop_reader, queries.graphs)
        self.health.sources.append(self.workers.unisolated.conditions)
        self.leadership = self.workers.leadership = self._make_leadership(
            make_services, background_tasks
        )
        self.report_writer.propose = self.leadership.propose_reports
        self.report_writer.on_acknowledged = self.workers.on_acknowledged
        reads = connections.run_readers
        self.retention = Retention(
            self.proposer, reads, blobs, self.clock, config.retention,
            self.leadership.held.is_set,
        )  # fmt: skip
        self.released_blobs = ReleasedBlobs(
            blobs, reads, replica.read_barrier, self.clock, self.retention.complete_deletions
        )
        self.status = NodeStatus(replica, self.leadership, self.workers)
        self.diagnostics = Collector(
            config.name, partial(describe_node, config), replica, self.workers, token,
            self.vault.all_secret_texts,
            lambda: {
                "not_ready": self.status.not_ready_reason(),
                "conditions": self.health.conditions(),
            },
        )  # fmt: skip
        self.traffic = ForwardedTraffic(self.status, self._traffic_counts, leader, SystemClock())
        folder, worker = logs_of
        own_logs = FolderLogs(folder, worker, AttemptLogs(attempts), LogTimes(attempts))
        self.logs = LocalLogs(
            reads, self.workers, own_logs,
            LOG_TIMEOUT_S if log_peers is None else LOG_TIMEOUT_WITH_COPIES_S,
        )  # fmt: skip
        self.explainer = LocalExplainer(
            connections.api_readers,
            lambda: self.leadership.scheduler,
            self.logs.read,
            self.clock,
            self._work_delays,
        )
        replica.subscribe(_contained("notifying clients", self.run_notifier.on_commit))
        replica.subscribe(_contained("counting runs", self._run_counts.on_commit))

    def _list_servers(self) -> list[str]:
        """Returns HOST:PORT of the API of each member."""
        nodes = () if self._directory is None else self._directory.servers()
        return [str(Listen.of_nodes(*host_and_port(each))) for each in nodes]

    def _server_names(self) -> list[str]:
        if self._peers is None:
            return [self._config.name]
        return sorted(self._peers.name_of(id) for id in self._peers.members())

    def _make_leadership(
        self,
        make_services: Callable[[], Sequence[LeaderService]],
        background_tasks: Sequence[Callable[[], Coroutine[Any, Any, None]]],
    ) -> Leadership:
        connections, graphs = self._connections, GraphCache()
        queries = RunQueries(connections.loop_reader, graphs)
        state_loader = StateLoader(connections.leader_reader, graphs)
        contexts = EndpointContexts(
            self._token,
            KeyQueries(connections.loop_reader),
            lambda: self.api_url if self._api is None else self._api.url,
            self.clock.ticks,
        )
        self.workers.api_urls = contexts.servers

        def make_driver() -> SchedulerDriver:
            self.clock.on_leadership_begin(queries.newest_time())
            assignments = AssignmentBuilder(
                queries,
                self._blobs.put,
                contexts,
                self.clock.now,
                self.vault,
                lambda: self.workers.registrations,
            )
            return SchedulerDriver(
                self.proposer,
                state_loader,
                assignments,
                self.workers,
                self.clock,
                connections.run_readers,
            )

        return Leadership(
            self._config.name, self._replica, self.proposer, self.clock,
            make_driver=make_driver,
            disconnect_workers=self.workers.disconnect_all,
            make_services=partial(restarted, lambda: [
                ScheduleDriver(self.proposer, connections.run_readers, self.clock),
                DeadlineDriver(self.proposer, connections.run_readers, self.clock),
                ServiceUpdateDriver(
                    self.proposer, connections.run_readers, self.clock, self._traffic_counts
                ),
                PreflightDriver(
                    self.proposer, connections.run_readers, self.clock, lambda: self._all_blobs,
                    lambda: self._token.endpoint_key, self._gateway.ask,
                    partial(gather_recent, self.read_recent, self._peers), self._traffic_counts,
                ),
                ScalingDriver(
                    self.proposer, connections.run_readers, self.clock, self._traffic_counts.scaler,
                    self._server_names,
                ),
                RetiringDriver(
                    self.proposer, connections.run_readers, self.clock,
                    self._traffic_counts.retirements, self._server_names,
                ),
                SpreadDriver(self.proposer, connections.run_readers, self.clock),
                OrphanedInterpreters(
                    self.proposer, connections.run_readers, self.clock,
                    self._config.lost_kernel_timeout,
                ),
                HealthDriver(
                    self.proposer, connections.run_readers, self.clock, self.workers, self.health,
                    self._config.alert_delay,
                    StorageWatch(
                        self._config.name, self._blobs, connections.run_readers, self.clock,
                        self.leadership.add_inputs,
                    ),
                ),
                EphemeralWorkerDriver(
                    self.proposer, connections.run_readers, self.clock,
                    lambda: core.workers if (core := self.leadership.scheduler) else {},
                ),
                NotificationDriver(
                    self.proposer, connections.run_readers, self.clock, self.alert_sender
                ),
                EventDriver(
                    self.proposer, connections.run_readers, self.clock,
                    lambda hash, pieces: self._all_blobs.put(hash, pieces),
                ),
                BackfillDriver(self.proposer, connections.run_readers, self.clock),
                FollowerDriver(self.proposer, connections.run_readers, self.clock),
                LinkDriver(self.proposer, connections.run_readers, self.clock),
                WorkDriver(
                    self.proposer, connections.run_readers, self.clock, queries,
                    lambda: self._all_blobs,
                    lambda *commands: self.leadership.propose_reports(*commands),
                    self._work_delays,
                ),
                WaitDriver(self.proposer, connections.run_readers, self.clock),
                WakeDriver(self.proposer, connections.run_readers, self.clock),
                LookDriver(self.proposer, connections.run_readers, self.clock),
                SubRunDriver(self.proposer, connections.run_readers, self.clock),
                HeartbeatDriver(
                    self.proposer, connections.run_readers, self.clock, self.vault,
                    lambda: self.leadership.confirm_leadership(),
                ),
                *make_services(),
            ]),
            background_tasks=[
                *background_tasks,
                lambda: keep_running(
                    "checking heartbeats", self.workers.heartbeats.run, ENDS_LEADERSHIP
                ),
                lambda: keep_running(
                    "answering keep-alives", self.workers.keep_alives.run, ENDS_LEADERSHIP
                ),
            ],
        )  # fmt: skip

    async def offer_partitions(self) -> None:
        await self.report_writer.offer_long_lists(lambda hash: self._all_blobs.open(hash))

    def make_api(
        self,
        *,
        tls: ssl.SSLContext | None,
        cluster: Cluster,
        blobs: BlobStore,
        storage: Storage,
        expiries: Expiries,
        upkeep: Upkeep | AllServers,
        keys: ClusterServer,
        keep_alive: Callable[[int], Awaitable[None]],
        clock_is_own: Callable[[], bool],
        leader_silence_ms: Callable[[], int] = lambda: 0,
    ) -> ApiServer:
        """Returns the HTTP API, which is not started yet. `clock_is_own` returns True if schedules
        fire by the clock of this server."""
        # Imported here, because a server loads these modules on a thread while Raft elects a
        # leader.
        from grampus.api.app import create_app
        from grampus.api.experiments.journal import Journal
        from grampus.api.http.listener import ApiServer

        self._all_blobs = blobs
        listen, status, leader = self._config.listen, self.status, self._leader
        proxies = TrustedProxies(self._config.trusted_proxies)
        visit = partial(forward_visit, status, self.workers, leader)
        self._gateway.opened_ports.visit = self.command_calls.visit = visit
        backend = Backend(
            propose=self.proposer.propose,
            reads=self._connections.api_readers,
            blobs=blobs,
            storage=storage,
            expiries=expiries,
            upkeep=upkeep.reports,
            ask_upkeep=upkeep.ask,
            read_log=ForwardedLogs(status, self.logs, leader, SystemClock(), self.log_copies),
            explain=ForwardedExplainer(status, self.explainer, leader),
            connected_workers=ForwardedWorkers(status, leader),
            read_room=ForwardedWorkers(status, leader).read_room,
            status=status,
            conditions=self.health.conditions,
            clock=self.clock,
            clock_status=ForwardedClockStatus(clock_is_own, self.clock, leader),
            entropy=os.urandom,
            cluster=cluster,
            keys=keys,
            keep_alive=keep_alive,
            vault=self.vault,
            barrier=self._replica.read_barrier,
            unheard=leader_silence_ms,
            gateway=self._gateway.status,
            visit=visit,
            connect_command=self.command_calls.connect,
            listeners=self.listeners,
            opened_ports=self._gateway.opened_ports,
            ask_service=self._gateway.ask,
            traffic=lambda: self._gateway.traffic,
            service_traffic=self.traffic,
            read_invocation=lambda run, task: self._connections.api_readers.query(
                read_invocation, run, task
            ),
            run_counts=self._run_counts,
            log_bytes=lambda: folder_bytes(self._log_folder),
            collect_diagnostics=self.diagnostics.collect,
            notes_limit=self._config.notes_limit,
            list_servers=self._list_servers,
            url=self._config.url,
            find_client=lambda peer, told: proxies.find_sender(Sender(peer, "", ""), told).address,
        )
        self._journal = Journal(backend, self._config.data / "mlflow")
        app = create_app(
            backend, self.run_notifier, token=self._token, listen=listen.host,
            token_file=str(self._config.data / "token"), cluster_id=self._cluster,
            journal=self._journal,
        )  # fmt: skip
        self._api = ApiServer(app, listen.host, listen.port, tls, self._config.advertise)
        self._gateway.tls = tls is not None
        return self._api

    async def run_experiments(self) -> None:
        """Maintains experiments until it is cancelled. Call `make_api` first."""
        from grampus.api.experiments.upkeep import keep_up

        retention, is_leading = self._config.experiment_retention, self.leadership.held.is_set
        await in_background(
            "keeping experiments", partial(keep_up, self._journal, retention, is_leading)
        )

    async def run_log_store(self) -> None:
        """Maintains the copies of attempt logs on this server, until it is cancelled."""
        store, repair = self._log_store, self._log_repair
        if store is not None and repair is not None:
            try:
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(in_background("measuring free space", store.watch_space))
                    tasks.create_task(in_background("copying logs", repair.run))
                    reads, barrier = self._connections.run_readers, self._replica.read_barrier
                    await in_background("deleting old logs", partial(store.run, reads, barrier))
            finally:
                store.close()

    async def drop_damaged_logs(self) -> None:
        """Removes the damaged files with copies of logs."""
        if self._log_store is not None:
            with suppress(Refused):  # It continues after the timeout.
                await self._log_store.call(DiskLogStore.drop_damaged)

    def gateway_at(self, host: str) -> str | None:
        """Returns the URL of this server's gateway, or None if it has none that works. Call
        `make_api` first."""
        status = self._gateway.status()
        if status.problem or not status.port:
            return None
        scheme = "https" if status.tls else "http"
        return status.public_url or f"{scheme}://{Listen(host, status.port)}"

    def log_problems(self) -> dict[str, object]:
        """Returns the fields of `monitor.About` about copies of logs on this server."""
        return {
            "refuses_logs": self._log_store is not None and not self._log_store.has_room,
            "copies_logs": self._log_repair is not None and self._log_repair.is_pending,
            "log_holders": () if self._log_repair is None else tuple(self._log_repair.holders),
        }

    def is_log_repair_due(self, holders: Sequence[str]) -> bool:
        """Returns True if a server that has published these `log_holders` has to copy logs."""
        return self._log_repair is not None and self._log_repair.is_due_after(holders)

    @property
    def gateway(self) -> ServerGateway:
        return self._gateway

    def leave_gateway_behind(self) -> None:
        self._gateway.leave_behind()

    async def run_gateway(self) -> None:
        """Runs the gateway as soon as there are endpoints, until it is cancelled. Call `make_api`
        first."""
        assert self._api is not None
        logins = self._api.logins
        self._gateway.on_traffic = self.traffic.on_report
        self._gateway.read_access = self._api.access_for_gateways
        self._gateway.find_caller = self._api.find_caller
        self._gateway.console_url = self._console_url
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(in_background("reporting traffic", self.traffic.run))
            tasks.create_task(in_background("watching ports", self._gateway.opened_ports.run))
            tasks.create_task(in_background("storing records", self._keep_records))
            await self._gateway.run(lambda code: logins.use_gateway_code(code, self.clock.now()))

    async def _keep_records(self) -> None:
        reads, blobs = self._connections.run_readers, self._all_blobs
        inputs = ModelInputs(reads, blobs, lambda: self._token.endpoint_key, self._gateway.ask)
        await RecordKeeper(
            self._config.name, self._config.data / SPOOL_FOLDER, self.proposer, reads, blobs,
            self.clock, self.leadership.held.is_set, inputs.find,
        ).run()  # fmt: skip

    async def _find_deleted(self, runs: list[str]) -> list[str]:
        """Returns those of `runs` that do not exist any more."""
        # After the barrier, the ledger of this server has every run of which a worker has files.
        await self._replica.read_barrier()
        return await self._connections.run_readers.query_with_retries(find_deleted, runs)

    def _console_url(self) -> str:
        """Returns the address of the console for messages; "" before the API has started."""
        if self._config.url is not None:
            return self._config.url
        if self._api is None:
            return ""
        # A browser cannot open an address that stands for all addresses of this machine.
        return re.sub(r"//(0\.0\.0\.0|\[::\])(?=:)", f"//{self._config.name}", self._api.url)

    async def _list_endpoints(self) -> list[EndpointView]:
        return await self._connections.run_readers.query(list_scoped_endpoints)

    async def _list_wanted(self) -> dict[str, int | ScaledService | None]:
        return await self._connections.run_readers.query(list_wanted)


def _contained(what: str, listener: Listener) -> Listener:
    """Returns a listener whose exceptions do not reach the code that applies the log."""

    def on_commit(index: int, events: Sequence[object]) -> None:
        try:
            listener(index, events)
        except Exception as error:
            log_failure(what, error)

    return on_commit
