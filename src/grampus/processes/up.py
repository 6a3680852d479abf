"""Runs the process of `grampus up`: a server and a worker in one process. The warden is a process
of its own.

The components start in this order: data folder, ledger and log, scheduler, ports, worker. `ready`
is called when the worker has its first worker session. They stop in the reverse order: no new
attempts start, running attempts get their grace period, their last reports are committed, then
everything is closed.
"""

from __future__ import annotations

import asyncio
import contextlib
import hmac
import logging
import os
import secrets
import socket
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.cluster.server_side.key_handler import KeyHandler
from grampus.cluster.server_side.lane_router import LaneRouter
from grampus.cluster.server_side.server import ClusterServer
from grampus.config import Config, Listen
from grampus.consensus.initial_members import read_initial_members
from grampus.consensus.membership.conditions import disk_conditions
from grampus.consensus.single_node.log_writer import SWITCH_INTERVAL_S
from grampus.consensus.single_node.replica import SingleNodeReplica
from grampus.domain.health.disks import low_disk
from grampus.domain.scalars.loopback import is_local_host
from grampus.domain.workbench import WorkerKernels, kernels_key
from grampus.errors import FolderError, GrampusError
from grampus.ledger import versions
from grampus.ledger.ledger import Ledger
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import EndWorkerSession
from grampus.ledger.runs.queries.workers.worker_sessions import live_sessions, newest_worker_name
from grampus.ledger.writes.commands import stamp_writes
from grampus.processes.exit_reason import exit_error
from grampus.processes.exit_timer import ExitTimer
from grampus.processes.leader_services import LeaderServices
from grampus.processes.ledger_connections import LedgerConnections
from grampus.processes.node_token import (
    follow_node_token,
    keep_stored,
    read_renewals,
    write_token_file,
)
from grampus.processes.self_description import describe_node
from grampus.processes.supervised_tasks import SupervisedTasks, clear_cancellation, in_background
from grampus.processes.up_options import remember_options
from grampus.protocol import HELLO_FRAME, HELLO_TIMEOUT, Hello, Message
from grampus.rpc.server import Server
from grampus.rpc.wire.codec import Codec
from grampus.scheduler.version_upgrade import VersionUpgrade
from grampus.scheduler.workers.connections import StandaloneDirectory
from grampus.sdk.http import discovery
from grampus.server.api_backend.leader import NoLeaderClient
from grampus.server.api_backend.members import StandaloneCluster
from grampus.server.backups.shelf import FOLDER as BACKUPS
from grampus.server.bootstrap.node_tokens import SEED_FILE, StandaloneTokens
from grampus.server.bootstrap.restored_node import forget_founder
from grampus.server.bucket.blobs import SingleDisk
from grampus.server.bucket.service import BucketService
from grampus.server.bucket.transfers import Transfers
from grampus.server.maintenance.blob_survey import BlobSurvey
from grampus.server.maintenance.disk_alert import DiskAlert
from grampus.server.maintenance.expiry_watch import ExpiryWatch
from grampus.server.maintenance.standalone_files import StandaloneFiles
from grampus.server.maintenance.standalone_listing import StandaloneListing
from grampus.server.repair.ledger_care import read_facts
from grampus.server.repair.secret_sums import check_secrets
from grampus.server.repair.single_node import open_ledger, without_other_copy
from grampus.server.repair.watch import stop_at_report, watch_folder
from grampus.server.upkeep.service import Upkeep
from grampus.storage import secret_file
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.data_folder import ENTROPY, DataFolder
from grampus.storage.generation import Generation
from grampus.storage.machine_id import machine_id
from grampus.storage.sqlite.errors import Damaged
from grampus.system import garbage_collector
from grampus.system.disk_space import free_and_reserve
from grampus.system.side_work import contained
from grampus.system.user_folders import home_folder
from grampus.system.worker_settings import NONE
from grampus.worker.driver import Worker
from grampus.worker.installed_kernels import account_id, installed_kernels
from grampus.worker.offer import Offer
from grampus.worker.release.keeper import ReleaseKeeper, keep_release
from grampus.worker.teams.trusted_work import TrustedWork

if TYPE_CHECKING:
    from grampus.api.http.listener import ApiServer
    from grampus.server.maintenance.tls import ServerTls

log = logging.getLogger("grampus.up")

#: Length of a new secret, in random bytes.
SECRET_BYTES = 24
#: File in the data folder with the credential that workers show to this node.
WORKER_CREDENTIAL = "worker-credential"
#: The node port serves only workers of this machine, so it listens on the loopback address.
LOOPBACK = "127.0.0.1"


async def run_up(config: Config, ready: Callable[[str], None], *, detach: asyncio.Event) -> None:
    """Runs a node until it is cancelled, then stops it in order and raises CancelledError. `ready`
    is called with the URL of the API.

    If `detach` is set, or after a failure, running attempts continue, and the next start takes them
    over. Raises FolderError, Refused or another GrampusError when the node cannot start or
    continue. If the disk hangs during the stop, an `ExitTimer` ends the process."""
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    try:
        await _run_node(config, ready, detach)
    except* Damaged as errors:
        error = exit_error(errors)
        assert isinstance(error, Damaged)
        is_alone = read_facts(config.data) is None  # It may be the folder of a cluster's server.
        raise (without_other_copy(config, error) if is_alone else error) from errors


async def _run_node(config: Config, ready: Callable[[str], None], detach: asyncio.Event) -> None:
    async with contextlib.AsyncExitStack() as stack:
        node = await StandaloneNode.open(config, stack)
        try:
            async with asyncio.TaskGroup() as group:
                await node.run(group, ready, detach)
        except* (GrampusError, OSError) as errors:
            raise exit_error(errors) from errors


class StandaloneNode:
    """Node of `grampus up`: it is the only server of its cluster, and has a worker."""

    def __init__(
        self,
        config: Config,
        folder: DataFolder,
        ledger: Ledger,
        replica: SingleNodeReplica,
        connections: LedgerConnections,
        keys: ClusterServer,
        release: ReleaseKeeper,
    ) -> None:
        self._release = release
        self._config = config
        self._replica = replica
        self._connections = connections
        self._keys = keys
        self._blobs = LocalBlobStore(config.data / "blobs")
        secret_files = ("token", SEED_FILE, WORKER_CREDENTIAL)
        check_secrets(config.data, secret_files)
        # Shown by the worker of this node, and by workers that join with a copy of the file.
        self._credential = read_or_create_secret(config.data / WORKER_CREDENTIAL)
        renewals = read_renewals(connections.loop_reader)
        if not (config.data / "token").exists():
            # Deleting the file replaces the token, also after a renewal.
            (config.data / SEED_FILE).unlink(missing_ok=True)
        stored = read_or_create_secret(config.data / "token")
        tokens = StandaloneTokens(config.data, stored, bool(renewals))
        self._token = follow_node_token(tokens.derive, renewals, replica)
        # The first token is not written again: its file may be mounted read-only.
        keep_stored(self._token, partial(write_token_file, config.data, unless=stored))
        keep_stored(self._token, lambda _: check_secrets(config.data, secret_files))
        history = folder.identity.bucket_folder(ledger.history or folder.identity.history)
        self._trusted_work = TrustedWork(config, config.data / BACKUPS, f"{history}/{BACKUPS}")
        self._cluster_id, self._folder_id = folder.identity.cluster, folder.identity.node
        self._disk_alert = DiskAlert(
            self._blobs, connections.run_readers, Proposer(replica), SystemClock(), config.name
        )
        self._expiries = ExpiryWatch(connections.run_readers, Proposer(replica), SystemClock())
        transfers = Transfers(
            self._blobs, connections.run_readers, Proposer(replica), SystemClock(),
            history, config.bucket_file,
        )  # fmt: skip
        self._bucket: BucketService = BucketService(
            transfers, SingleDisk(self._blobs), config.data / "snapshots", ledger.snapshot,
            server=config.name, cache_limit=config.bucket_cache,
            leads=lambda: True, clock_doubt=lambda: self._services.clock.doubt,
        )  # fmt: skip
        self._services = LeaderServices(
            config, self._cluster_id, replica, connections, self._blobs,
            token=self._token,
            accepts_worker=self._accepts_worker,
            blob_handler=self._bucket.blob_handler,
            logs_of=(self._folder_id, config.name),
            leader=NoLeaderClient(),
            make_services=lambda: [
                VersionUpgrade(
                    replica, self._services.clock, lambda: ledger.apply_version, versions.newest
                )
            ],
            background_tasks=[
                lambda: in_background("deleting old runs", self._services.retention.run)
            ],
        )  # fmt: skip
        self._upkeep = Upkeep(
            config, self._cluster_id, self._folder_id, transfers,
            fetch=SingleDisk(self._blobs).fetch, drop_damaged_logs=self._services.drop_damaged_logs,
        )  # fmt: skip
        health = self._services.health
        health.sources.append(self._upkeep.conditions)
        self._disk_alert.on_shortage = self._services.released_blobs.hurry
        health.sources.append(lambda: low_disk(config.name, self._disk_alert.space))
        health.sources.append(lambda: disk_conditions({config.name: replica.disk_report_ms}))
        health.local_sources.append(lambda: disk_conditions({config.name: replica.disk_report_ms}))
        survey = BlobSurvey(self._blobs, connections.run_readers, self._bucket.blobs.outside_bucket)
        self._files = StandaloneFiles(survey)
        health.sources.append(self._files.conditions)
        self._cluster = StandaloneCluster(
            config.name, str(config.listen), folder.identity, replica, lambda: ledger.apply_version,
            self._bucket.snapshots,
            lambda: self._services.clock.doubt,
            self._files,
            free_disk=lambda: free_and_reserve(config.data)[0],
        )  # fmt: skip
        replica.check_commands = ledger.check_apply_version
        replica.stamp_commands = partial(stamp_writes, self._services.clock.now)

    @classmethod
    async def open(cls, config: Config, stack: contextlib.AsyncExitStack) -> StandaloneNode:
        """Opens the data folder, the ledger and the log. `stack` closes them."""
        folder = DataFolder.open(config.data, machine=machine_id(), entropy=os.urandom(ENTROPY))
        stack.callback(folder.close)
        if Generation.current(config.data).number or read_initial_members(config.data).servers:
            raise FolderError(
                f"{config.data} is the folder of a server of a cluster: start it with grampus"
                " server start. To use `grampus up`, restore a snapshot without --name and --listen"
            )
        path = config.data / "ledger" / "ledger.db"
        path.parent.mkdir(mode=0o700, exist_ok=True)
        ledger = open_ledger(config.data, path)
        stack.callback(ledger.close)
        replica = await SingleNodeReplica.open(
            config.data / "log", ledger, is_light=ledger.is_light
        )
        stack.push_async_callback(replica.close)
        connections = LedgerConnections.open(path, stack)
        history = ledger.history or folder.identity.history
        keys = ClusterServer(replica, connections.key_readers, SystemClock(), history, os.urandom)
        if config.sources["name"] == "default":
            # The default name is the host name, which differs in each container. The folder keeps
            # the name that its node had first.
            name = newest_worker_name(connections.loop_reader, folder.identity.node)
            config = replace(config, name=name or config.name)
        release = keep_release(folder.worker, stack)
        return cls(config, folder, ledger, replica, connections, keys, release)

    async def run(
        self, group: asyncio.TaskGroup, ready: Callable[[str], None], detach: asyncio.Event
    ) -> None:
        """Runs the node until it is cancelled or a component fails."""
        services, state = self._services, self._config.state
        encryption = self._expiries.tls = self._make_tls()
        api = self._make_api(encryption)
        self._upkeep.watches = api.watch_usage
        await api.start()
        # With port 0 the system has chosen one.
        self._cluster.address = str(Listen(api.host, api.port))
        listener = self._make_listener(group)
        await listener.start(LOOPBACK, self._config.listen.node_port)
        # Published before the tasks start, so that a failure to write the file stops nothing else.
        ca = None if encryption is None else encryption.ca
        keep_stored(self._token, partial(discovery.publish, state, api.url, pid=os.getpid(), ca=ca))
        listing = StandaloneListing(
            self._keys, self._config, api.url, listener.port, services.gateway_at
        )
        tasks = SupervisedTasks(group)
        running = tasks.start(
            self._replica.wait_failed(),
            stop_at_report(Generation(self._config.data, 0)),
            watch_folder(Generation(self._config.data, 0)),
            in_background("writing reports", services.report_writer.run),
            in_background("offering partitions", services.offer_partitions),
            in_background("the scheduler", services.leadership.run),
            self._keys.run(),
            api.run(),
            services.run_gateway(),
            services.run_experiments(),
            in_background("sharing the keys of secrets", services.vault.keys.share),
            in_background("freeing the space of deletions", services.released_blobs.run),
            in_background("maintaining the bucket", self._bucket.run),
            self._upkeep.run(),
            in_background("watching the disk", self._disk_alert.run),
            in_background("checking the stored files", self._files.run),
            in_background("watching what expires", self._expiries.run),
            in_background("listing this node", listing.run),
            in_background("keeping the release", self._release.run),
            in_background("sending alerts", services.alert_sender.run),
            *([] if encryption is None else [encryption.run()]),
        )
        worker = self._make_worker(listener.port, ca)
        self._bucket.cache.in_use = worker.blobs_in_use
        self._services.released_blobs.in_use = worker.blobs_in_use
        (working,) = tasks.start(worker.run())
        registered = group.create_task(worker.registered.wait())
        failed = group.create_task(tasks.failed.wait())
        try:
            await asyncio.wait((registered, failed), return_when=asyncio.FIRST_COMPLETED)
            if not failed.done():
                await self._end_former_sessions()
                with contained("listing Jupyter kernels"):
                    await self._publish_kernels()
                with contained("listing this node"):
                    await listing.refresh()
                remember_options(self._config)
                forget_founder(self._config.data)
                garbage_collector.end_start()
                ready(api.url)
            await tasks.wait_for_failure()
        finally:
            clear_cancellation()
            exit_timer = ExitTimer(log.error, kind="node", grace=self._config.kill_grace)
            exit_timer.start(str(tasks.failure or ""))
            discovery.withdraw(state, api.url, os.getpid())
            services.leadership.stop()
            if tasks.failure is None:
                await services.alert_sender.finish()
            if detach.is_set() or tasks.failure is not None:
                worker.detach()
                services.leave_gateway_behind()
            else:
                await worker.stop(self._config.kill_grace)
            working.cancel()
            services.run_notifier.close()
            self._keys.close()
            await api.stop()
            await listener.close()
            for task in (*running, registered, failed):
                task.cancel()

    async def _end_former_sessions(self) -> None:
        """Ends worker sessions that the worker of this folder had under an earlier name.

        Call it when the worker has its new session, because then no attempt of an earlier warden
        is left. No other component would end the earlier sessions."""
        services = self._services
        live = live_sessions(self._connections.loop_reader, self._folder_id)
        if any(session in services.workers.loads for session in live):
            for session in live:
                if session not in services.workers.loads:
                    reason = "the node of its folder has another name now"
                    await services.proposer.propose(
                        EndWorkerSession(services.clock.now(), session, reason)
                    )

    async def _publish_kernels(self) -> None:
        """Writes the list of Jupyter kernels of this machine to its key. Kernels in the list of an
        earlier start may have been removed since."""
        key = kernels_key(self._config.group, self._config.name)
        kernels = installed_kernels(home_folder(os.environ))
        value = msgspec.json.encode(
            WorkerKernels(
                kernels, account_id(), knows_users=True, offers_gpus=self._config.gpus != NONE
            )
        )
        stored = (await self._keys.get(key)).item
        if stored.value != value if stored else bool(kernels):
            await self._keys.put(key, value)

    def _make_tls(self) -> ServerTls | None:
        """Returns the TLS certificates of this node, or None if only this machine can reach the
        API. Then no TLS module is imported."""
        config = self._config
        if is_local_host(config.listen.host):
            return None
        from grampus.server.maintenance.tls import ServerTls

        return ServerTls(
            config.data, self._cluster_id, config.name, config.listen.host, self._services.clock,
            config.tls_certificate, config.tls_key, config.certificate_names, config.advertise,
        )  # fmt: skip

    def _make_api(self, encryption: ServerTls | None) -> ApiServer:
        return self._services.make_api(
            tls=None if encryption is None else encryption.context,
            cluster=self._cluster,
            blobs=self._bucket.blobs,
            storage=self._bucket,
            expiries=self._expiries,
            upkeep=self._upkeep,
            keys=self._keys,
            keep_alive=self._keys.keep_alive,
            clock_is_own=lambda: True,
        )

    def _make_listener(self, group: asyncio.TaskGroup) -> Server[Message]:
        lanes = LaneRouter(self._services.workers, KeyHandler(self._keys, StandaloneDirectory()))
        return Server(
            Codec(Message), lanes, lanes.greet, group, on_opened=lanes.on_opened,
            hello_limit=HELLO_FRAME, hello_timeout=HELLO_TIMEOUT, accept_stream=self._accept_ticket,
        )  # fmt: skip

    def _accept_ticket(self, ticket: bytes, sock: socket.socket) -> None:
        if not self._services.command_calls.accept(ticket, sock):
            sock.close()

    def _make_worker(self, port: int, authority: Path | None) -> Worker:
        config = self._config
        worker = Worker(
            config.data / "worker", name=config.name, slots=config.slots,
            addresses=[(LOOPBACK, port)], blobs=self._blobs,
            credential=self._credential, cluster=self._cluster_id, group=config.group,
            warm=config.warm, containment=config.containment, folder_id=self._folder_id,
            state=config.state, authority=authority, pass_env=config.pass_env,
            offer=replace(Offer.of(config), trusted_work=self._trusted_work),
        )  # fmt: skip
        worker.enable_diagnostics(partial(describe_node, config))
        return worker

    def _accepts_worker(self, hello: Hello) -> bool:
        return hmac.compare_digest(hello.credential.encode(), self._credential.encode())


def read_or_create_secret(path: Path) -> str:
    """Reads a secret from a file. Creates it with mode 0600 if the file is missing or empty."""
    with contextlib.suppress(FileNotFoundError):
        if secret := path.read_text().strip():
            return secret
    secret = secrets.token_hex(SECRET_BYTES)
    secret_file.write(path, secret.encode() + b"\n")
    return secret
