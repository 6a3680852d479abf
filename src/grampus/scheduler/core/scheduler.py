"""Decides which task starts on which worker. It does no I/O: its decisions depend only on its
inputs.

`step` gets all inputs since the last step and returns `Decisions`. It first handles the inputs,
then places tasks once. A proposed start keeps its slots reserved until the ledger answers with an
`AttemptStarted` event or a refusal.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from msgspec import UnsetType
from msgspec.structs import replace

from grampus.domain.access.isolation import FULL, NONE
from grampus.domain.cluster.pace import slowdown
from grampus.domain.flow.elements import FIRST_ELEMENT, element_index, task_index
from grampus.domain.run import TaskState
from grampus.ledger.bookings.commands import Preempt, StartBooked
from grampus.ledger.pools.events import PoolChanged
from grampus.ledger.runs.commands import (
    ExpireRun,
    GrantLeases,
    LoseAttempts,
    MarkWorkerSilent,
)
from grampus.ledger.runs.events import (
    AttemptFinished,
    AttemptStarted,
    AttemptStopping,
    AttemptSucceededLate,
    CallsChanged,
    DriverKept,
    EndpointLimits,
    Event,
    LeaseGranted,
    RunCancelling,
    RunFinished,
    RunPaused,
    RunResumed,
    RunStarted,
    TaskCancelling,
    TaskFinished,
    TaskReady,
    TurnAwaited,
    WorkerDraining,
    WorkerMarkedSilent,
    WorkerRegisteredAgain,
    WorkerSessionEnded,
    WorkerSessionOpened,
)
from grampus.protocol import Kill, Sync
from grampus.scheduler.core.booking.booked_placement import BookedPlacement
from grampus.scheduler.core.booking.members import is_member, live_members, takes_over
from grampus.scheduler.core.booking.step import place_tasks
from grampus.scheduler.core.decisions import (
    Decisions,
    RequestEnvironment,
    SchedulerMessage,
    SendAssign,
)
from grampus.scheduler.core.inputs import (
    RETRYABLE_CODES,
    CommandRefused,
    EnvironmentsReported,
    GpusReported,
    HomeFound,
    LiveAttempt,
    LoadMeasured,
    OwnerLoaded,
    ReadyTask,
    ResultsTaken,
    RunLoaded,
    RunPlan,
    SchedulerCommand,
    SchedulerInput,
    SecretsLocked,
    StateLoaded,
    Stopping,
    TeamsLoaded,
    WorkerConnected,
    WorkerGone,
    WorkerSession,
    WorkerSynced,
    WorkerTroubled,
)
from grampus.scheduler.core.leases import Leases
from grampus.scheduler.core.placement.avoidance import Avoidance
from grampus.scheduler.core.placement.bookings import Bookings
from grampus.scheduler.core.placement.candidates import CandidateCache
from grampus.scheduler.core.placement.homes import Homes
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.placement.pools import Pools, claims_of
from grampus.scheduler.core.placement.shares import GroupPart
from grampus.scheduler.core.placement.start_commands import start_commands
from grampus.scheduler.core.placement.teams import Teams
from grampus.scheduler.core.ready_queue import ReadyQueue
from grampus.scheduler.core.timers import Timers

#: Time in ms between two Sync messages to a worker. They contain the full list of its attempts.
#: An idle worker of a large cluster gets fewer.
SYNC_INTERVAL_MS = 10_000
#: Maximum number of starts in one step, so that a step stays short.
MAX_STARTS_PER_STEP = 1_000
MAX_GRANTS_PER_COMMAND, MAX_SYNCS_PER_STEP = 1_000, 200
#: Time in ms after which the end of a run by its timeout is proposed again if the proposal failed.
EXPIRE_RETRY_MS = 1_000
#: Inputs that may change which workers can run a task.
_CHANGE_WORKERS = frozenset((
    StateLoaded, WorkerSessionOpened, WorkerSessionEnded, WorkerDraining, WorkerConnected,
    WorkerGone, WorkerTroubled, ResultsTaken,
))  # fmt: skip
#: Inputs that may change which GPUs a worker can give out, and all that change what it offers.
_CHANGE_GPUS = frozenset(
    (GpusReported, WorkerSessionEnded, WorkerMarkedSilent, WorkerRegisteredAgain)
)
_CHANGE_OFFERS = _CHANGE_GPUS | _CHANGE_WORKERS - {StateLoaded}


class Scheduler:
    def __init__(self, epoch: int) -> None:
        self.epoch = epoch
        self.revision = 0
        self.workers: dict[int, WorkerCapacity] = {}
        self.candidates = CandidateCache(self.workers)
        self.queue = ReadyQueue()
        self.pools = Pools()
        self.teams = Teams()
        self.queue.share_of = self.teams.share_of
        self.homes = Homes()
        #: Attempts that are not final, by session and number.
        self.live: dict[int, dict[int, LiveAttempt]] = {}
        self.live_by_run: dict[str, dict[tuple[int, int], None]] = {}
        self.avoidance = Avoidance(self.teams, self.live)
        self.booked = BookedPlacement(
            self.queue, self.workers, self.live, self.attempts_of, self._is_ended
        )
        #: Runs that are being cancelled; True if the tasks that clean up are ended, too.
        self.cancelling: dict[str, bool] = {}
        #: Paused runs. Of their tasks, only those that poll are in the queue. When a run is
        #: resumed, the ledger emits a TaskReady event for each task again.
        self.paused: dict[str, None] = {}
        #: When the timeout of each run passes, as wall time in ms.
        self.run_timeouts = Timers[str]()
        #: Starts that are proposed and not answered: (run, task index, attempt) → session and task.
        self.proposed_starts: dict[tuple[str, int, int], tuple[int, ReadyTask]] = {}
        #: Detects unreachable workers, and attempts whose leases have expired.
        self.leases = Leases(epoch)
        #: Time since boot at the last step, and the difference of the wall time to it, in ms.
        self._uptime = self._wall_offset = 0
        #: When each connected worker gets its next Sync, as time since boot.
        self._next_sync = Timers[int]()
        self._messages: list[SchedulerMessage] = []
        self._runs_to_reload: dict[str, None] = {}
        self._leadership_lost = False
        self.stopping = False
        #: True if there are secrets that this server cannot decrypt. Then tasks with secrets wait.
        self.secrets_locked = False

    def take(self, now: int, inputs: Iterable[SchedulerInput], uptime: int) -> None:
        """Handles inputs, and leaves all decisions to the next `step`."""
        self._uptime = uptime
        self._wall_offset = now - uptime
        if self.pools.advance(uptime):
            self.booked.walk_again()
        for event in inputs:
            self._handle_input(now, event)

    def step(
        self,
        now: int,
        inputs: Iterable[SchedulerInput],
        clock_doubted: bool = False,
        uptime: int | None = None,
        awake_since: int = 0,
    ) -> Decisions:
        """Handles all inputs, then decides.

        `now` is the wall time and `uptime` the time since boot, in ms; `uptime` defaults to `now`.
        While `clock_doubted`, no run is ended by its timeout. `awake_since` is the uptime since
        which this server has run without a stall."""
        self.take(now, inputs, now if uptime is None else uptime)
        self.queue.move_due_tasks(now)
        grants: list[tuple[int, int, int]] = []
        for session in self._next_sync.pop_due(self._uptime, MAX_SYNCS_PER_STEP):
            self._send_sync(session)
            if self.workers[session].has_results:  # An upload must not block it for long.
                self._handle_input(now, ResultsTaken(session))
            grants += self.leases.wanted_grants(session, self._uptime)
        commands: tuple[SchedulerCommand, ...] = ()
        if not self._leadership_lost:
            commands = () if clock_doubted else self._expire_runs(now)
            if not self.stopping:
                commands += self.leases.due_commands(self._uptime, awake_since, now)
                for i in range(0, len(grants), MAX_GRANTS_PER_COMMAND):
                    some = tuple(grants[i : i + MAX_GRANTS_PER_COMMAND])
                    commands += (GrantLeases(now, self.epoch, some),)
                commands += self._place_tasks(now)
        decisions = Decisions(
            tuple(self._messages),
            commands,
            tuple(self._runs_to_reload),
            self._next_wake(now, clock_doubted),
            self._leadership_lost,
        )
        self._messages, self._runs_to_reload = [], {}
        return decisions

    # -- inputs ---------------------------------------------------------------------------------

    def _handle_input(self, now: int, event: SchedulerInput) -> None:
        if isinstance(event, Event):
            if event.revision <= self.revision:
                return
            self.revision = event.revision
        if type(event) in _CHANGE_WORKERS:
            self.candidates.clear()
        if type(event) in _CHANGE_OFFERS and (worker := self.workers.get(event.session)):  # type: ignore[union-attr]
            self.booked.on_worker(worker, type(event) in _CHANGE_GPUS)
        match event:
            case TaskReady():
                self._enqueue_ready(
                    now,
                    ReadyTask(
                        event.run, event.index, event.attempt, event.due,
                        event.group, event.slots, event.priority,
                        event.state == TaskState.RETRYING, event.longest, event.endpoint or None,
                        event.spark or "", event.notebook is True, event.environment or "",
                        event.secrets is True, event.definitions or 0, event.looking is True,
                        claims_of(event), event.restart or None, event.needs or None, event.task,
                        depth=event.depth or 0, datasets=event.datasets or (),
                    ),
                )  # fmt: skip
            case AttemptStarted():
                self._on_attempt_started(event)
            case AttemptFinished():
                self._on_attempt_finished(event)
            case AttemptStopping():
                self._on_attempt_stopping(event)
            case DriverKept():
                self._on_driver_kept(event.run)
            case TaskFinished():
                self.queue.remove(event.run, event.index)
            case AttemptSucceededLate(counts=True):
                self.queue.remove(event.run, event.index)
            case LeaseGranted():
                self.leases.on_granted(event.session, event.n, event.lease)
                if self._next_sync.get(event.session) not in (None, self._uptime):
                    self._next_sync.set(event.session, self._uptime)
            case TaskCancelling():
                self._on_task_cancelling(event)
            case RunStarted() | CallsChanged():
                if event.expires is not None:
                    self.run_timeouts.set(event.run, event.expires)
            case RunPaused():
                self.paused[event.run] = None
                self.queue.remove_run(event.run, but_looking=True)
            case RunResumed():
                self.paused.pop(event.run, None)
                if isinstance(event.expires, int):
                    self.run_timeouts.set(event.run, event.expires)
            case RunCancelling():
                self.paused.pop(event.run, None)
                self.run_timeouts.cancel(event.run)
                self._on_run_cancelling(event.run, event.by, event.hard is True)
            case RunPlan():
                self.avoidance.add_run(event)
                self.homes.add_run(event)
                if event.home is not None:
                    self.candidates.clear()
            case HomeFound():
                self.homes.update(event)
                self.candidates.clear()
            case RunFinished():
                self.avoidance.forget_run(event.run)
                if self.homes.forget_run(event.run):
                    self.candidates.clear()
                self.teams.owners.pop(event.run, None)
                self.teams.isolated.pop(event.run, None)
                self.cancelling.pop(event.run, None)
                self.paused.pop(event.run, None)
                self.run_timeouts.cancel(event.run)
            case WorkerSessionOpened():
                session = WorkerSession(
                    event.session, event.worker, event.group, event.slots, 1, event.registered,
                    draining=event.draining,
                )  # fmt: skip
                self._add_worker(now, session)
                self._set_limits(event.session, event.limits)
            case WorkerRegisteredAgain():
                self.leases.on_registered(event.session, event.registered, self._uptime)
                self._set_limits(event.session, event.limits)
            case WorkerMarkedSilent():
                self.leases.on_marked_silent(event.session)
                if worker := self.workers.get(event.session):
                    worker.silent = True
            case WorkerDraining():
                if worker := self.workers.get(event.session):
                    worker.draining = event.draining
                    self.avoidance.streaks.forget(worker)
            case WorkerSessionEnded():
                if worker := self.workers.pop(event.session, None):
                    self.avoidance.remove_worker(worker)
                self.leases.remove_session(event.session)
                self.live.pop(event.session, None)
                self._next_sync.cancel(event.session)
            case WorkerConnected():
                if worker := self.workers.get(event.session):
                    worker.connected, worker.unreachable_since = True, None
                    worker.silent, worker.bookings.offer = False, event.offer
                    worker.lacks_jupyter = event.lacks_jupyter
                    worker.environments.is_by_team = event.isolation != NONE
                    worker.isolates_fully = event.isolation == FULL
                    worker.definitions = event.definitions
                    worker.has_results = event.has_results
                    self.leases.on_connected(event.session)
                    self._send_sync(event.session)
            case ResultsTaken():
                if worker := self.workers.get(event.session):
                    worker.has_results = False
            case WorkerGone():
                self._on_worker_gone(event)
            case WorkerSynced():
                self._on_worker_synced(event)
            case WorkerTroubled():
                if worker := self.workers.get(event.session):
                    worker.trouble, worker.stuck = event.trouble, event.stuck
                    worker.hold(event.held_slots)
            case EnvironmentsReported():
                if worker := self.workers.get(event.session):
                    worker.environments.report(event.environments, now)
                    worker.preparing, worker.unreached = event.preparing, event.unreached
                    self.booked.walk_again()
            case GpusReported():
                if worker := self.workers.get(event.session):
                    worker.bookings.reported, worker.bookings.unoffered = (
                        event.gpus,
                        event.unoffered,
                    )
            case LoadMeasured():
                if worker := self.workers.get(event.session):
                    worker.bookings.measured = event.cpu, event.memory
            case PoolChanged():
                self.pools.set_places(event.pool, event.places)
                if isinstance(event.rate, str):
                    self.pools.set_rate(event.pool, event.rate)
                self.booked.walk_again()
            case OwnerLoaded():
                self.teams.owners[event.run] = event.owner
                if event.team:
                    self.teams.isolated[event.run] = event.team
            case TeamsLoaded():
                self._load_teams(event)
            case SecretsLocked():
                self.secrets_locked = event.locked
                self.booked.walk_again()
            case CommandRefused():
                self._on_command_refused(event)
            case TurnAwaited():
                for index in event.indexes:
                    self.queue.remove(event.run, index)
            case RunLoaded():
                self.queue.remove_run(event.run)
                for task in event.ready:
                    self._enqueue_ready(now, task)
            case StateLoaded():
                self._load_state(now, event)
            case Stopping():
                self.stopping = True
            case _:
                pass  # events that do not concern placement

    def _load_state(self, now: int, loaded: StateLoaded) -> None:
        self.revision = loaded.revision
        self.pools.load(loaded.pools)
        for pool, rate, started in loaded.rates:
            self.pools.set_rate(pool, rate, started - self._wall_offset if started else None)
        for dataset, holder in loaded.copies:
            self.queue.inputs.on_datasets([dataset], holder)
        for session in loaded.sessions:
            self._add_worker(now, session)
        self.avoidance.load(loaded, self._uptime)
        for attempt in loaded.live:
            self._add_live(attempt)
        for plan in loaded.plans:
            self.homes.add_run(plan)
        for task in loaded.ready:
            self.queue.put(now, self._with_plan(task))
        self.cancelling = {run: run in loaded.hard for run in loaded.cancelling}
        self.paused = dict.fromkeys(loaded.paused)
        for run, expires in loaded.timeouts:
            self.run_timeouts.set(run, expires)
        self.booked.on_loaded(self._uptime)

    def _load_teams(self, loaded: TeamsLoaded) -> None:
        teams = self.teams
        teams.load(loaded)
        self.queue.change_all(teams.mark)
        for live in self.live.values():
            for n, attempt in live.items():
                live[n] = teams.mark(attempt)
                teams.count(live[n])
                self._hold(live[n], attempt.session)
        for key, (session, task) in self.proposed_starts.items():
            marked = teams.mark(task)
            self.proposed_starts[key] = session, marked
            teams.count(marked)
            self._hold(marked, session)
        for worker in self.workers.values():
            self.booked.on_changed(worker)

    def _on_worker_gone(self, event: WorkerGone) -> None:
        last_heartbeat = self._uptime if event.last_heartbeat is None else event.last_heartbeat
        self.leases.on_disconnected(event.session, last_heartbeat)
        if worker := self.workers.get(event.session):
            worker.connected, worker.unreachable_since = False, last_heartbeat + self._wall_offset
            self._next_sync.cancel(event.session)

    def _add_worker(self, now: int, session: WorkerSession) -> None:
        worker = WorkerCapacity(
            session.session, session.worker, session.group, session.slots, session.next_n,
            Bookings(session.endpoints, session.memory, session.processors),
        )  # fmt: skip
        worker.unreachable_since, worker.homes = now, self.homes.places
        worker.draining = bool(session.draining)
        worker.silent = bool(session.silent)
        self.leases.add_session(
            session.session, session.worker, session.registered, worker.silent, self._uptime
        )
        worker.on_freed, worker.on_booked = self.candidates.on_freed, self.booked.on_changed
        self.workers[session.session] = worker
        self.avoidance.add_worker(worker)

    def _set_limits(self, session: int, limits: EndpointLimits | UnsetType) -> None:
        """Stores how many endpoints the worker can run. Bookings can depend on the memory of the
        worker, so they are added up again."""
        worker = self.workers.get(session)
        if worker is None or not limits:
            return
        room = worker.bookings
        room.limit, room.memory, room.processors = (
            limits.endpoints,
            limits.memory,
            limits.processors,
        )
        room.clear()
        proposed = [task for where, task in self.proposed_starts.values() if where == session]
        works: list[LiveAttempt | ReadyTask] = [*self.live.get(session, {}).values(), *proposed]
        for work in works:
            room.book(work)

    def _enqueue_ready(self, now: int, task: ReadyTask) -> None:
        """Adds the task to the queue, unless its run is paused or its start is already proposed."""
        if (task.run not in self.paused or task.looking) and (
            task.run,
            task.index,
            task.attempt,
        ) not in self.proposed_starts:
            self.queue.put(now, self.teams.mark(self._with_plan(task)))

    def _with_plan(self, task: ReadyTask) -> ReadyTask:
        """Adds what only the plan of its run knows: its model and its home."""
        if (plan := self.avoidance.plans.get(task.run)) is not None and plan.models:
            task = replace(task, model=plan.models.get(task_index(task.index), ""))
        return self.homes.mark(task)

    def _on_attempt_started(self, event: AttemptStarted) -> None:
        self.queue.remove(event.run, event.index, event.attempt)
        self._release_slots(event.run, event.index, event.attempt)
        worker = self.workers.get(event.session)
        if worker is None:
            return
        worker.next_n = max(worker.next_n, event.n + 1)
        if (self._next_sync.get(event.session) or 0) > self._uptime + SYNC_INTERVAL_MS:
            self._next_sync.set(event.session, self._uptime + SYNC_INTERVAL_MS)
        if not event.endpoint and not event.depth:
            worker.on_attempt_started(event.n, event.at)
        if event.datasets:
            self.queue.inputs.on_datasets(event.datasets, event.session)
        self._add_live(
            LiveAttempt(
                event.session, event.n, event.run, event.index, event.attempt, event.slots,
                event.revision, event.lease, event.endpoint or None, event.cleanup is True,
                claims=claims_of(event), grows_since=event.at if event.grows is True else None,
                booking=event.booking or None, needs=event.needs or None, name=event.task,
                started=event.at, depth=event.depth or 0,
            )
        )  # fmt: skip
        self._send_assign(event.session, event.n)

    def _add_live(self, attempt: LiveAttempt) -> None:
        if self.teams.owners:
            attempt = self.teams.mark(attempt)
            self.teams.count(attempt)
        self._hold(attempt, attempt.session)
        self.live.setdefault(attempt.session, {})[attempt.n] = attempt
        self.live_by_run.setdefault(attempt.run, {})[(attempt.session, attempt.n)] = None
        self.leases.add_attempt(attempt.session, attempt.n, attempt.lease)
        if attempt.grows_since is not None:
            began = min(attempt.grows_since - self._wall_offset, self._uptime)
            self.leases.let_grow(attempt.session, attempt.n, began)
        self.pools.take(attempt.claims)
        if worker := self.workers.get(attempt.session):
            worker.reserve(attempt)

    def _on_attempt_finished(self, event: AttemptFinished) -> None:
        session, n = event.session, event.n
        self.leases.remove_attempt(session, n)
        attempt = self.live.get(session, {}).pop(n, None)
        if attempt is None:
            return
        self._release_places(attempt)
        if worker := self.workers.get(session):
            if attempt.needs is not None or attempt.endpoint is not None:
                self.booked.on_finished(worker, attempt, event.at)
            worker.release(attempt)
            worker.on_attempt_finished(n, event.at, event.took)
            if not self._is_ended(attempt):
                self.avoidance.on_finished(worker, attempt, event, self._uptime)
        attempts = self.live_by_run[attempt.run]
        del attempts[(session, n)]
        if not attempts:
            del self.live_by_run[attempt.run]
        elif is_member(attempt):  # Its Sync tells the first member that is left to take over.
            for first in live_members(self.attempts_of(attempt.run), task_index(attempt.index))[:1]:
                if first.index > attempt.index and self._next_sync.get(first.session) is not None:
                    self._next_sync.set(first.session, self._uptime)

    def _on_driver_kept(self, run: str) -> None:
        for attempt in self.attempts_of(run):
            if attempt.depth and (worker := self.workers.get(attempt.session)):
                worker.drivers[attempt.depth] -= 1
                self.live[attempt.session][attempt.n] = replace(attempt, depth=0, is_kept=True)

    def _hold(self, work: LiveAttempt | ReadyTask, session: int) -> None:
        if self.teams.shares is not None and (worker := self.workers.get(session)):
            self.teams.shares.add(work, worker.group)

    def _release_places(self, work: LiveAttempt | ReadyTask) -> None:
        if self.teams.shares is not None:
            self.teams.shares.remove(work)
        if work.owner in self.teams.quotas:
            self.teams.count(work, -1)
            if self.teams.kept_for:
                self.booked.walk_again()
        if work.claims:
            self.pools.release(work.claims)
            self.booked.walk_again()

    def attempts_of(self, run: str) -> Iterator[LiveAttempt]:
        return (self.live[session][n] for session, n in self.live_by_run.get(run, ()))

    def _kill(self, attempt: LiveAttempt, reason: str, notice: bool = False) -> None:
        self._messages.append(Kill(attempt.session, attempt.n, reason, notice))
        if attempt.needs is not None and (worker := self.workers.get(attempt.session)):
            self.booked.on_changed(worker)

    def _send_assign(self, session: int, n: int) -> None:
        attempt = self.live[session][n]
        if not self._is_ended(attempt):
            self._messages.append(
                SendAssign(
                    session, n, attempt.run, attempt.index, attempt.attempt, attempt.token
                )
            )  # fmt: skip

    def _is_ended(self, attempt: LiveAttempt) -> bool:
        """Returns True if the attempt has to end."""
        return attempt.stopping or self._is_cancelled(attempt)

    def _is_cancelled(self, attempt: LiveAttempt) -> bool:
        hard = self.cancelling.get(attempt.run)
        return attempt.cancelled or (hard is not None and (hard or not attempt.cleanup))

    def _on_attempt_stopping(self, event: AttemptStopping) -> None:
        live = self.live.get(event.session, {})
        if (attempt := live.get(event.n)) is not None:
            live[event.n] = replace(attempt, stopping=True, notice=event.notice)
            if not self._is_cancelled(attempt):
                self._kill(attempt, event.reason, event.notice)

    def _on_task_cancelling(self, event: TaskCancelling) -> None:
        for session, n in self.live_by_run.get(event.run, ()):
            attempt = self.live[session][n]
            if task_index(attempt.index) == event.index:
                self.live[session][n] = replace(attempt, cancelled=True)
                self._kill(attempt, f"cancelled by {event.by}")

    def _on_run_cancelling(self, run: str, by: str, hard: bool) -> None:
        self.cancelling[run] = hard
        for attempt in filter(self._is_cancelled, self.attempts_of(run)):
            self._kill(attempt, f"cancelled by {by}")

    def _on_worker_synced(self, event: WorkerSynced) -> None:
        live = self.live.get(event.session, {})
        for n in event.missing:
            if n in live:
                self._send_assign(event.session, n)

    def _send_sync(self, session: int) -> None:
        live = self.live.get(session, {})
        stop = [n for n, attempt in live.items() if self._is_ended(attempt)]
        notice = [n for n in stop if live[n].notice and not self._is_cancelled(live[n])]
        next_n, leases = self.workers[session].next_n, self.leases.granted(session)
        watched = [n for n, each in live.items() if takes_over(each, self.attempts_of)]
        self._messages.append(
            Sync(
                session, self.revision, next_n, sorted(live), sorted(stop), leases, sorted(notice),
                sorted(watched),
            )
        )  # fmt: skip
        is_idle = not live and not self.workers[session].has_results
        factor = slowdown(len(self.workers)) if is_idle else 1
        self._next_sync.set(session, self._uptime + int(SYNC_INTERVAL_MS * factor))

    def _on_command_refused(self, event: CommandRefused) -> None:
        command = event.command
        if event.refusal.code == "stale-epoch":
            self._leadership_lost = True
        if isinstance(command, MarkWorkerSilent | LoseAttempts):
            by_ledger = event.refusal.code not in RETRYABLE_CODES
            self.leases.on_command_refused(command, by_ledger, self._uptime)
            return
        if isinstance(command, GrantLeases):
            return  # It is proposed again with the next Sync.
        if isinstance(command, ExpireRun):
            if event.refusal.code in RETRYABLE_CODES:
                self.run_timeouts.set(command.run, command.at + EXPIRE_RETRY_MS)
            return
        if isinstance(command, Preempt):
            self.booked.on_refused(command)
            return
        for index, attempt in (
            [(command.index, command.attempt)]
            if isinstance(command, StartBooked)
            else command.tasks
        ):
            self._release_slots(command.run, index, attempt)
        self._runs_to_reload[command.run] = None

    def _release_slots(self, run: str, index: int, attempt: int) -> None:
        """Frees the slots that were reserved for a start.

        The attempt may have started on another worker: a start without an answer is proposed again,
        and the ledger accepts the proposal that it applies first."""
        reserved = self.proposed_starts.pop((run, index, attempt), None)
        if reserved is None:
            return
        session, task = reserved
        self._release_places(task)
        if worker := self.workers.get(session):
            worker.release(task)
        for rank in range(1, task.needs.nodes if task.needs and index < FIRST_ELEMENT else 0):
            self._release_slots(run, element_index(index, rank), attempt)

    def _expire_runs(self, now: int) -> tuple[ExpireRun, ...]:
        """Proposes the end of runs whose timeout has passed, once for each. If the ledger refuses
        it, the run has already ended."""
        runs = self.run_timeouts.pop_due(now, MAX_STARTS_PER_STEP)
        return tuple(ExpireRun(now, self.epoch, run) for run in runs) if runs else ()

    def lease_end(self, session: int, n: int) -> int | None:
        """Returns the wall time in ms at which the lease of an attempt ends if its worker stays
        unreachable; None if the worker is connected or the lease never ends."""
        end = self.leases.lease_end(session, n)
        return None if end is None else end + self._wall_offset

    # -- placement ------------------------------------------------------------------------------

    def _place_tasks(self, now: int) -> tuple[SchedulerCommand, ...]:
        if self.teams.shares is not None and self.queue.is_shared():
            self.teams.shares.measure(
                GroupPart(each.group, each.slots, len(each.bookings.gpus))
                for each in self.workers.values()
            )
        placed, asked = place_tasks(
            self.queue, self.candidates, self.pools, self.teams, self.booked, self.avoidance,
            self.secrets_locked, MAX_STARTS_PER_STEP, now, self._uptime,
        )  # fmt: skip
        for worker, task in asked:
            self._messages.append(RequestEnvironment(worker.session, task.run, task.index))
        starts = self.propose_starts(now, placed) if placed else ()
        return starts + self.booked.preemptions(now, self.epoch)

    def propose_starts(
        self, now: int, placed: Sequence[tuple[WorkerCapacity, ReadyTask]]
    ) -> tuple[SchedulerCommand, ...]:
        """Returns the commands that start the tasks on their workers, whose room is reserved."""
        for worker, task in placed:
            self.proposed_starts[task.run, task.index, task.attempt] = worker.session, task
            self._hold(task, worker.session)
        return start_commands(now, self.epoch, placed)

    def _next_wake(self, now: int, clock_doubted: bool) -> int | None:
        expiry = self.run_timeouts.next_due()
        if clock_doubted and expiry is not None:
            expiry = max(expiry, now + EXPIRE_RETRY_MS)
        since_boot: tuple[int | None, ...] = self.leases.next_due(), self._next_sync.next_due()
        if not self.stopping:
            since_boot += (self.booked.next_due(), self.avoidance.next_due, self.pools.next_due())
        dues = [due + self._wall_offset for due in since_boot if due is not None]
        dues += [due for due in (self.queue.next_due(), expiry) if due is not None]
        return min(dues, default=None)
