"""Runs the loop around the scheduler core: it collects inputs, calls `step`, sends messages and
proposes commands.

Each round sends the messages first, because they are consequences of committed events. Then it
proposes the commands. Their results come back as events, like those of all other commands. A
refused command comes back as `CommandRefused`, and its run is read from the ledger again.

A driver is used for one leadership. The next one starts from the ledger alone.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence

from grampus.domain.access.isolation import NONE
from grampus.domain.run import IN_MEMORY_LIMIT, AttemptState
from grampus.errors import GrampusError, NoQuorum
from grampus.ledger.access.events import AccessChanged
from grampus.ledger.bookings.commands import ReportAttempt2
from grampus.ledger.homes.commands import PlaceHome
from grampus.ledger.isolation.events import IsolationChanged
from grampus.ledger.outputs.commands import KeepListed
from grampus.ledger.proposer import Proposer
from grampus.ledger.run_warnings.commands import RecordProcess
from grampus.ledger.runs.commands import Command, Refusal, ReportAttempt
from grampus.ledger.runs.events import (
    AttemptFinished,
    Event,
    RunDeleted,
    RunFinished,
    WorkerMarkedSilent,
    WorkflowApplied,
    WorkflowDeleted,
)
from grampus.ledger.runs.flow_commands import DecideTasks
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.story import listed
from grampus.ledger.vault.events import VaultChanged
from grampus.protocol import Forget, Message, RunEnded
from grampus.scheduler.core import input_locations
from grampus.scheduler.core.decisions import (
    Decisions,
    RequestEnvironment,
    SchedulerMessage,
    SendAssign,
)
from grampus.scheduler.core.early_starts import may_start_early, start_early
from grampus.scheduler.core.inputs import (
    RETRYABLE_CODES,
    CommandRefused,
    SchedulerCommand,
    SchedulerInput,
    SecretsLocked,
    StateLoaded,
    Stopping,
)
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.small_disks import excuse_small_disk
from grampus.scheduler.leader_threads import run_on_thread
from grampus.scheduler.proposing import LeadershipLost, propose_or_refuse
from grampus.scheduler.state_loader import StateLoader
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.scheduler.workers.assignments import AssignmentBuilder
from grampus.scheduler.workers.connections import WorkerConnections
from grampus.scheduler.workers.given_datasets import AssignedDatasets
from grampus.system.deadline_timer import DeadlineTimer
from grampus.system.side_work import contained

log = logging.getLogger("grampus.master")

#: How many commands are proposed together at most.
MAX_COMMANDS_PER_PROPOSAL = 500
#: How many inputs are handled before other tasks of the event loop get a turn.
MAX_INPUTS_PER_TURN = 1_000
#: How long to wait before the next proposal when the log accepts nothing, in seconds.
BUSY_RETRY_S = 0.05


class SchedulerDriver:
    """Driver of one scheduler core. Call `begin`, then `run`. `add_inputs` and `on_commit` can be
    called before that. All methods run on the event loop."""

    def __init__(
        self,
        proposer: Proposer,
        state_loader: StateLoader,
        assignments: AssignmentBuilder,
        workers: WorkerConnections,
        clock: TrustedClock,
        reads: RunReaders | None = None,
    ) -> None:
        """Without `reads`, all assignments are built on the event loop."""
        self._reads = reads
        #: The assignments that wait for a list of partitions, each with its query.
        self._long: dict[SendAssign, Callable[[RunQueries], AssignedDatasets]] = {}
        self._has_long = asyncio.Event()
        self._proposer = proposer
        self._state_loader = state_loader
        self._assignments = assignments
        self._workers = workers
        self._clock = clock
        self._inbox: list[SchedulerInput] = []
        self._wake = asyncio.Event()
        self._timer = DeadlineTimer(self._wake.set)
        #: None before `begin`. Other components may read it for explanations, but not change it.
        self.scheduler: Scheduler | None = None

    def add_inputs(self, inputs: Iterable[SchedulerInput]) -> None:
        self._inbox.extend(inputs)
        self._wake.set()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        """Queues the events of a committed log entry."""
        found = [fact for fact in events if isinstance(fact, Event)]
        if found:
            self.add_inputs(found)  # type: ignore[arg-type]

    def forget_outdated(self, events: Sequence[object]) -> None:
        """Drops what these events make outdated. Routine events never do that."""
        for event in events:
            if isinstance(event, AccessChanged):
                self._assignments.forget_users()
            elif isinstance(event, IsolationChanged):
                self._workers.unisolated.clear()
            elif isinstance(event, WorkflowApplied | WorkflowDeleted):
                self._assignments.homes.forget()
            elif isinstance(event, Event):
                self._state_loader.forget_run(event.run)
        if any(isinstance(event, VaultChanged) for event in events):
            self._assignments.forget_secrets()
            self._check_secrets()

    def _check_secrets(self) -> None:
        """Lets tasks with secrets wait while this server cannot decrypt them."""
        self.add_inputs([SecretsLocked(self._assignments.has_locked_secrets())])

    def stop(self) -> None:
        """Starts no more attempts. Running ones are still managed."""
        self.add_inputs([Stopping()])

    async def begin(self, epoch: int) -> None:
        """Reads the state from the ledger, which has applied BeginLeadership by now."""
        self._state_loader.forget_runs()
        # The queue may contain events that are included in this state. The scheduler skips them.
        loaded = await self._load_state()
        self._inbox.insert(0, loaded)
        log.info(
            "leadership begins with epoch %d: %d live attempts, %d tasks ready",
            epoch, len(loaded.live), len(loaded.ready),
        )  # fmt: skip
        self.scheduler = Scheduler(epoch)
        self._check_secrets()

    async def run(self) -> None:
        """Runs until it is cancelled. Raises LeadershipLost when another leadership has begun."""
        assert self.scheduler is not None
        while True:
            earlier = await self._take_backlog(self.scheduler)
            inputs, self._inbox = self._inbox, []
            self._wake.clear()
            clock_trusted, uptime = self._clock.is_trusted(), self._clock.ticks()
            decisions = self.scheduler.step(
                self._clock.now(),
                self._state_loader.complete(inputs),
                not clock_trusted,
                uptime,
                self._workers.stall_detector.update(uptime),
            )
            await self._send_messages(decisions.messages)
            self._on_events(earlier + inputs)
            if decisions.leadership_lost:
                raise LeadershipLost("another leadership has begun")
            if decisions.commands or decisions.runs_to_reload:
                await self._propose(decisions)
            if self.scheduler.homes.places:
                await self._place_homes(self.scheduler, uptime)
            if not self._inbox:
                self._set_timer(decisions.wake_at)
                await self._wake.wait()

    async def _take_backlog(self, scheduler: Scheduler) -> list[SchedulerInput]:
        """Hands over inputs in slices, until one step can take the rest, and returns them. Nothing
        is decided meanwhile, because a later input may be a keep-alive or a more urgent task."""
        taken: list[SchedulerInput] = []
        while len(self._inbox) > MAX_INPUTS_PER_TURN:
            inputs = self._inbox[:MAX_INPUTS_PER_TURN]
            del self._inbox[:MAX_INPUTS_PER_TURN]
            complete = self._state_loader.complete(inputs)
            scheduler.take(self._clock.now(), complete, self._clock.ticks())
            taken += inputs
            await asyncio.sleep(0)
        return taken

    async def _place_homes(self, scheduler: Scheduler, uptime: int) -> None:
        homes = self._state_loader.homes
        for change in homes.changes(scheduler, uptime):
            if isinstance(change, PlaceHome):
                await propose_or_refuse(self._proposer, [change], BUSY_RETRY_S)
            self._inbox.append(homes.find(change.name))

    async def _load_state(self) -> StateLoaded:
        """Reads the state on a thread. Waits for the thread even if it is cancelled, so that the
        connection is free for the next leadership."""
        reading = run_on_thread(self._state_loader.load_state)
        try:
            return await asyncio.shield(reading)
        finally:
            if not reading.done():
                await asyncio.wait([reading])

    async def _propose(self, decisions: Decisions) -> None:
        """Proposes the commands and queues their refusals as inputs, then the reloaded runs."""
        for start in range(0, len(decisions.commands), MAX_COMMANDS_PER_PROPOSAL):
            commands = decisions.commands[start : start + MAX_COMMANDS_PER_PROPOSAL]
            answers = await propose_or_refuse(self._proposer, commands, BUSY_RETRY_S)
            self._inbox.extend(
                CommandRefused(command, answer)
                for command, answer in zip(commands, answers, strict=True)
                if isinstance(answer, Refusal)
            )
        for run in decisions.runs_to_reload:
            self._inbox.append(self._state_loader.load_run(run))

    async def propose_reports(self, reports: Sequence[Command]) -> list[object]:
        """Proposes reports of attempts and decisions, together with the starts of tasks that become
        ready with them. Returns the answers to `reports`, and raises what `Proposer.propose`
        does."""
        self._note_locations(reports)
        if (scheduler := self.scheduler) is not None:
            reports = [
                excuse_small_disk(scheduler, each) if isinstance(each, ReportAttempt) else each
                for each in reports
            ]
        starts = self._early_starts(reports)
        if not starts:
            return await self._proposer.propose(*reports)
        try:
            answers = await propose_or_refuse(self._proposer, (*reports, *starts), BUSY_RETRY_S)
        except GrampusError as error:
            self.add_inputs(
                CommandRefused(start, Refusal("no-quorum", str(error))) for start in starts
            )
            raise
        for start, answer in zip(starts, answers[len(reports) :], strict=True):
            if isinstance(answer, Refusal):
                self.add_inputs([CommandRefused(start, answer)])
        for answer in answers[: len(reports)]:
            if isinstance(answer, Refusal) and answer.code in RETRYABLE_CODES:
                raise NoQuorum(answer.reason)
        return answers[: len(reports)]

    def _note_locations(self, reports: Sequence[Command]) -> None:
        if (scheduler := self.scheduler) is None:
            return
        for report in reports:
            if isinstance(report, RecordProcess):
                if step := scheduler.live.get(report.session, {}).get(report.n):
                    scheduler.queue.inputs.on_shared_step(step)
            if not isinstance(report, ReportAttempt) or report.output is None:
                continue
            ended = scheduler.live.get(report.session, {}).get(report.n)
            if ended is not None and report.output.size >= input_locations.MIN_BYTES:
                readers = self._state_loader.load_readers(ended.run, ended.index)
                scheduler.queue.inputs.on_result(ended, report.output.size, readers)

    def _early_starts(self, reports: Sequence[Command]) -> list[SchedulerCommand]:
        scheduler, starts = self.scheduler, list[SchedulerCommand]()
        if scheduler is None or not may_start_early(scheduler):
            return starts
        now = self._clock.now()
        split = {each.owner for each in reports if isinstance(each, KeepListed)}
        for report in reports:
            if isinstance(report, ReportAttempt) and report.state == AttemptState.SUCCEEDED:
                if report.output is not None and report.output.size > IN_MEMORY_LIMIT:
                    continue  # Only the ledger knows which tasks then need a newer worker.
                files = report.files if isinstance(report, ReportAttempt2) else None
                if files is not None and files.blob in split:
                    continue  # Likewise.
                ended = scheduler.live.get(report.session, {}).get(report.n)
                if ended is not None and ended.endpoint is None:
                    ready = self._state_loader.load_next(ended.run, ended.index, now)
                    starts += start_early(scheduler, now, ended, ready)
            elif isinstance(report, DecideTasks):
                ready = self._state_loader.load_decided(report.decisions, now)
                starts += start_early(scheduler, now, None, ready)
        return starts

    async def _send_messages(self, messages: tuple[SchedulerMessage, ...]) -> None:
        built = [
            (message.session, self._build(message))
            for message in messages
            if not self._defer(message)
        ]
        await self._assignments.store_blobs()
        for session, message in built:
            if message is not None:
                self._workers.send(session, message)

    def _defer(self, message: SchedulerMessage) -> bool:
        if self._reads is None or not isinstance(message, SendAssign):
            return False
        if query := self._assignments.find_long_query(message):
            self._long[message] = query
            self._has_long.set()
        return query is not None

    async def send_long_assignments(self) -> None:
        """Runs beside `run`, so that neither elections nor leases wait for lists of partitions.
        If one fails, its worker asks for it again after the next Sync."""
        while self._reads is not None and await self._has_long.wait():
            order, query = next(iter(self._long.items()))
            with contained("assigning partitions"):
                assigned = await self._reads.query(query) if self._is_live(order) else None
                if self._is_live(order) and (message := self._build(order, assigned)):
                    await self._assignments.store_blobs()
                    self._workers.send(order.session, message)
            del self._long[order]
            if not self._long:
                self._has_long.clear()

    def _is_live(self, order: SendAssign) -> bool:
        return self.scheduler is not None and order.n in self.scheduler.live.get(order.session, {})

    def _build(
        self, message: SchedulerMessage, assigned: AssignedDatasets | None = None
    ) -> Message | None:
        """Returns the message for the worker, or None if there is nothing to send."""
        if not isinstance(message, SendAssign | RequestEnvironment):
            return message
        if team := self._assignments.team_of(message.run):
            if (worker := self._workers.registrations.get(message.session)) is None:
                return None  # Its level is unknown. It gets a Sync when it is back.
            self._workers.unisolated.add(message.session, team)
            if worker.isolation == NONE:
                team = ""
        if isinstance(message, SendAssign):
            return self._assignments.build(message, team, assigned)
        return self._assignments.build_environment(message, team)

    def _on_events(self, events: list[SchedulerInput]) -> None:
        """Frees cached data of finished runs, and tells workers to delete the files of deleted
        ones. Logs silent workers and lost attempts."""
        deleted, has_deleted_workflow = [], False
        lost: dict[tuple[str, str], list[str]] = {}
        for event in events:
            if isinstance(event, RunFinished):
                self._assignments.forget_run(event.run)
                for session in self._assignments.sharing.finish(event.run):
                    self._workers.send(session, RunEnded(event.run))
            elif isinstance(event, RunDeleted):
                deleted.append(event.run)
            elif isinstance(event, WorkflowDeleted):
                has_deleted_workflow = True
            elif isinstance(event, WorkerMarkedSilent):
                log.warning("worker %s is unreachable: it has sent no heartbeat", event.worker)
            elif isinstance(event, AttemptFinished) and event.state == AttemptState.LOST:
                name = f"{event.run}/{event.task}.{event.attempt}"
                lost.setdefault((event.worker, event.error), []).append(name)
        for (worker, why), names in lost.items():
            log.warning("lost %s on worker %s: %s", listed(names), worker, why)
        if has_deleted_workflow:
            deleted += self._state_loader.homes.deleted_folders()
        for start in range(0, len(deleted), MAX_COMMANDS_PER_PROPOSAL):
            self._workers.send_all(Forget(deleted[start : start + MAX_COMMANDS_PER_PROPOSAL]))

    def _set_timer(self, wake_at: int | None) -> None:
        # The wall clock may jump, so the time is checked at least once a second.
        delay = None if wake_at is None else min(max(0, wake_at - self._clock.now()) / 1000, 1.0)
        self._timer.set(delay)
