"""Registers the worker and its warden at a server, and converts the server's messages to inputs.

- A registration contains the instance of the warden. If another warden has started before the
  registration is confirmed, the worker registers again.
- A confirmation counts from the moment at which the keep-alive was sent. Before it is applied, the
  core gets to know how long the worker had not been confirmed.

The core decides what the messages mean. It gets them in the order in which they arrived.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable

from grampus.domain.definition.version import DEFINITIONS_VERSION
from grampus.errors import Refused
from grampus.protocol import (
    Ack,
    Assign,
    ConnectCommand,
    Forget,
    GetBlob,
    GetDiagnostics,
    Goodbye,
    HealthAck,
    Kill,
    MakeEnvironment,
    Message,
    OpenPort,
    ReadLog,
    Register,
    RunEnded,
    StartCommand,
    Sync,
)
from grampus.protocol.diagnostics import Describe
from grampus.protocol.session import MAX_RESULTS, UnsyncedTime
from grampus.storage.machine_id import boot_id, machine_id
from grampus.system.landlock import abi_version
from grampus.worker.core.inputs import (
    AckReceived,
    AssignReceived,
    ConfirmationGap,
    Connected,
    Disconnected,
    HealthAckReceived,
    KillReceived,
    SyncReceived,
    WorkerInput,
)
from grampus.worker.installed_kernels import has_jupyter
from grampus.worker.offer import Offer
from grampus.worker.output.logs import LogHandler
from grampus.worker.process.warden_messages import (
    EndRun,
    ExtendLeases,
    KeepAliveConfirmed,
    WatchStall,
)
from grampus.worker.staging.blob_transfer import BlobTransfer
from grampus.worker.staging.staged_attempts import StagedAttempts
from grampus.worker.teams.levels import find_level
from grampus.worker.visits.visits import Visits
from grampus.worker.warden_supervisor import WardenSupervisor

log = logging.getLogger("grampus.worker")


class Registration:
    """The `LinkListener` of the worker: it handles the events of the connection to a server."""

    def __init__(
        self,
        supervisor: WardenSupervisor,
        staged: StagedAttempts,
        logs: LogHandler,
        transfer: BlobTransfer,
        on_inputs: Callable[..., None],
        reregister: Callable[[str], None],
        on_registered: Callable[[], None],
        *,
        on_lost: Callable[[], None],
        folder_id: str,
        leased: bool,
        ticks: Callable[[], int],
        capacity: Callable[[], tuple[float, int]],
        offer: Offer,
        results: Callable[[], list[int]] = list,
        checkpoint_folder: str = "",
        site: str = "",
        path: str = "",
        runs_images: Callable[[], bool] = bool,
        isolation_gap: Callable[[], str | None] = lambda: None,
        surprises: Callable[[], list[str]] = list,
        visits: Visits | None = None,
        power_cuts: Callable[[], tuple[UnsyncedTime, ...]] = tuple,
    ) -> None:
        """`on_inputs` passes inputs to the core. `reregister` closes the connection, with a reason,
        so that the worker registers again. `on_registered` is called after each registration, and
        `on_lost` when it ends. `ticks` returns the time since boot in ms, `capacity` the processors
        and the bytes of memory that the worker may use, and `results` the numbers for
        `Register.results`."""
        #: Set while the worker is registered at a server.
        self.registered = asyncio.Event()
        #: Set after each message of the server, and when the connection is lost.
        self.changed = asyncio.Event()
        #: For `Register.draining`.
        self.is_draining = False
        #: Set by the process, which has the settings.
        self.describe: Describe | None = None
        self._supervisor = supervisor
        self._staged = staged
        self._logs = logs
        self._visits = visits
        self._power_cuts = power_cuts
        self._transfer = transfer
        self._on_inputs = on_inputs
        self._reregister = reregister
        self._on_registered, self._on_lost = on_registered, on_lost
        self._folder_id, self._leased = folder_id, leased
        self._ticks = ticks
        self._capacity, self._offer = capacity, offer
        self._results = results
        self._runs_images, self._isolation_gap = runs_images, isolation_gap
        self._surprises = surprises
        #: Its answer in the last `Register`.
        self._offered_images = False
        self._checkpoint_folder = checkpoint_folder
        self._site, self._path = site, path
        #: Warden instance in the last `Register`.
        self._instance = ""
        #: When the newest confirmed keep-alive was sent, in ms since boot.
        self._last_confirmed: int | None = None

    def build_register(self) -> Register:
        """Returns the next `Register`. Raises Refused while there is no warden."""
        warden = self._supervisor.warden
        if warden is None or self._supervisor.is_replacing:
            raise Refused("the worker has no warden at present")
        name, group, slots = self._supervisor.identity
        self._instance = warden.instance
        processors, memory = self._capacity()
        offer, self._offered_images = self._offer, self._runs_images()
        level = find_level(
            warden.isolation,
            warden.why_no_isolation,
            is_root=not os.geteuid(),
            abi=abi_version(),
            gap=self._isolation_gap(),
        )
        return Register(
            name,
            warden.instance,
            machine_id(),
            boot_id(),
            group,
            slots,
            os.getpid(),
            warden.containment,
            True,
            self._folder_id,
            self._leased,
            warden.endpoints,
            offer.memory or memory,
            offer.cpu or round(1000 * processors),
            not has_jupyter(),
            definitions=min(warden.definitions, DEFINITIONS_VERSION),
            results=tuple(self._results()[:MAX_RESULTS]),
            labels=offer.labels,
            limits=warden.limits,
            task_memory=offer.task_memory(memory),
            task_processors=offer.task_processors(processors),
            address=offer.address or "",
            checkpoint_folder=self._checkpoint_folder,
            site=self._site,
            draining=self.is_draining,
            runs_images=self._offered_images,
            path=self._path,
            isolation=level.name,
            isolation_gap=". ".join(filter(None, (level.gap, *self._surprises()))),
            power_cuts=self._power_cuts(),
            misplaced_settings=offer.misplaced_settings,
        )

    def on_confirmed(self, sent: int) -> None:
        """Handles the confirmation of the keep-alive that was sent at `sent`, in ms since boot."""
        if not self._leased:
            return
        if self._last_confirmed is not None:
            self._on_inputs(ConfirmationGap(self._ticks() - self._last_confirmed))
        self._last_confirmed = sent
        self._supervisor.send(KeepAliveConfirmed(sent))

    def on_registered(self, session: int) -> None:
        warden = self._supervisor.warden
        if warden is None or warden.instance != self._instance:
            # The session belongs to a warden that has ended meanwhile.
            self._reregister("a new warden was started")
            return
        if self._offered_images != self._runs_images():
            self._reregister("its support for images has changed")
            return
        self._on_inputs(Connected(session))
        self.registered.set()
        self._on_registered()

    def on_disconnected(self) -> None:
        self.registered.clear()
        self._on_lost()
        self.changed.set()
        self._on_inputs(Disconnected())

    def on_messages(self, batch: list[Message]) -> None:
        inputs = [item for message in batch if (item := self._to_input(message)) is not None]
        self._on_inputs(*inputs)
        self.changed.set()

    def _to_input(self, message: Message) -> WorkerInput | None:
        """Returns None for messages that do not concern the core."""
        match message:
            case Assign(session, n, invocation):
                slots, shell, lease, endpoint, booked = self._staged.needs(invocation)
                return AssignReceived(session, n, slots, shell, invocation, lease, endpoint, booked)
            case HealthAck(session, done):
                return HealthAckReceived(session, tuple(done))
            case Ack(session, done, stale):
                return AckReceived(session, tuple(done), tuple(stale))
            case Kill(session, n, reason, notice):
                return KillReceived(session, n, reason, notice)
            case Sync(session, revision, next_n, live, stop, leases, noticed, watched):
                warden = self._supervisor.warden
                # The numbers are those of the warden that has registered this session.
                if warden and warden.instance == self._instance:
                    if leases:
                        warden.send(ExtendLeases(leases))
                    for n in watched:
                        warden.send(WatchStall(n))
                numbers = tuple(live), tuple(stop), tuple(noticed)
                return SyncReceived(session, revision, next_n, *numbers)
            case Forget(runs):
                self._logs.remove_runs(runs)
            case RunEnded(run):
                self._supervisor.send(EndRun(run))
            case MakeEnvironment():
                self._staged.make_environment(message)
            case Goodbye(reason):
                log.warning("the server closes the connection: %s", reason)
            case _:
                log.warning("ignoring a %s, which is not for workers", type(message).__name__)
        return None

    async def on_request(self, message: Message) -> Message:
        """Answers a request of the server. Raises GrampusError if it is not for a worker."""
        match message:
            case ReadLog():
                return await self._logs.read(message)
            case StartCommand() | ConnectCommand() | OpenPort() if self._visits is not None:
                return await self._visits.answer(message)
            case GetDiagnostics() if self.describe is not None:
                return await self.describe(message.limit)
            case GetBlob():
                return await self._transfer.read(message)
            case _:
                raise Refused(f"workers do not answer {type(message).__name__}")
