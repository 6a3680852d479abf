"""Manages the connections of workers, and forwards their messages.

A worker has two connections under one name: `control` for registration, assignments and reports,
and `bulk` for blobs and logs, which in a large cluster is opened on demand. The worker session
itself is in the ledger; this module only stores which connection belongs to it now. Messages become
inputs of the scheduler, are passed to the report writer, or are answered by the blob handler.

- Only the leader has registered workers. Any other server redirects a worker that registers, and
  a server that loses leadership ends all registrations.
- A keep-alive is answered only after a majority of servers has confirmed, since its arrival, that
  this server still leads. Otherwise a replaced leader could extend leases that its successor lets
  end.
- A keep-alive on a connection that was replaced or closed meanwhile is refused. So no server
  confirms a keep-alive of a worker that it treats as unreachable.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from typing import Protocol

from grampus.clock import Clock
from grampus.cluster.client_side.server_selection import Directory
from grampus.cluster.monitor import CPU_CHANGE_PERCENT, MEMORY_CHANGE_PART
from grampus.domain.cluster.pace import SMALL_CLUSTER
from grampus.domain.definition.version import OLDEST_DEFINITIONS, OLDEST_RELEASE
from grampus.domain.health.clocks import worker_clock_condition
from grampus.domain.health.condition import Condition
from grampus.errors import NoQuorum, ProtocolError, Refused, ServerUnreachable
from grampus.ledger.proposer import Proposer
from grampus.ledger.run_warnings.commands import AnnotateAttempt
from grampus.ledger.runs.commands import EndWorkerSession, Refusal
from grampus.ledger.services.commands import ReportHealth
from grampus.protocol import (
    BULK_FRAME,
    CONTROL_FRAME,
    PROTOCOL_VERSION,
    Ack,
    Drain,
    Draining,
    FindDeleted,
    Forget,
    GetBlob,
    GetDiagnostics,
    Goodbye,
    HasBlob,
    Health,
    Hello,
    Leave,
    Left,
    Load,
    LogsStored,
    Message,
    OpenBulk,
    OpenStream,
    Ping,
    PinPackages,
    Pong,
    PutBlob,
    PutLogs,
    RedirectToLeader,
    Register,
    Registered,
    Report,
    Reports,
    Synced,
    WarnAttempt,
    Welcome,
    version_mismatch_reason,
)
from grampus.protocol.handshake import DEPOSED
from grampus.protocol.visits import VisitRequest
from grampus.rpc.connection import Connection
from grampus.rpc.subject import Subject
from grampus.scheduler.core.inputs import (
    EnvironmentsReported,
    LoadMeasured,
    ResultsTaken,
    SchedulerInput,
    WorkerConnected,
    WorkerGone,
    WorkerSynced,
    WorkerTroubled,
)
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.stall_detector import StallDetector
from grampus.scheduler.workers.blob_handler import BlobHandler
from grampus.scheduler.workers.departures import Departures
from grampus.scheduler.workers.gang_warnings import GangWarnings
from grampus.scheduler.workers.keep_alives import KeepAliveBatches
from grampus.scheduler.workers.offers import GpuWatch, offer_of
from grampus.scheduler.workers.package_pins import PackagePins
from grampus.scheduler.workers.power_cut_warnings import PowerCutWarnings
from grampus.scheduler.workers.reports import ReportWriter
from grampus.scheduler.workers.unisolated import UnisolatedWorkers
from grampus.scheduler.workers.unreachable_workers import Heartbeats
from grampus.scheduler.workers.worker_sessions import WorkerSessions

log = logging.getLogger("grampus.master")

Peer = Connection[Message]
#: Registrations that are committed at a time. They end in one iteration of the event loop, which
#: also runs Raft.
MAX_REGISTERING = 48


class LeadershipInterface(Protocol):
    """The part of `scheduler.leadership.Leadership` that is used here."""

    @property
    def is_open(self) -> bool: ...
    @property
    def scheduler(self) -> Scheduler | None: ...
    async def wait_open(self) -> bool: ...
    async def confirm_leadership(self) -> bool: ...
    def add_inputs(self, inputs: Iterable[SchedulerInput]) -> None: ...


class LogReceiving(Protocol):
    """Store for copies of the output of attempts."""

    async def put(self, message: PutLogs) -> LogsStored:
        """Stores output of attempts. The caller has checked that the session in the message is that
        of the sender."""
        ...


class StandaloneDirectory:
    """The Directory of a node that runs alone: there are no servers to redirect to."""

    def leader(self) -> str:
        return ""

    def servers(self) -> tuple[str, ...]:
        return ()


def _has_problem(load: Load) -> bool:
    has_broken_gpu = any(gpu.state == "broken" for gpu in load.gpus)
    return has_broken_gpu or any(
        (load.trouble, load.stuck, load.damage, load.look_ups, load.short_of, load.commands)
    )


def _is_significant(known: Load, now: Load) -> bool:
    """Returns True if the difference can matter for the choice of a worker."""
    return (
        abs(now.cpu - known.cpu) >= CPU_CHANGE_PERCENT
        or abs(now.memory - known.memory) >= MEMORY_CHANGE_PART * known.memory
    )


class WorkerConnections:
    """Implements the Handler of the rpc server for workers. All methods run on the event loop."""

    def __init__(
        self,
        node: str,
        cluster: str,
        admits: Callable[[Hello], bool],
        proposer: Proposer,
        report_writer: ReportWriter,
        blob_handler: BlobHandler,
        clock: Clock,
        directory: Directory | None = None,
        logs: LogReceiving | None = None,
        find_deleted: Callable[[list[str]], Awaitable[list[str]]] | None = None,
        slots_of_ended: Callable[[int, Sequence[int]], int] = lambda session, numbers: 0,
        departures: Departures | None = None,
        pins: PackagePins | None = None,
        power_cuts: PowerCutWarnings | None = None,
        gangs: GangWarnings | None = None,
    ) -> None:
        """`admits` returns True if a Hello contains the credential of a worker. `logs` is None if
        only the workers store the output of attempts. `find_deleted` returns those of the given
        runs that do not exist any more. `slots_of_ended` returns how many slots those of the given
        attempts of a session had that have ended in the ledger."""
        self._slots_of_ended = slots_of_ended
        self._departures = departures
        self._pins = pins
        self._power_cuts = power_cuts
        self._logs = logs
        self._find_deleted = find_deleted
        self._directory = directory or StandaloneDirectory()
        self._node = node
        self._cluster = cluster
        self._admits = admits
        self._proposer = proposer
        self._report_writer = report_writer
        self._blob_handler = blob_handler
        self._clock = clock
        #: Set by the owner before the first connection. It needs this object in turn, to disconnect
        #: the workers when leadership ends.
        self.leadership: LeadershipInterface
        #: Called for each worker that is registered here, and for each that is sent to the leader.
        self.on_registered: Callable[[Register], None] = lambda worker: None
        self.on_redirected: Callable[[Register], None] = lambda worker: None
        #: Returns `Registered.api`.
        self.api_urls: Callable[[], tuple[str, ...]] = tuple
        #: Control connections by session.
        self._control: dict[int, Peer] = {}
        self._sessions: dict[Peer, int] = {}
        #: Bulk connections by worker name.
        self._bulk: dict[str, Peer] = {}
        #: Control connections by worker name, on which `OpenBulk` is sent.
        self._opens_bulk: dict[str, Peer] = {}
        #: Set when a bulk connection that was requested is open, by worker name.
        self._bulk_opened: dict[str, asyncio.Event] = {}
        #: Worker names by session.
        self._names: dict[int, str] = {}
        self._loads: dict[int, Load] = {}
        #: The sessions that have reported a problem. Some of them may have recovered or left.
        self._with_problems: set[int] = set()
        #: The loads that were passed to the scheduler. It gets only significant changes, because
        #: each input wakes it.
        self._known_loads: dict[int, Load] = {}
        self.gpu_watch = GpuWatch()
        self._worker_sessions = WorkerSessions(proposer, clock)
        self._registering = asyncio.Semaphore(MAX_REGISTERING)
        self.keep_alives = KeepAliveBatches(
            lambda: self.leadership.confirm_leadership(), self._answer_ping
        )
        self.stall_detector = StallDetector(clock.ticks())
        self.heartbeats = Heartbeats(clock, self.stall_detector, self._on_silent)
        self._registrations: dict[int, Register] = {}
        self.unisolated = UnisolatedWorkers(self._registrations)
        #: `Register.definitions`, by session.
        self._definitions: dict[int, int] = {}
        self._gangs = gangs
        #: The last `Ping.skew`, by session.
        self._skews: dict[int, int] = {}
        #: Name and boot ID of each connected worker, by session.
        self._boots: dict[int, tuple[str, str]] = {}
        #: What is left of `Register.results`, by session.
        self._results: dict[int, set[int]] = {}

    # -- handshake ------------------------------------------------------------------------------

    def greet(
        self, hello: Message, peer: str, subject: Subject | None
    ) -> tuple[Message, bool, int]:
        """Checks version, role, credential and cluster. Returns the answer, whether the connection
        is accepted, and the size limit of its frames in bytes."""
        if not isinstance(hello, Hello):
            return Goodbye("the first message must be Hello"), False, 0
        if reason := version_mismatch_reason(hello.version):
            return Goodbye(reason, "version-mismatch"), False, 0
        if hello.role != "worker" or hello.lane not in ("control", "bulk", "blobs"):
            return Goodbye("only workers can connect here, on the control or bulk lane"), False, 0
        if not self._admits(hello):
            return Goodbye("wrong credential", "unauthorized"), False, 0
        if hello.cluster and hello.cluster != self._cluster:
            return Goodbye(f"this is cluster {self._cluster}", "wrong-cluster"), False, 0
        limit = CONTROL_FRAME if hello.lane == "control" else BULK_FRAME
        return Welcome(PROTOCOL_VERSION, self._node, self._cluster), True, limit

    def on_opened(self, connection: Peer) -> None:
        hello = connection.greeting
        if isinstance(hello, Hello) and hello.lane == "bulk":
            self._bulk[hello.node] = connection
            if opened := self._bulk_opened.pop(hello.node, None):
                opened.set()

    # -- messages of workers --------------------------------------------------------------------

    def on_messages(self, connection: Peer, batch: list[Message]) -> None:
        reports: list[tuple[Report | ReportHealth, int]] = []
        session = self._sessions.get(connection)
        self._on_message(connection)
        for message in batch:
            match message:
                case Reports():
                    reports.extend((each, message.ago(each)) for each in message.reports)
                case Report():
                    reports.append((message, 0))
                case Health():
                    reports.extend((each, 0) for each in self._health_reports(message))
                case Synced():
                    if message.missing:  # Each input costs a step of the scheduler.
                        self.leadership.add_inputs(
                            [WorkerSynced(message.session, tuple(message.missing))]
                        )
                case Load():
                    if session is not None:
                        self._on_load(session, message)
                case _:
                    raise ProtocolError(
                        f"a worker cannot send {type(message).__name__} to a server"
                    )
        if reports:
            # A worker may report only the attempts of its own session.
            if any(report.session != session for report, _ in reports):
                raise ProtocolError("a worker can report only attempts of its own session")
            reports = [(self._warn(r) if isinstance(r, Report) else r, ago) for r, ago in reports]
            self._report_writer.add(connection, reports)

    def _warn(self, report: Report) -> Report:
        """Adds the warnings that the worker can't give by itself."""
        return report if self._gangs is None else self._gangs.settle_unmatched(report)

    def on_acknowledged(self, session: int, numbers: list[int]) -> None:
        """Handles final reports that are committed. The owner gives it to the report writer."""
        if left := self._results.get(session):
            left.difference_update(numbers)
            if not left:
                self.leadership.add_inputs([ResultsTaken(session)])

    def _on_load(self, session: int, load: Load) -> None:
        before = self._loads.get(session)
        self._loads[session] = load
        if _has_problem(load):
            self._with_problems.add(session)
        if before is None or (before.trouble, before.stuck) != (load.trouble, load.stuck):
            held = self._slots_of_ended(session, load.stuck)
            self.leadership.add_inputs(
                [WorkerTroubled(session, load.trouble, frozenset(load.stuck), held)]
            )
        told = load.environments, load.preparing, load.unreached
        if before is None or (before.environments, before.preparing, before.unreached) != told:
            self.leadership.add_inputs([EnvironmentsReported(session, *told)])
        if changed := self.gpu_watch.on_load(session, before, load, self._clock.now()):
            self.leadership.add_inputs([changed])
        known = self._known_loads.get(session)
        if known is None or _is_significant(known, load):
            self._known_loads[session] = load
            self.leadership.add_inputs([LoadMeasured(session, load.cpu, load.memory)])

    def _health_reports(self, health: Health) -> list[ReportHealth]:
        now = self._clock.now()
        return [
            ReportHealth(
                now, health.session, each.n, each.change, each.ready, each.port, health.relay,
                each.reason,
            )
            for each in health.endpoints
        ]  # fmt: skip

    def accept_request(self, connection: Peer, number: int, message: Message) -> bool:
        """Accepts the keep-alives of a large cluster, which need no task."""
        if (
            not isinstance(message, Ping)
            or self._cluster_size() <= SMALL_CLUSTER
            or self._sessions.get(connection) != message.session
        ):
            return False
        self._on_message(connection)
        return self.keep_alives.accept(connection, number, message)

    async def on_request(self, connection: Peer, message: Message) -> Message:
        self._on_message(connection)
        match message:
            case Register():
                return await self._register(connection, message)
            case Ping():
                return await self._ping(connection, message)
            case Drain(session) if self._departures is not None:
                self._check_session(connection, session)
                return Draining(await self._departures.drain(session))
            case Leave():
                return await self._leave(connection, message)
            case HasBlob() | GetBlob() | PutBlob():
                hello = connection.greeting
                worker = hello.node if isinstance(hello, Hello) else ""
                return await self._blob_handler.answer(message, worker, self._clock.ticks())
            case OpenStream() if isinstance(hello := connection.greeting, Hello):
                return await self._blob_handler.open_stream(message, hello.role, hello.node)
            case PinPackages() if self._pins and isinstance(connection.greeting, Hello):
                return await self._pins.answer(connection.greeting.node, message)
            case WarnAttempt():
                return await self._add_warnings(connection, message)
            case PutLogs() if self._logs is not None:
                return await self._put_logs(connection, message, self._logs)
            case FindDeleted(runs) if self._find_deleted is not None:
                return Forget(await self._find_deleted(runs))
            case _:
                raise ProtocolError(
                    f"a worker cannot request {type(message).__name__} from a server"
                )

    def on_closed(self, connection: Peer, reason: str) -> None:
        last_heartbeat = self.heartbeats.remove(connection)
        session = self._sessions.pop(connection, None)
        if session is not None and self._control.get(session) is connection:
            del self._control[session]
            self._loads.pop(session, None)
            self._known_loads.pop(session, None)
            self._registrations.pop(session, None)
            self._definitions.pop(session, None)
            self._boots.pop(session, None)
            self._skews.pop(session, None)
            self._results.pop(session, None)
            self.gpu_watch.idle_since.pop(session, None)
            self.leadership.add_inputs([WorkerGone(session, last_heartbeat)])
            self._bulk_opened.pop(self._names.get(session, ""), None)
            log.info("worker %s is disconnected: %s", self._names.pop(session, None), reason)
        hello = connection.greeting
        for by_name in (self._bulk, self._opens_bulk):
            if isinstance(hello, Hello) and by_name.get(hello.node) is connection:
                del by_name[hello.node]

    async def _register(self, connection: Peer, message: Register) -> Message:
        """Opens a worker session, or continues it on this connection.

        Raises Refused, and the errors of `propose`."""
        hello = connection.greeting
        if not isinstance(hello, Hello) or hello.node != message.name or hello.lane != "control":
            raise Refused("a worker must register on the control lane, with the name of its Hello")
        if message.definitions < OLDEST_DEFINITIONS:
            raise Refused(
                f"worker {message.name} or its warden runs a Grampus from before {OLDEST_RELEASE}:"
                " stop it without --detach, install this release there, and start it again"
            )
        if not await self.leadership.wait_open():
            self.on_redirected(message)
            return RedirectToLeader(self._directory.leader())
        if any(
            name == message.name and boot != message.boot for name, boot in self._boots.values()
        ):
            raise Refused(
                f"worker {message.name} is still connected from another machine, or from before a"
                " reboot: each machine needs its own name and data folder"
            )
        async with self._registering:
            if self._power_cuts is not None:
                await self._power_cuts.warn(message)
            answer = await self._worker_sessions.open(message) if self.leadership.is_open else None
            if isinstance(answer, int) and self._departures is not None:
                await self._departures.set_leaving(answer, message.draining)
        if isinstance(answer, Refusal):
            raise Refused(answer.reason)
        if answer is None or not self.leadership.is_open:
            # This server lost leadership meanwhile. The next leader uses the session, if it exists.
            return RedirectToLeader(self._directory.leader())
        old = self._control.get(answer)
        self._control[answer] = connection
        self._sessions[connection] = answer
        self._names[answer] = message.name
        self._opens_bulk[message.name] = connection
        self.heartbeats.add(connection, message.leased)
        self._boots[answer] = message.name, message.boot
        self._registrations[answer] = message
        self._definitions[answer] = message.definitions
        self._results[answer] = set(message.results)
        # The next load is passed on even if it is the same as the last one: a request to make an
        # environment may be lost with the old connection.
        self._loads.pop(answer, None)
        self._known_loads.pop(answer, None)
        if old is not None and old is not connection:
            self._sessions.pop(old, None)
            old.close("the worker has opened a new connection")
        log.info(
            "worker %s is connected: group %s, %d slots, containment %s",
            message.name, message.group, message.slots, message.containment,
        )  # fmt: skip
        connected = WorkerConnected(
            answer, message.lacks_jupyter, message.definitions, bool(message.results),
            offer_of(message), message.isolation,
        )  # fmt: skip
        self.leadership.add_inputs([connected])
        self.on_registered(message)
        return Registered(
            answer,
            self._directory.servers(),
            self._logs is not None,
            workers=self._cluster_size(),
            api=self.api_urls(),
        )

    def _cluster_size(self) -> int:
        """Returns `Pong.workers`."""
        return len(self._control)

    async def _ping(self, connection: Peer, message: Ping) -> Message:
        """Answers a keep-alive. Raises Refused if the connection has no such session, NoQuorum if
        leadership is not confirmed."""
        self._check_session(connection, message.session)
        return self._answer_ping(connection, message, await self.leadership.confirm_leadership())

    def _answer_ping(self, connection: Peer, message: Ping, is_confirmed: bool) -> Message:
        if not is_confirmed:
            raise NoQuorum("no majority confirms that this server leads: try another server")
        # The session may have moved to another connection, or been given up, in the meantime.
        self._check_session(connection, message.session)
        self.heartbeats.on_confirmed(connection)
        self._skews[message.session] = message.skew
        return Pong(self._cluster_size(), self._clock.now(), self._directory.servers())

    def clock_conditions(self) -> list[Condition]:
        """Returns a condition for each connected worker whose clock disagrees with the leader's."""
        return [
            worker_clock_condition(self._names[session], skew)
            for session, skew in self._skews.items()
            if skew
        ]

    def _check_session(self, connection: Peer, session: int) -> None:
        if self._sessions.get(connection) != session:
            raise Refused("register first")

    async def _leave(self, connection: Peer, message: Leave) -> Message:
        """Ends the session of a worker that was stopped by its user. Raises Refused, and the errors
        of `propose`."""
        if self._sessions.get(connection) != message.session:
            raise Refused("a worker can end only its own session")
        if self._departures is not None:
            await self._departures.warn_of_unsent_logs(message.session, message.unsent_logs)
        command = EndWorkerSession(self._clock.now(), message.session, "its worker was stopped")
        (answer,) = await self._proposer.propose(command)
        if isinstance(answer, Refusal):
            raise Refused(answer.reason)
        return Left()

    async def _put_logs(self, connection: Peer, message: PutLogs, logs: LogReceiving) -> LogsStored:
        """Stores output of attempts. Raises Refused if they are not attempts of this worker."""
        hello = connection.greeting
        if not isinstance(hello, Hello) or self._names.get(message.session) != hello.node:
            raise Refused("a worker can send only output of its own session")
        return await logs.put(message)

    async def _add_warnings(self, connection: Peer, message: WarnAttempt) -> Ack:
        hello, session, n = connection.greeting, message.session, message.n
        if not isinstance(hello, Hello) or self._names.get(session) != hello.node:
            raise Refused("a worker can warn only about attempts of its own session")
        command = AnnotateAttempt(self._clock.now(), session, n, message.warnings, "")
        await self._proposer.propose(command)
        return Ack(session, [n], [])

    def _on_message(self, connection: Peer) -> None:
        if connection in self._sessions:
            self.heartbeats.on_message(connection)

    def _on_silent(self, connection: Peer) -> None:
        self.on_closed(connection, "no heartbeat arrived in time")
        # Otherwise requests for logs would wait for an answer of this worker. If it is back later,
        # it connects again.
        hello = connection.greeting
        if isinstance(hello, Hello) and (bulk := self._bulk.pop(hello.node, None)) is not None:
            bulk.close("no heartbeat arrived in time")

    # -- messages to workers, and their state ---------------------------------------------------

    def send(self, session: int, message: Message) -> None:
        """Sends a message to the worker of a session. The message is dropped if the worker is not
        connected; the next Sync then has the same effect."""
        connection = self._control.get(session)
        if connection is None:
            return
        try:
            connection.send(message)
        except ProtocolError:
            # This cannot happen: the limits of tasks, params and inputs keep messages below the
            # size of a frame.
            log.exception("a message to worker %s cannot be sent", self._names.get(session))

    def send_all(self, message: Message) -> None:
        for connection in self._control.values():
            connection.send(message)

    def disconnect_all(self, reason: str) -> None:
        """Ends all registrations, so that the workers register at the new leader. In a large
        cluster the connections stay open as standby connections."""
        kept = set(self._opens_bulk.values()) if self._cluster_size() > SMALL_CLUSTER else set()
        leaving, self._control = self._control, {}
        self._sessions.clear()
        self._names.clear()
        self._opens_bulk.clear()
        self.heartbeats.clear()
        self._loads.clear()
        self._known_loads.clear()
        self._registrations.clear()
        self._definitions.clear()
        self._boots.clear()
        self._skews.clear()
        self._results.clear()
        self.gpu_watch.idle_since.clear()
        for connection in leaving.values():
            if connection in kept:
                connection.send(Goodbye(reason, DEPOSED))
            else:
                connection.send(Goodbye(reason))
                connection.close(reason)

    def registered(self) -> Collection[str]:
        """Returns the names of the workers that have a control connection."""
        return self._names.values()

    def names(self) -> list[str]:
        """Returns the workers to which `request_worker` can send requests."""
        return list(self._bulk | self._opens_bulk)

    async def visit(self, request: VisitRequest, within: float = 8.0) -> Message:
        """Passes a visitor's request to the worker of its session."""
        if request.session not in self._control:
            raise ServerUnreachable("the task's worker is not connected")
        return await self.request_worker(self._names[request.session], request, within)

    async def diagnose(self, question: GetDiagnostics, within: float) -> Message:
        """Passes the question to the worker of its session."""
        if question.session not in self._control:
            raise ServerUnreachable("it is not connected to the leader")
        return await self.request_worker(self._names[question.session], question, within)

    async def request_worker(self, worker: str, message: Message, within: float) -> Message:
        """Sends a request over the bulk connection of a worker and returns its answer. `within` is
        in seconds. Raises ServerUnreachable if the worker is not connected."""
        if worker not in self._bulk and (control := self._opens_bulk.get(worker)):
            control.send(OpenBulk())
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(within):
                    await self._bulk_opened.setdefault(worker, asyncio.Event()).wait()
        connection = self._bulk.get(worker)
        if connection is None:
            raise ServerUnreachable(f"worker {worker} is not connected")
        return await connection.request(message, within)

    @property
    def loads(self) -> Mapping[int, Load | None]:
        """The last reported load by session; None for a connected worker that has not reported
        yet."""
        return {session: self._loads.get(session) for session in self._control}

    def loads_with_problems(self) -> dict[int, Load]:
        """Returns the loads that report a problem, such as trouble, damage or a broken GPU."""
        loads = {session: self._loads.get(session) for session in sorted(self._with_problems)}
        found = {session: load for session, load in loads.items() if load and _has_problem(load)}
        self._with_problems = set(found)
        return found

    def last_heartbeat(self, session: int) -> int | None:
        """Returns when a connected worker was last heard, in wall ms."""
        return self.heartbeats.last(self._control[session])

    @property
    def definitions(self) -> Mapping[int, int]:
        """The apply version that each connected worker knows, by session."""
        return self._definitions

    @property
    def registrations(self) -> Mapping[int, Register]:
        """Those of the connected workers, by session."""
        return self._registrations
