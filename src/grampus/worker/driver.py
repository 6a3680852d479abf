"""Runs a worker: connects `WorkerCore`, which decides, with servers, warden and files.

Inputs are passed to the core, and all resulting instructions are executed, before the event loop
continues. A report is therefore sent in the same iteration in which the warden's notice arrived.

Only `Worker.stop` ends attempts. If this process ends in any other way, the warden continues them,
and the next worker in the folder takes them over with the help of the journal.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.cluster.streams.client import StreamClient
from grampus.cluster.streams.movers import Movers
from grampus.domain.health.damage import recent
from grampus.errors import Refused
from grampus.protocol import Message, ReadLog, Reports
from grampus.protocol.diagnostics import Describe
from grampus.rpc.dialer import DIRECT, Dialer
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.damage_notes import read_damage
from grampus.storage.sqlite import StorageFailed
from grampus.system.side_work import keep_running
from grampus.worker.core.attempt import UNLAUNCHED
from grampus.worker.core.inputs import (
    RelayChanged,
    TimerExpired,
    WardenLost,
    WorkerInput,
)
from grampus.worker.core.journal_state import JournalState
from grampus.worker.core.worker import WorkerCore
from grampus.worker.endpoints.health_checks import HealthChecks
from grampus.worker.endpoints.relay import Relay, RelaySupply
from grampus.worker.folder_check import FolderCheck
from grampus.worker.health import WorkerHealth
from grampus.worker.instruction_executor import InstructionExecutor
from grampus.worker.journal import Journal
from grampus.worker.link import hardware
from grampus.worker.offer import Offer
from grampus.worker.output.deleted_runs import DeletedRuns
from grampus.worker.output.log_times import LogTimes
from grampus.worker.output.logs import LogHandler
from grampus.worker.process import warden_messages
from grampus.worker.process.secret_files import folder_of
from grampus.worker.process.stop_mark import write_stop_mark
from grampus.worker.registration import Registration
from grampus.worker.reuse.run.late_exits import LateExits
from grampus.worker.server_link import Peer, ServerLink
from grampus.worker.shutdown import Shutdown
from grampus.worker.staging.blob_cleanup import BlobCleanup
from grampus.worker.task_logs.log_sender import LogSender
from grampus.worker.task_logs.time_recorder import TimeRecorder
from grampus.worker.task_logs.unsent_logs import UnsentLogs
from grampus.worker.visits.visits import Visits, call_back
from grampus.worker.warden_notices import NoticeReader
from grampus.worker.warden_supervisor import WardenSupervisor, WorkerIdentity
from grampus.worker.workspace import WorkerCalls, Workspace

if TYPE_CHECKING:
    from grampus.domain.cluster.history import Histories
    from grampus.rpc.tls import NodeTls
    from grampus.worker.link.api_port import ApiPort
    from grampus.worker.link.routes import Routes

log = logging.getLogger("grampus.worker")

#: Name of the journal in the worker's folder.
JOURNAL_FILE = "journal.db"


class Worker:
    """A worker whose files are in `folder` (`DIR/worker`)."""

    def __init__(
        self,
        folder: Path,
        *,
        name: str,
        slots: int,
        addresses: Sequence[tuple[str, int]],
        blobs: LocalBlobStore,
        credential: str,
        cluster: str = "",
        group: str = "default",
        warm: bool = True,
        containment: str = "auto",
        folder_id: str = "",
        tls: NodeTls | None = None,
        leased: bool = False,
        histories: Histories | None = None,
        on_servers: Callable[[Sequence[str]], None] = lambda servers: None,
        state: Path | None = None,
        make_relay: Callable[[str], Relay] | None = None,
        authority: Path | None = None,
        pass_env: Sequence[str] = (),
        offer: Offer | None = None,
        ephemeral: bool = False,
        routes: Routes | None = None,
        api_port: ApiPort | None = None,
    ) -> None:
        """`addresses` are the servers to connect to. `blobs` may be the store of a server in the
        same data folder. `folder_id` identifies the data folder.

        With `tls` the worker authenticates by its certificate, which it renews, and `credential` is
        empty. If `leased` is set, attempts have leases and are ended when no server confirms the
        worker in time; otherwise they are always kept, because no other worker could run them.
        `histories` determines which servers are accepted. `on_servers` is called at each
        registration with the addresses of all servers. `state` is the folder in which tasks find
        the nodes of this user. `make_relay` makes the relay for gateways of other machines; its
        argument is the address at which the relay listens. It is None if there are no other
        machines. `authority` is the file with which tasks check the certificates of servers; None
        if the system knows the authority, or if servers have no certificates. With `tls` the
        authority of the cluster is used instead. `pass_env` is the setting of that name.
        `ephemeral` says that the folder ends with this process. The caller runs `routes` and
        `api_port`."""
        self._routes, self._api_port = routes, api_port
        #: Reaches the node port of any server, through another one if it has to.
        self.dialer: Dialer = routes or DIRECT
        if api_port is not None:
            api_port.on_changed = self._on_api_changed
        self._is_ephemeral = ephemeral
        #: True if an attempt was live since the last call of `was_busy`.
        self._had_attempts = False
        self._addresses = list(addresses)
        self._cluster, self._credential = cluster, credential
        self._tls, self._leased = tls, leased
        self._histories, self._on_servers = histories, on_servers
        self._folder = folder.absolute()
        #: False in `grampus up`, whose server reports the damage in their common data folder.
        self._has_own_folder = blobs.is_cache
        self._clock, offer = SystemClock(), offer or Offer()
        workspace = self._workspace = Workspace(
            folder, name=name, folder_id=folder_id, cluster=cluster, offer=offer, blobs=blobs,
            state=state, pass_env=pass_env, warm=warm, leased=leased,
            authority=authority if tls is None else tls.folder.ca, clock=self._clock,
            calls=WorkerCalls(
                self._request, self._start_task, self._handle_inputs, self._send_health,
                self._secret_folder, self._on_log_without_launch, self._has_mounts,
                self._isolation,
            ),
        )  # fmt: skip
        self._staged = workspace.staged
        workspace.mlflow.find = self._staged.get
        workspace.logs.credentials_of = self._staged.credentials_of
        # A task would wait forever for the worker that has its checkpoint.
        keeps_checkpoints = offer.checkpoint_dir is not None or not ephemeral
        self._folder_check = FolderCheck(folder, workspace.areas.common.preparation.write_error)
        self._health = WorkerHealth(workspace.areas.trouble, self._folder_check.trouble)
        self._journal = Journal.open(folder / JOURNAL_FILE)
        self._supervisor = WardenSupervisor(
            folder,
            WorkerIdentity(name, group, slots),
            containment,
            self._health,
            self._journal_state,
            self._on_notices,
            self._on_warden_lost,
            offer.cgroup,
            ephemeral=ephemeral,
        )
        self._health_checks = HealthChecks(self._start_task, self._handle_inputs, self._clock.ticks)
        times = LogTimes(folder / "attempts", workspace.logs.slots_of)
        self._time_recorder = TimeRecorder(
            workspace.logs, times, self._staged.running, self._clock.now
        )
        self._unsent_logs = UnsentLogs(folder / "unsent-logs")
        self._log_sender = LogSender(
            workspace.logs,
            times,
            self._staged.running,
            lambda: self._core.session,
            lambda: None if self._link is None else self._link.keeps_logs,
            self._request,
            self._clock,
            self._unsent_logs,
        )
        self._late_exits = LateExits(self._request, lambda: self._core.session)
        self._notices = NoticeReader(
            self._staged,
            workspace.logs,
            self._health,
            self._health_checks,
            self._log_sender.on_ended,
            self._late_exits.add,
        )
        self._relay = RelaySupply(
            make_relay,
            self.local_host,
            self._start_task,
            lambda: self._handle_inputs(RelayChanged()),
            routes,
        )
        self._health_checks.check_relay = self._relay.find_problem
        self._executor = InstructionExecutor(
            self._journal,
            self._staged,
            self._supervisor,
            self._health_checks,
            self._relay,
            self._clock,
            self._send,
            self._reregister,
            lambda: self._handle_inputs(TimerExpired()),
        )
        self._deleted_runs = DeletedRuns(
            workspace.logs,
            self._request,
        )
        dial = partial(call_back, routes, self._addresses)
        self._visits = Visits(self._staged, self._relay, lambda: self._core.session, dial)
        self._registration = Registration(
            self._supervisor,
            self._staged,
            LogHandler(workspace.logs, times, self._slot_of, self._start_task, self._clock.now),
            workspace.transfer,
            self._handle_inputs,
            self._reregister,
            self._on_registered,
            on_lost=workspace.areas.on_lost,
            path=bytes(folder.resolve()).decode(errors="replace"),
            folder_id=folder_id,
            leased=leased,
            ticks=self._clock.ticks,
            capacity=self._health.capacity,
            offer=offer,
            results=lambda: self._core.attempts.results(),
            checkpoint_folder=workspace.checkpoint_folder if keeps_checkpoints else "",
            runs_images=lambda: workspace.image_support.works,
            isolation_gap=lambda: workspace.isolation_gap,
            surprises=lambda: workspace.surprises or [],
            site=hardware.site_of(folder),
            visits=self._visits,
            power_cuts=workspace.power_cuts.unreported,
        )
        #: Set while the worker is registered at a server.
        self.registered = self._registration.registered
        self._core = WorkerCore(slots)
        self._inbox: list[WorkerInput] = []
        self._is_stepping = False
        self._stopped = asyncio.Event()
        #: True after `stop`, which ends all attempts.
        self._is_stopping = False
        #: The error because of which the worker stops.
        self._failure: StorageFailed | None = None
        self._link: ServerLink | None = None
        self._tasks: asyncio.TaskGroup | None = None
        self._loops: list[asyncio.Task[None]] = []
        self._shutdown = Shutdown(
            lambda: self._core, lambda: self._link, self._registration, self._supervisor,
            self._health, self._log_sender, send_health=self._send_health,
            handle_inputs=self._handle_inputs, stopped=self._stopped, leased=leased,
            ephemeral=ephemeral, late_exits=self._late_exits,
        )  # fmt: skip

    def blobs_in_use(self) -> set[str]:
        """Returns the blobs that a server with the same store must not evict."""
        return self._staged.blobs_in_use()

    def enable_diagnostics(self, describe: Describe) -> None:
        """Lets the leader ask for this node's settings and log. Call it before `run`."""
        self._registration.describe = describe

    def enable_eviction(self) -> BlobCleanup:
        """Lets the worker evict blobs. Don't call it if a server shares the store."""
        cleanup = BlobCleanup(
            self._workspace.transfer.blobs, self._clock, self._staged.blobs_in_use
        )
        self._workspace.transfer.enable_eviction(cleanup)
        return cleanup

    async def run(self) -> None:
        """Runs until `stop` or `detach` is called, or until cancelled. Raises StorageFailed if the
        journal cannot be written."""
        workspace = self._workspace
        try:
            async with asyncio.TaskGroup() as tasks:
                self._tasks = tasks
                await self._supervisor.start()
                self._restore_core()
                reading = tasks.create_task(keep_running("reading the GPUs", workspace.gpus.run))
                self._link = ServerLink(
                    self._addresses,
                    self._supervisor.identity.name,
                    self._cluster,
                    self._credential,
                    self._registration.build_register,
                    self._registration,
                    tasks,
                    self._tls,
                    ticks=self._clock.ticks,
                    now=self._clock.now,
                    leased=self._leased,
                    histories=self._histories,
                    on_servers=self._on_servers,
                    shortest_lease=lambda: self._core.attempts.shortest_lease(),
                    routes=self._routes,
                    api_port=self._api_port,
                )
                workspace.transfer.followers = self._link.followers
                workspace.transfer.leader = self._link.bulk_address
                workspace.transfer.moves = self._link.bulk_moves
                if self._tls is not None:
                    movers = Movers(workspace.transfer.blobs, self._tls)
                    workspace.transfer.streams = StreamClient(movers, self.dialer)
                self._loops = [reading] + [
                    tasks.create_task(loop)
                    for loop in (
                        self._run_link(self._link),
                        self._link.run_bulk(),
                        keep_running("checking for images", self._check_images),
                        self._link.run_standby(),
                        self._supervisor.run(),
                        self._health.run(self._report_health, self._repair),
                        keep_running(
                            "recording that the worker is alive", workspace.power_cuts.run
                        ),
                        keep_running("syncing checkpoints", self._staged.sync_checkpoints),
                        keep_running("relaying MLflow's requests", workspace.mlflow.run),
                        keep_running("ending visits", self._visits.run),
                        keep_running("sending late warnings", self._late_exits.run),
                        keep_running("sending logs", self._log_sender.run),
                        keep_running("recording the times of logs", self._time_recorder.run),
                        keep_running("watching the disk use of attempts", workspace.watch_disk_use),
                        keep_running("keeping the disk's reserve", workspace.keep_disk_reserve),
                        keep_running("stopping attempts that fill a disk", workspace.stop_fillers),
                        keep_running("updating the walls of teams", self._keep_walls),
                        keep_running("removing files of deleted runs", self._deleted_runs.run),
                        keep_running(
                            "removing unused working copies", workspace.remove_unused_copies
                        ),
                        *([] if self._tls is None else [self._keep_certificate(self._tls)]),
                    )
                ]
                await self._stopped.wait()
                self._close()
                await workspace.transfer.close()
        finally:
            self._close()
            self._tasks = None
            if self._stopped.is_set() and self._failure is None:
                has_attempts = bool(self._core.attempts.live)
                write_stop_mark(self._folder, self._clock.now(), left_attempts=has_attempts)
            self._supervisor.detach()
            self._journal.close()
            self._unsent_logs.close()
        if self._failure is not None:
            raise self._failure

    async def _run_link(self, link: ServerLink) -> None:
        await self._workspace.wait_until_ready()
        await link.run_control()

    async def _check_images(self) -> None:
        why = "its support for images has changed"
        await self._workspace.image_support.run(lambda: self._reregister(why))

    async def _keep_walls(self) -> None:
        await self._workspace.keep_walls(lambda: self._reregister("its isolation has changed"))

    async def _keep_certificate(self, tls: NodeTls) -> None:
        """Renews the certificate in time, until cancelled."""
        from grampus.cluster.certificate_issuers import by_server
        from grampus.rpc.renewal import Renewal

        renewal = Renewal(
            tls.folder, by_server(self._request), partial(self.reload_tls, tls), self._clock
        )
        await keep_running("renewing the certificate", renewal.run)

    def reload_tls(self, tls: NodeTls) -> None:
        """Starts using the certificate that the worker's folder has now."""
        tls.reload()
        self._relay.renew_certificate()

    def local_host(self) -> str:
        """Returns this machine's address on its connection to the leader, or "" without one."""
        return "" if self._link is None else self._link.local_host

    def cluster_size(self) -> int:
        """Returns the number of workers in the cluster; 0 if it is not known."""
        return 0 if self._link is None else self._link.workers

    def shared_connection(self) -> Peer | None:
        """See `ServerLink.shared_connection`."""
        return None if self._link is None else self._link.shared_connection()

    def trouble(self) -> str:
        """Returns why the worker takes no tasks, as `worker list` shows it, or ""."""
        return self._health.trouble

    def has_work(self) -> bool:
        """See `Shutdown.has_work`."""
        return self._shutdown.has_work()

    def was_busy(self) -> bool:
        """Returns True if it had work since the last call, or builds an environment for some."""
        had_attempts, self._had_attempts = self._had_attempts, False
        return (
            had_attempts or self.has_work() or "making" in self._workspace.areas.states().values()
        )

    def rejected_ms(self) -> int:
        """See `ServerLink.rejected_ms`."""
        return 0 if self._link is None else self._link.rejected_ms

    async def drain(self) -> bool:
        """See `Shutdown.drain`."""
        return await self._shutdown.drain()

    def undrain(self) -> None:
        self._shutdown.undrain()
        self._reregister("work has arrived, so the worker stays")

    def detach(self) -> None:
        """Ends `run` and leaves the attempts to the next worker in this folder."""
        self._stopped.set()

    async def stop(self, grace: int) -> None:
        """Ends every attempt as `Shutdown.stop` describes, then ends `run`."""
        self._is_stopping = True
        await self._shutdown.stop(grace)
        self._stopped.set()

    def _close(self) -> None:
        for loop in self._loops:
            loop.cancel()
        live = self._core.attempts.live.values()
        launched = {each.n for each in live if each.stage not in UNLAUNCHED}
        # After a failure the core is ahead of the journal, from which the next worker continues.
        self._staged.close(launched if self._failure is None else None)
        self._workspace.areas.close()
        self._health_checks.close()
        self._relay.close(leaves_behind=not self._is_stopping)
        self._executor.close()
        self._workspace.areas.on_lost()
        if self._link is not None:
            self._link.close("the worker is stopping")

    def _handle_inputs(self, *inputs: WorkerInput) -> None:
        """Passes inputs to the core and executes its instructions. Inputs that result from the
        execution are handled before the outermost call returns."""
        self._inbox.extend(inputs)
        if self._is_stepping or self._failure is not None:
            return
        self._is_stepping = True
        try:
            while self._inbox:
                batch, self._inbox = self._inbox, []
                for instruction in self._core.step(self._clock.now(), batch):
                    self._executor.execute(instruction, self._core)
                if not self._inbox:
                    self._executor.prepare_attempts(self._core)
                if self._core.attempts.live:
                    self._had_attempts = True
        except StorageFailed as error:
            # Nothing may happen that is not in the journal. The warden continues the attempts.
            self._failure = error
            self._stopped.set()
            self._registration.changed.set()
        finally:
            self._is_stepping = False

    def _start_task(self, task: Coroutine[Any, Any, None]) -> asyncio.Task[None] | None:
        """Starts a background task; returns None if the worker is not running."""
        if self._tasks is None:
            task.close()
            return None
        return self._tasks.create_task(task)

    # Warden

    def _restore_core(self) -> None:
        """Creates the core from the journal if the warden is the one of an earlier process."""
        assert self._supervisor.warden is not None
        state = self._journal.state
        if state.instance != self._supervisor.warden.instance:
            self._staged.hold_lost(state.launched.values())
            state = JournalState()
        name, group, slots = self._supervisor.identity
        self._core = WorkerCore(slots, state, name=name, group=group)
        for record in state.launched.values():
            self._staged.adopt(record)
        self._workspace.recover({record.stem for record in state.launched.values()})
        self._staged.remove_old_folders()
        if state.launched:
            log.warning("taking over attempts of an earlier start: %d", len(state.launched))

    def _repair(self) -> None:
        """Replaces a warden that hangs, and the files that the next worker needs to take over."""
        self._supervisor.check()
        if self._health.warden_deaths.check():
            self._reregister("a new warden was started")
        is_gone = self._folder_check.is_gone()
        if is_gone and self._is_ephemeral and self._core.idle:
            # Nobody will put it back, and its platform starts a new worker.
            self._failure = StorageFailed("the folder of this ephemeral worker has been deleted")
            self._stopped.set()
        if is_gone or self._is_stopping or not self._folder.is_dir():
            return
        if not (self._folder / JOURNAL_FILE).exists():
            self._journal.rewrite(self._journal_state())
        self._supervisor.replace_if_unreachable(is_idle=self._core.idle)

    def _journal_state(self) -> JournalState:
        """Returns the sum of all entries in the journal."""
        return self._journal.state if self._core.session is None else self._core.journal_state()

    def _on_warden_lost(self) -> None:
        # An unfit warden exits on purpose, and its successor reports the trouble if it lasts.
        if not (self._supervisor.is_replacing or self._health.warden_trouble):
            self._health.warden_deaths.on_died()
            if self._health.check():
                self._send_health()
        self._handle_inputs(WardenLost())

    def _on_notices(self, batch: list[warden_messages.WardenNotice]) -> None:
        inputs = self._notices.to_inputs(batch)
        has_news = any(isinstance(notice, warden_messages.Trouble) for notice in batch)
        if has_news and self._health.check():
            self._send_health()  # Before the reports, or their tasks would be assigned here again.
        self._handle_inputs(*inputs)
        is_ready = any(isinstance(notice, warden_messages.Ready) for notice in batch)
        # A new session would get attempts before the leader learns of the pause.
        if is_ready and not self._health.warden_deaths.is_paused:
            # Only now, because attempts lost with the old warden are reported in its session.
            self._reregister("a new warden was started")

    # Server

    def _send(self, message: Message) -> None:
        """Sends a message, which is lost if no server is connected."""
        if self._link is not None:
            # Without live attempts, no further report can follow.
            at_once = isinstance(message, Reports) and not self._core.attempts.live
            self._link.send(message, at_once=at_once)

    def _on_log_without_launch(self, n: int, stem: str, stderr: int) -> None:
        ended = warden_messages.Ended(n, self._clock.now(), "spawn", None, "", 0, stderr, False)
        self._log_sender.on_ended(stem, ended)

    def _on_api_changed(self) -> None:
        if self._link is not None and self._link.local_host:
            self._workspace.areas.on_registered(self._link.api_urls)

    def _on_registered(self) -> None:
        self._workspace.areas.on_registered(() if self._link is None else self._link.api_urls)
        self._deleted_runs.on_registered()
        self._workspace.power_cuts.on_reported()
        if self._health.trouble or self._workspace.gpus.is_on or self._is_ephemeral:
            # A new leader knows no GPUs, and would assign again what a troubled worker returns.
            self._send_health()

    def _reregister(self, reason: str) -> None:
        if self._link is not None:
            self._link.reregister(reason)

    def _secret_folder(self, n: int) -> str:
        warden = self._supervisor.warden
        return folder_of("" if warden is None else warden.instance, n)

    def _isolation(self) -> str:
        return "" if self._supervisor.warden is None else self._supervisor.warden.isolation

    def _has_mounts(self) -> bool:
        return self._supervisor.warden is not None and self._supervisor.warden.takes_mounts

    def _slot_of(self, request: ReadLog) -> int | None:
        return self._staged.slot_of(request) if request.session == self._core.session else None

    async def _request(self, message: Message, timeout_s: float) -> Message:
        """Sends a request and waits `timeout_s` seconds for the response. Raises GrampusError."""
        if self._link is None:
            raise Refused("the worker is not connected")
        return await self._link.request(message, timeout_s)

    def _report_health(self) -> None:
        self._send_health()
        self._handle_inputs(*self._staged.delays(self._workspace.areas.waiting()))

    def _send_health(self) -> None:
        session, areas = self._core.session, self._workspace.areas
        if session is not None:
            waiting, gpus = {**areas.waiting(), **self._core.held_back()}, self._workspace.gpus
            load = self._health.report(session, areas.states(), waiting)
            commands = dict(self._visits.count_commands())
            load = replace(load, unreached=self._staged.unreached(), commands=commands)
            if self._routes is not None:
                load = replace(load, look_ups=self._routes.look_up_trouble())
            if self._has_own_folder:
                notes = recent(read_damage(self._folder.parent), self._clock.now())
                short_of = self._workspace.transfer.disk.short_of
                load = replace(
                    load, damage=tuple(notes), short_of=short_of, largest=self._workspace.largest
                )
            self._send(replace(load, gpus=gpus.inventory.gpus, unoffered_gpus=gpus.unoffered))
