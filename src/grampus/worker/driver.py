"""Runs a worker: connects `WorkerCore`, which decides, with servers, warden and files.

Inputs are passed to the core, and all resulting instructions are executed, before the event loop
continues. A report is therefore sent in the same iteration in which the warden's notice arrived.

Only `Worker.stop` ends attempts. If this process ends in any other way, the warden continues them,
and the next worker in the folder takes them over with the help of the journal.
"""

from __future__ import annotations

import asyncio
import logging
import os
import sys
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.domain.copy_status import COPIES_FOLDER, COPIES_VARIABLE, WORKER_VARIABLE
from grampus.errors import GrampusError, Refused
from grampus.http_client.contact import CONTACT_VARIABLE, ContactFile
from grampus.protocol import Message, ReadLog, Reports
from grampus.protocol.diagnostics import Describe
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.sqlite import StorageFailed
from grampus.system.side_work import contained, keep_running
from grampus.tasks.installer.variables import installer_environment, pack_settings
from grampus.tasks.launch import LaunchSettings
from grampus.worker.core.attempt import UNLAUNCHED
from grampus.worker.core.inputs import (
    RelayChanged,
    Stopping,
    TimerExpired,
    WardenLost,
    WorkerInput,
)
from grampus.worker.core.journal_state import JournalState
from grampus.worker.core.worker import WorkerCore
from grampus.worker.endpoints.health_checks import HealthChecks
from grampus.worker.endpoints.ports import Ports
from grampus.worker.endpoints.relay import Relay, RelaySupply
from grampus.worker.folder_check import FolderCheck
from grampus.worker.gpus.monitor import GpuMonitor
from grampus.worker.health import WorkerHealth
from grampus.worker.instruction_executor import InstructionExecutor
from grampus.worker.journal import Journal
from grampus.worker.link import hardware
from grampus.worker.offer import Offer
from grampus.worker.output.deleted_runs import DeletedRuns
from grampus.worker.output.log_times import LogTimes
from grampus.worker.output.logs import AttemptLogs, LogHandler
from grampus.worker.output.masked_results import MaskedResults
from grampus.worker.output.results import Results
from grampus.worker.power_cuts import PowerCuts
from grampus.worker.process import warden_messages
from grampus.worker.process.secret_files import folder_of
from grampus.worker.process.stop_mark import write_stop_mark
from grampus.worker.registration import Registration
from grampus.worker.server_link import Peer, ServerLink
from grampus.worker.staging.blob_cleanup import BlobCleanup
from grampus.worker.staging.blob_transfer import BlobTransfer
from grampus.worker.staging.booked.checkpoints import CheckpointDirectory
from grampus.worker.staging.booked.process import BookedProcesses
from grampus.worker.staging.bundles import Bundles
from grampus.worker.staging.environment import task_environment
from grampus.worker.staging.environments.dependencies import SharedFolders
from grampus.worker.staging.environments.installer_cache import repair_cache
from grampus.worker.staging.kept_folders import discard_suspects
from grampus.worker.staging.output_reader import OutputReader
from grampus.worker.staging.preparation import Preparation
from grampus.worker.staging.staged_attempts import StagedAttempts
from grampus.worker.staging.task_home import with_installer_cache, with_task_home
from grampus.worker.staging.unused_copies import remove_unused_copies
from grampus.worker.staging.waiting_results import WaitingResults
from grampus.worker.staging.work_folders import WorkFolders
from grampus.worker.staging.write_history import WriteHistory
from grampus.worker.task_logs.log_sender import LogSender
from grampus.worker.task_logs.time_recorder import TimeRecorder
from grampus.worker.task_logs.unsent_logs import UnsentLogs
from grampus.worker.visits.visits import Visits
from grampus.worker.warden_notices import NoticeReader
from grampus.worker.warden_supervisor import WardenSupervisor, WorkerIdentity

if TYPE_CHECKING:
    from grampus.domain.cluster.history import Histories
    from grampus.rpc.tls import NodeTls

log = logging.getLogger("grampus.worker")

#: Name of the journal in the worker's folder.
JOURNAL_FILE = "journal.db"
#: How long `stop` waits until the servers know that the endpoints do not answer any more.
LAST_HEALTH_S = 1.0
#: How long `stop` waits for acknowledgements of the last reports, at least.
LAST_REPORTS_TIMEOUT_S = 3.0
#: How long `stop` waits until the servers have the output of the last attempts.
LAST_LOGS_TIMEOUT_S = 5.0
#: How much longer an ephemeral worker tries, because nobody can read its files later.
EPHEMERAL_LOGS_TIMEOUT_S = 15.0
#: How long `stop` waits until the server has ended the worker session.
LEAVE_TIMEOUT_S = 2.0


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
        `ephemeral` says that the folder ends with this process."""
        self._is_ephemeral = ephemeral
        #: True if an attempt was live since the last call of `was_busy`.
        self._had_attempts = False
        self._addresses = list(addresses)
        self._cluster, self._credential = cluster, credential
        self._tls, self._leased = tls, leased
        self._histories, self._on_servers = histories, on_servers
        for part in ("", "attempts", "bundles", "metrics"):
            (folder / part).mkdir(mode=0o700, parents=True, exist_ok=True)
        self._copies = (folder / COPIES_FOLDER).absolute()
        environ = with_task_home(os.environ, folder)
        for_installers = with_installer_cache(environ, folder)
        env = task_environment(environ, sys.executable, state, pass_env)
        env |= {COPIES_VARIABLE: str(self._copies), WORKER_VARIABLE: name}
        self._contact = ContactFile(folder.absolute() / "contact")
        env[CONTACT_VARIABLE] = str(self._contact.path)
        self._clock, offer = SystemClock(), offer or Offer()
        self._gpus = GpuMonitor(
            offer.gpus,
            name,
            self._clock,
            lambda: self._staged.gpu_users(),
            self._send_health,
            in_use=offer.gpu_in_use,
        )
        env |= self._gpus.hiding_variables()
        settings = LaunchSettings(env=env, warm=warm, installer=pack_settings(for_installers))
        checkpoints = CheckpointDirectory(folder / "checkpoints", folder_id or name)
        if offer.checkpoint_dir is not None:
            checkpoints = CheckpointDirectory.open_shared(Path(offer.checkpoint_dir), cluster)
        # A task would wait forever for the worker that has its checkpoint.
        keeps_checkpoints = offer.checkpoint_dir is not None or not ephemeral
        self._logs = AttemptLogs(folder / "attempts", scratch=folder / "scratch", also=checkpoints)
        history = WriteHistory(folder / "habits")
        transfer = self._transfer = BlobTransfer(blobs, self._request)
        installer = installer_environment(settings.env, for_installers)
        self._folder, self._installer = folder.absolute(), installer
        self._power_cuts = PowerCuts(folder, self._clock.now)
        discard_suspects(folder, self._power_cuts.is_suspect)
        self._shared = SharedFolders(
            folder,
            installer,
            self._clock,
            transfer.path,
            lambda: self._send_health(),
            self._request,
        )
        self._work_folders = WorkFolders(folder / "copies", os.urandom(8).hex(), history)
        results = Results(folder / "attempts", self._logs, blobs)
        preparation = Preparation(
            folder,
            settings,
            Bundles(folder / "bundles"),
            self._work_folders,
            history,
            transfer,
            Ports(),
            self._shared,
            self._secret_folder,
            authority if tls is None else tls.folder.ca,
            BookedProcesses(self._gpus.inventory, self._gpus.check),
            checkpoints=checkpoints,
            is_suspect=self._power_cuts.is_suspect,
        )
        self._tracking = preparation.tracking
        masked = MaskedResults(folder / "attempts", self._logs, results)
        self._staged = StagedAttempts(
            preparation,
            OutputReader(results, masked, transfer, preparation.tracking, self._shared.set_waiting),
            leased,
            self._start_task,
            self._handle_inputs,
            self._on_log_without_launch,
            self._gpus,
        )
        self._waiting_results = WaitingResults(
            self._staged.running, self._tracking.scratch_folder, transfer, self._shared.set_waiting
        )
        self._folder_check = FolderCheck(folder, preparation.write_error)
        self._health = WorkerHealth(preparation.trouble, self._folder_check.trouble)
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
        times = LogTimes(folder / "attempts")
        self._time_recorder = TimeRecorder(self._logs, times, self._staged.running, self._clock.now)
        self._unsent_logs = UnsentLogs(folder / "unsent-logs")
        self._log_sender = LogSender(
            self._logs,
            times,
            self._staged.running,
            lambda: self._core.session,
            lambda: None if self._link is None else self._link.keeps_logs,
            self._request,
            self._clock,
            self._unsent_logs,
            lambda: self._link is None or self._link.keeps_metrics is not False,
        )
        self._notices = NoticeReader(
            self._staged, self._logs, self._health, self._health_checks, self._log_sender.on_ended
        )
        self._relay = RelaySupply(
            make_relay,
            self.local_host,
            self._start_task,
            lambda: self._handle_inputs(RelayChanged()),
        )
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
            self._logs, self._request, lambda: self._link is not None and self._link.finds_deleted
        )
        self._visits = Visits(self._staged, self._relay, lambda: self._core.session)
        self._registration = Registration(
            self._supervisor,
            self._staged,
            LogHandler(self._logs, times, self._slot_of, self._start_task, self._clock.now),
            transfer,
            self._handle_inputs,
            self._reregister,
            self._on_registered,
            on_lost=self._contact.on_lost,
            folder_id=folder_id,
            leased=leased,
            ticks=self._clock.ticks,
            capacity=self._health.capacity,
            offer=offer,
            results=lambda: self._core.attempts.results(),
            checkpoint_folder=checkpoints.id if keeps_checkpoints else "",
            runs_images=lambda: self._shared.image_support.works,
            site=hardware.site_of(folder),
            visits=self._visits,
            power_cuts=self._power_cuts.unreported,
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

    def blobs_in_use(self) -> set[str]:
        """Returns the blobs that a server with the same store must not evict."""
        return self._staged.blobs_in_use()

    def enable_diagnostics(self, describe: Describe) -> None:
        """Lets the leader ask for this node's settings and log. Call it before `run`."""
        self._registration.describe = describe

    def enable_eviction(self) -> BlobCleanup:
        """Lets the worker evict blobs. Don't call it if a server shares the store."""
        cleanup = BlobCleanup(self._transfer.blobs, self._clock, self._staged.blobs_in_use)
        self._transfer.cleanup = cleanup
        return cleanup

    async def run(self) -> None:
        """Runs until `stop` or `detach` is called, or until cancelled. Raises StorageFailed if the
        journal cannot be written."""
        try:
            async with asyncio.TaskGroup() as tasks:
                self._tasks = tasks
                await self._supervisor.start()
                self._restore_core()
                reading = tasks.create_task(keep_running("reading the GPUs", self._gpus.run))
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
                    leased=self._leased,
                    histories=self._histories,
                    on_servers=self._on_servers,
                    shortest_lease=lambda: self._core.attempts.shortest_lease(),
                )
                self._transfer.followers = self._link.followers
                self._loops = [reading] + [
                    tasks.create_task(loop)
                    for loop in (
                        self._run_link(self._link),
                        self._link.run_bulk(),
                        keep_running("checking for images", self._check_images),
                        self._link.run_standby(),
                        self._supervisor.run(),
                        self._health.run(self._report_health, self._repair),
                        keep_running("recording that the worker is alive", self._power_cuts.run),
                        keep_running("syncing checkpoints", self._staged.sync_checkpoints),
                        keep_running("ending visits", self._visits.run),
                        keep_running("sending logs", self._log_sender.run),
                        keep_running("recording the times of logs", self._time_recorder.run),
                        keep_running(
                            "watching the disk use of attempts",
                            partial(self._tracking.enforce_caps, self._waiting_results.check),
                        ),
                        keep_running("removing files of deleted runs", self._deleted_runs.run),
                        keep_running(
                            "removing unused working copies",
                            lambda: remove_unused_copies(self._copies, self._clock),
                        ),
                        *([] if self._tls is None else [self._keep_certificate(self._tls)]),
                    )
                ]
                await self._stopped.wait()
                self._close()
                await self._transfer.direct.close()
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
        await self._gpus.first_reading()  # Else the leader would take the worker for one without.
        await self._shared.image_support.first_check()
        if (since := self._power_cuts.unrepaired_since()) is not None:
            with contained("checking uv's cache after a power cut"):
                await asyncio.to_thread(repair_cache, self._installer, self._folder, since)
                self._power_cuts.on_repaired()
        await link.run_control()

    async def _check_images(self) -> None:
        why = "its support for images has changed"
        await self._shared.image_support.run(lambda: self._reregister(why))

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
        """Returns True if attempts are live, or if the servers lack their results or logs."""
        return not self._core.idle or bool(self._log_sender.unsent())

    def was_busy(self) -> bool:
        """Returns True if it had work since the last call, or builds an environment for some."""
        had_attempts, self._had_attempts = self._had_attempts, False
        return had_attempts or self.has_work() or "making" in self._shared.states().values()

    def rejected_ms(self) -> int:
        """See `ServerLink.rejected_ms`."""
        return 0 if self._link is None else self._link.rejected_ms

    async def drain(self) -> bool:
        """Asks the leader for no new attempts. Returns True if nothing is left to do."""
        self._registration.is_draining = True
        try:
            live = 0 if self._link is None else await self._link.drain(LEAVE_TIMEOUT_S)
        except GrampusError as error:
            log.debug("the drain is not confirmed: %s", error)
            # A slow leader may still assign attempts, but one that is not connected can't.
            return not self.registered.is_set() and not self.has_work()
        if live is None:
            # This keeps new attempts away under old servers too, but moves nothing.
            self._health.set_stopping()
            self._send_health()
        return not live and not self.has_work()

    def undrain(self) -> None:
        self._registration.is_draining = False
        self._health.set_stopping(False)
        self._reregister("work has arrived, so the worker stays")

    def detach(self) -> None:
        """Ends `run` and leaves the attempts to the next worker in this folder."""
        self._stopped.set()

    async def stop(self, grace: int) -> None:
        """Ends every attempt within `grace` ms, sends the last reports, then ends `run`. Results
        are uploaded within the same `grace` ms. If reports are left, it also waits for a server, as
        during an election: the next worker in this folder could not deliver them."""
        self._is_stopping = True
        loop = asyncio.get_running_loop()
        until = loop.time() + grace / 1000
        self._health.set_stopping()
        self._send_health()
        self._handle_inputs(Stopping())
        await self._wait_until(
            lambda: not self._core.attempts.health_reports.waiting, LAST_HEALTH_S
        )
        await self._supervisor.stop(grace)
        # An attempt is live until its result is uploaded. Without that, its task would run again.
        await self._wait_until(lambda: not self._core.attempts.live, max(until - loop.time(), 0))
        left_s = max(until - loop.time(), LAST_REPORTS_TIMEOUT_S)
        if not await self._wait_until(lambda: self._core.idle, left_s):
            is_alone = self._leased and self._failure is None and not self.registered.is_set()
            log.warning(
                "no server has confirmed the end of %d attempts. They count as lost, and their"
                " tasks run again even if they have succeeded%s",
                len(self._core.attempts.outbox) + len(self._core.attempts.live),
                ": stop workers before the servers" if is_alone else "",
            )
        await self._log_sender.finish(LAST_LOGS_TIMEOUT_S)
        until = loop.time() + (EPHEMERAL_LOGS_TIMEOUT_S if self._is_ephemeral else 0)
        while self._log_sender.unsent() and not self.rejected_ms() and loop.time() < until:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        await self._end_session()
        self._stopped.set()

    async def _wait_until(self, is_done: Callable[[], bool], timeout_s: float) -> bool:
        """Waits until messages of a server have this effect. Returns False after a timeout, or
        if the worker has failed."""
        try:
            async with asyncio.timeout(timeout_s):
                while not (is_done() or self._stopped.is_set()):
                    self._registration.changed.clear()
                    await self._registration.changed.wait()
        except TimeoutError:
            return False
        return is_done()

    async def _end_session(self) -> None:
        """Informs the server that the worker has stopped. Without this message it would treat
        the worker as unreachable, which differs only in what is displayed."""
        session, known = self._core.session, self.registered.is_set()
        if self._link is not None and session is not None and known and self._core.idle:
            unsent = self._log_sender.incomplete() if self._is_ephemeral else ()
            try:
                await self._link.end_session(session, LEAVE_TIMEOUT_S, unsent)
            except GrampusError as error:
                log.warning("the server could not be informed of the stop: %s", error)

    def _close(self) -> None:
        for loop in self._loops:
            loop.cancel()
        live = self._core.attempts.live.values()
        launched = {each.n for each in live if each.stage not in UNLAUNCHED}
        # After a failure the core is ahead of the journal, from which the next worker continues.
        self._staged.close(launched if self._failure is None else None)
        self._shared.close()
        self._health_checks.close()
        self._relay.close(leaves_behind=not self._is_stopping)
        self._executor.close()
        self._contact.on_lost()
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
            state = JournalState()
        name, group, slots = self._supervisor.identity
        self._core = WorkerCore(slots, state, name=name, group=group)
        for record in state.launched.values():
            self._staged.adopt(record)
        if state.launched:
            log.warning("taking over attempts of an earlier start: %d", len(state.launched))
        else:
            self._work_folders.remove_old()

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

    def _on_registered(self) -> None:
        self._contact.on_registered(() if self._link is None else self._link.api_urls)
        self._deleted_runs.on_registered()
        self._power_cuts.on_reported()
        if self._health.trouble or self._gpus.is_on or self._is_ephemeral:
            # A new leader knows no GPUs, and would assign again what a troubled worker returns.
            self._send_health()

    def _reregister(self, reason: str) -> None:
        if self._link is not None:
            self._link.reregister(reason)

    def _secret_folder(self, n: int) -> str:
        warden = self._supervisor.warden
        return folder_of("" if warden is None else warden.instance, n)

    def _slot_of(self, request: ReadLog) -> int | None:
        return self._staged.slot_of(request) if request.session == self._core.session else None

    async def _request(self, message: Message, timeout_s: float) -> Message:
        """Sends a request and waits `timeout_s` seconds for the response. Raises GrampusError."""
        if self._link is None:
            raise Refused("the worker is not connected")
        return await self._link.request(message, timeout_s)

    def _report_health(self) -> None:
        self._send_health()
        self._handle_inputs(*self._staged.delays(self._shared.waiting()))

    def _send_health(self) -> None:
        session, shared = self._core.session, self._shared
        if session is not None:
            waiting, gpus = {**shared.waiting(), **self._core.held_back()}, self._gpus
            load = self._health.report(session, shared.states(), waiting)
            self._send(replace(load, gpus=gpus.inventory.gpus, unoffered_gpus=gpus.unoffered))
