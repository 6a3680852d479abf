"""The decisions of a worker, without I/O: `WorkerCore.step(now, inputs)` returns instructions.

This module decides which attempts start, what is sent to the servers, and what a new worker session
means. The other parts of the core have their own rules:
- `attempts`: the attempts that are not over, the numbers that were used, the reports still to send.
- `warden_state`: only the warden can state that a launched attempt is over.
- `endpoint_checks`: an endpoint that does not answer within its limits is ended.
- `reconcile`: the ledger takes precedence; an attempt that is not live there is ended here.
- `instructions.StepOutput`: what must survive this process is written to the journal before any
  other instruction of the step is executed.
Tests check all of these rules after every step.

Times are wall-clock milliseconds. Files, processes and sockets belong to `worker.driver`.
"""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.run import AttemptState
from grampus.protocol import Report
from grampus.worker.core.attempt import Attempt, Stage
from grampus.worker.core.attempts import Attempts
from grampus.worker.core.booked import MAX_HOLD_MS, gpu_holder
from grampus.worker.core.endpoint_checks import EndpointChecks
from grampus.worker.core.endpoint_health import HealthState
from grampus.worker.core.inputs import (
    AckReceived,
    AssignReceived,
    CacheHit,
    ConfirmationGap,
    Connected,
    Disconnected,
    EndpointChecked,
    FillsDisk,
    HealthAckReceived,
    KillReceived,
    PreparationDelayed,
    Prepared,
    PrepareFailed,
    RelayChanged,
    ResultRead,
    Stopping,
    SyncReceived,
    TimerExpired,
    UploadFailed,
    WardenEnded,
    WardenLost,
    WardenReady,
    WardenStarted,
    WardenStuck,
    WorkerInput,
)
from grampus.worker.core.instructions import (
    Instruction,
    Prepare,
    RecallAttempt,
    Send,
    SetTimer,
    StepOutput,
)
from grampus.worker.core.journal_state import JournalState, Launched, MlflowRecord, SessionEntry
from grampus.worker.core.reconcile import Reconciler
from grampus.worker.core.reports.outbox import split_into_messages
from grampus.worker.core.slots import MAX_WITHOUT_SLOT, Slots
from grampus.worker.core.warden_state import WardenState

#: How many slots' worth of attempts the warden receives, as a multiple of its slots. Attempts that
#: do not fit wait in the warden, so that a free slot need not wait for a message.
LAUNCH_AHEAD_FACTOR = 8
#: How many attempts may wait to be given to the warden.
MAX_QUEUED = 1_000


class WorkerCore:
    """State machine of one worker. `driver.Worker` feeds it and executes its instructions."""

    def __init__(
        self, slots: int, state: JournalState | None = None, *, name: str = "", group: str = ""
    ) -> None:
        """`state` is what an earlier process of this worker left in its journal. It may be used
        only if the warden of that process is still running."""
        self._step = StepOutput()
        self.attempts = Attempts(Slots(slots, LAUNCH_AHEAD_FACTOR * slots, MAX_QUEUED), self._step)
        self._checks = EndpointChecks(self.attempts, self._step)
        self.warden = WardenState(self.attempts, self._checks, self._step)
        self._reconciler = Reconciler(self.attempts, self._step)
        #: Prepared attempts whose GPUs are not free yet, with the time since which they wait.
        self._held: dict[int, tuple[Prepared, int]] = {}
        self.connected = False
        #: When the timer of the driver expires; None if it is not set.
        self.timer_due: int | None = None
        self._owner = name, group
        if state is not None and state.session is not None:
            self._owner = state.name, state.group
            self.attempts.restore(state)
            self.warden.restore(state.instance)

    @property
    def session(self) -> int | None:
        return self.attempts.session

    @property
    def now(self) -> int:
        """Time of the newest step."""
        return self._step.now

    @property
    def idle(self) -> bool:
        """True if no attempt is live and no final report waits for its acknowledgement."""
        return not (self.attempts.live or len(self.attempts.outbox))

    def journal_state(self) -> JournalState:
        """Returns everything that a new process of this worker has to know. It always equals the
        sum of the journal entries written so far."""
        state = JournalState()
        if self.session is not None:
            state.instance = self.warden.session_instance
            state.name, state.group = self._owner
            self.attempts.save_to(state)
        return state

    def step(self, now: int, inputs: Iterable[WorkerInput]) -> list[Instruction]:
        """Processes `inputs` in order and returns the instructions to execute, in order."""
        self._step.now = now
        for item in inputs:
            self._handle(item)
        if self._held:
            self._launch_held()
        self._prepare_next()
        self._return_overdue()
        self._send_reports()
        self._set_timer()
        return self._step.finish()

    def _handle(self, item: WorkerInput) -> None:
        match item:
            case AssignReceived():
                self._on_assign(item)
            case Prepared(n):
                if (attempt := self.attempts.live.get(n)) and attempt.record.booked is not None:
                    self._held.setdefault(n, (item, self._step.now))
                else:
                    self.attempts.launch(item)
            case PreparationDelayed(n, reason):
                self._checks.on_delayed(n, f"{reason} by worker {self._owner[0]}")
            case WardenStarted(n, at, ticks):
                self.warden.on_started(n, at, ticks)
            case WardenEnded(notice, has_left_more):
                self.warden.on_ended(notice, has_left_more)
            case ResultRead():
                self.warden.on_result_read(item)
            case UploadFailed():
                self._reconciler.on_upload_failed(item)
            case AckReceived():
                self._reconciler.on_ack(item)
            case TimerExpired():
                self.timer_due = None
            case CacheHit() as hit:
                self.attempts.on_cache_hit(hit)
            case PrepareFailed(n, state, error, stderr):
                attempt = self.attempts.live.get(n)
                if attempt is not None and attempt.stage is Stage.PREPARING:
                    self.attempts.finish(attempt, state, error, stderr=stderr)
            case KillReceived():
                self._reconciler.on_kill(item)
            case ConfirmationGap(ms):
                self._reconciler.on_confirmation_gap(ms)
            case SyncReceived():
                self._reconciler.on_sync(item)
            case Connected(session):
                self._on_connected(session)
            case Disconnected():
                self.connected = False
                self._reconciler.drop_answer()
            case WardenReady(instance, running):
                self.warden.on_ready(instance, running)
            case WardenLost():
                self.warden.on_lost()
            case WardenStuck(n, pids):
                self.warden.on_stuck(n, pids)
            case EndpointChecked():
                self._checks.on_checked(item)
            case FillsDisk(n, reason):
                attempt = self.attempts.live.get(n)
                if attempt is not None and attempt.stage is Stage.RUNNING:
                    self.attempts.request_end(attempt, reason, failed=True)
            case RelayChanged():
                self._checks.report_all()
            case HealthAckReceived():
                self._checks.on_ack(item)
            case Stopping():
                self.warden.stopping = True
                self.attempts.finish_unlaunched(AttemptState.CANCELLED, "the worker was stopped")
                self._checks.on_stopping()

    # Worker sessions

    def _on_connected(self, session: int) -> None:
        self.connected = True
        if session == self.session:
            self._continue_session()
        elif self.session is None or self.warden.needs_new_session:
            self._begin_session(session)
        else:
            self._replace_warden(session)

    def _continue_session(self) -> None:
        for attempt in self.attempts:
            if attempt.stage is Stage.RUNNING and not attempt.start_reported:
                self.attempts.start_reports.make_due(attempt.n, self._step.now)
        self.attempts.outbox.make_all_due(self._step.now)
        self._checks.report_all()

    def _replace_warden(self, session: int) -> None:
        """Replaces the warden, because the ledger has ended the session while its warden is still
        running. The next session numbers its attempts from 1 again, which this warden has used
        already."""
        change = f"session {session} replaces session {self.session}"
        self._step.warn(f"{change}, so the warden is replaced too")
        self.attempts.discard_all()
        self.warden.replace()

    def _begin_session(self, session: int) -> None:
        """Starts a new session. In the ledger all attempts of the previous one are over."""
        if self.session is not None:
            self._step.warn(f"session {session} replaces session {self.session}")
        self.attempts.begin_session(session)
        self.warden.begin_session()
        self._reconciler.begin_session()
        self._held.clear()
        self._step.record(SessionEntry(session, self.warden.session_instance, *self._owner))

    # Starts of attempts

    def _on_assign(self, assigned: AssignReceived) -> None:
        n, attempts = assigned.n, self.attempts
        if not attempts.is_current_session(assigned.session, f"Assign {n}"):
            return
        if n in attempts.seen or n in attempts.live:
            return
        work = assigned.invocation
        api = work.api if work.has_mlflow else None
        record = Launched(
            n, assigned.slots, work.run, work.task, work.attempt, assigned.shell, work.dated_bundle,
            assigned.endpoint, secrets=bool(work.secrets), booked=assigned.booked, team=work.team,
            mlflow=None if api is None else MlflowRecord(work.workflow, api.credential),
        )  # fmt: skip
        attempt = attempts.live[n] = Attempt(record, work, lease=assigned.lease)
        if assigned.endpoint is None:
            attempts.waiting.add(n, self._step.now)
        else:
            attempt.health = HealthState(assigned.endpoint)
        if self.warden.stopping:
            attempts.finish(attempt, AttemptState.CANCELLED, "the worker was stopped")
        elif assigned.slots > attempts.slots.total:
            error = f"it needs {assigned.slots} slots, this worker has {attempts.slots.total}"
            attempts.finish(attempt, AttemptState.FAILED, error)
        elif not attempts.slots.enqueue(n, assigned.slots):
            if assigned.slots:
                attempts.finish(attempt, AttemptState.LOST, "the worker is overloaded")
            else:
                error = f"returned: this worker runs {MAX_WITHOUT_SLOT} endpoints already"
                attempts.finish(attempt, AttemptState.CANCELLED, error)

    def _prepare_next(self) -> None:
        if not self.warden.may_start:
            return
        while (n := self.attempts.slots.pop_next()) is not None:
            attempt = self.attempts.live[n]
            assert attempt.invocation is not None
            attempt.stage = Stage.PREPARING
            self._step.add(Prepare(n, attempt.invocation))

    def _launch_held(self) -> None:
        """Launches the booked attempts whose GPUs no other launched attempt has."""
        for n, (prepared, since) in list(self._held.items()):
            attempt = self.attempts.live.get(n)
            if attempt is not None and attempt.stage is Stage.PREPARING:
                holder = gpu_holder(attempt, self.attempts.live.values())
                if holder is None:
                    self.attempts.launch(prepared)
                elif self._step.now - since < MAX_HOLD_MS:
                    continue
                else:
                    error = f"returned: the processes of {holder.name} still have its GPU"
                    self.attempts.finish(attempt, AttemptState.CANCELLED, error)
            del self._held[n]

    def held_back(self) -> dict[int, str]:
        """Returns for what each attempt waits whose GPUs are not free yet."""
        live = self.attempts.live
        holders = {n: gpu_holder(live[n], live.values()) for n in self._held}
        return {n: f"its GPU is still used by {by.name}" for n, by in holders.items() if by}

    def _return_overdue(self) -> None:
        """Returns attempts that have waited too long for a slot, so that they can start on another
        worker or in their order in the queue. Only the warden knows whether it has started an
        attempt that was launched, so it is asked to return it."""
        waiting, now = self.attempts.waiting, self._step.now
        if not len(waiting) or not self.warden.may_start:
            return
        if any(each.ended_by_ledger and not each.is_stuck for each in self.attempts.live.values()):
            # The leader already counts the slots of such an attempt as free, although they are not.
            # An attempt returned now would be assigned to this worker again immediately. If the
            # attempt cannot be killed, a load report says so, and its slots count as used again.
            waiting.restart_all(now)
            return
        for n in waiting.pop_overdue(now):
            attempt = self.attempts.live[n]
            if attempt.stage is Stage.WAITING:
                error = "returned: no slot became free for it"
                self.attempts.finish(attempt, AttemptState.CANCELLED, error)
                self._prepare_next()  # A smaller attempt may have waited behind this one.
            elif attempt.stage is Stage.LAUNCHED:
                self._step.add(RecallAttempt(n))
            else:
                waiting.add(n, now)  # It is being prepared, so it keeps its slots.

    # Messages to servers

    def _send_reports(self) -> None:
        """Sends `Synced` before the reports of the same step: it describes the state, the reports
        describe later changes."""
        if not self.connected or self.session is None:
            return
        synced = self._reconciler.pop_answer()
        if synced is not None:
            self._step.add(Send(synced))
        starts, outbox, now = self.attempts.start_reports, self.attempts.outbox, self._step.now
        due = [self._start_report(n) for n in starts.pop_due(now)] if len(starts) else []
        if len(outbox):
            due += outbox.collect_due(now)
        if due:
            for message in split_into_messages(due):
                self._step.add(Send(message))
        health = self.attempts.health_reports
        if health.waiting and (changes := health.collect_due(self.session, now)) is not None:
            self._step.add(Send(changes))

    def _start_report(self, n: int) -> Report:
        assert self.session is not None
        attempt = self.attempts.live[n]
        attempt.start_reported = True
        return Report(
            self.session,
            n,
            AttemptState.RUNNING,
            attempt.started_at,
            ticks=attempt.ticks,
            image=attempt.record.image,
        )

    def _set_timer(self) -> None:
        wanted = self._next_due() if self.connected else None
        if wanted != self.timer_due:
            self.timer_due = wanted
            after = None if wanted is None else max(0, wanted - self._step.now)
            self._step.add(SetTimer(after))

    def _next_due(self) -> int | None:
        """Returns when the core has to run even without an input; None if never."""
        starts, outbox = self.attempts.start_reports, self.attempts.outbox
        waiting, health = self.attempts.waiting, self.attempts.health_reports
        dues = []
        if len(starts):
            dues.append(starts.next_due())
        if len(outbox):
            dues.append(outbox.next_due(self._step.now))
        if health.waiting:
            dues.append(health.next_due(self._step.now))
        if len(waiting) and self.warden.may_start:
            dues.append(waiting.next_due())
        if self._held:
            dues.append(min(since for _, since in self._held.values()) + MAX_HOLD_MS)
        return min(dues) if dues else None
