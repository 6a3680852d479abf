"""Keeps the state of the warden, and applies its notices to the attempts.

- Only the warden can state that a launched attempt is over. Until then the attempt keeps its slots,
  even while no warden is running. The attempts of a dead warden are finished when the next one is
  ready: it holds the lock of the folder, so all processes of the old one have ended.
- A worker session belongs to one instance of the warden. When that instance is gone, nothing starts
  until a new session begins.

`attempt.outcome` determines the result of an ended attempt; `worker` decides which attempts start.
"""

from __future__ import annotations

from grampus.domain.cluster.worker_trouble import WARDEN_DIED
from grampus.domain.run import AttemptState
from grampus.worker.core.attempt import WITH_WARDEN, Attempt, Stage, outcome
from grampus.worker.core.attempts import Attempts
from grampus.worker.core.endpoint_checks import EndpointChecks
from grampus.worker.core.inputs import ResultRead
from grampus.worker.core.instructions import EndAttempt, ReadResult, ReplaceWarden, StepOutput
from grampus.worker.process.warden_messages import STOPPED_BY_SIGNAL, Ended, KnownAttempt

_FAULTS_OF_THE_TASK = (AttemptState.FAILED, AttemptState.TIMED_OUT)


class WardenState:
    """Handles the notices of the warden."""

    def __init__(self, attempts: Attempts, checks: EndpointChecks, step: StepOutput) -> None:
        self._attempts = attempts
        self._checks = checks
        self._step = step
        #: A warden is running and connected.
        self.is_ready = False
        #: The warden instance of the current session is gone.
        self.needs_new_session = False
        #: The whole worker shuts down; the warden ends the running attempts.
        self.stopping = False
        #: Instance of the warden for which the session was opened.
        self.session_instance = ""
        self._instance: str | None = None
        #: The warden has got a signal, so it would never read a further launch.
        self._is_exiting = False

    @property
    def may_start(self) -> bool:
        return self.is_ready and not (self.stopping or self.needs_new_session or self._is_exiting)

    def restore(self, instance: str) -> None:
        self._instance = self.session_instance = instance

    def begin_session(self) -> None:
        """Records that a session was opened for the present warden."""
        self.needs_new_session = False
        self.session_instance = self._instance or ""

    def replace(self) -> None:
        """Has the warden replaced, because it has already used the numbers of the next session."""
        self.needs_new_session, self.is_ready = self._attempts.session is not None, False
        self._step.add(ReplaceWarden())

    # Start and end of the warden

    def on_ready(self, instance: str, running: tuple[KnownAttempt, ...]) -> None:
        """Compares the attempts of the worker with `running`, those that the warden knows."""
        same = self._instance == instance
        self.is_ready, self._instance, self._is_exiting = True, instance, False
        if same and self.session_instance == instance:
            self.needs_new_session = False
        self._attempts.waiting.restart_all(self._step.now)
        found = {known.n: known for known in running}
        charged = set() if same else self._may_have_run()
        for attempt in self._attempts:
            if attempt.stage not in WITH_WARDEN:
                continue
            known = found.pop(attempt.n, None)
            if known is not None:
                self._adopt(attempt, known)
            elif same:
                # It never ran, so it does not count as a try; see `outcome`.
                error = "it was never given to the warden"
                self._attempts.finish(attempt, AttemptState.CANCELLED, error)
            elif attempt.n in charged:
                self._attempts.finish(attempt, AttemptState.LOST, WARDEN_DIED)
            else:
                error = "the warden died: it is not known to have started"
                self._attempts.finish(attempt, AttemptState.CANCELLED, error)
        if self.needs_new_session:
            why = "the warden died before it was started"
            self._attempts.finish_unlaunched(AttemptState.CANCELLED, why)
        # Attempts that were seen but are not live have been reported. The warden repeats their end,
        # and is then allowed to forget it.
        strange = sorted(n for n in found if n not in self._attempts.seen)
        if strange:
            self._step.warn(f"the warden is replaced because it has unknown attempts: {strange}")
            self.replace()

    def _may_have_run(self) -> set[int]:
        """Returns which attempts of a dead warden may have run: those known to have started, and
        the first ones that fitted into the remaining slots. Endpoints wait for no slot. The ledger
        applies the same rule (`ledger/runs/apply/worker_sessions`)."""
        had = [a for a in self._attempts if a.stage in WITH_WARDEN]
        had.sort(key=lambda attempt: (attempt.stage is not Stage.RUNNING, attempt.n))
        room, found = self._attempts.slots.total, {a.n for a in had if not a.record.slots}
        for attempt in had:
            if attempt.stage is not Stage.RUNNING and attempt.record.slots > room:
                break  # The warden starts strictly in order, so all others waited too.
            room -= attempt.record.slots
            found.add(attempt.n)
        return found

    def _adopt(self, attempt: Attempt, known: KnownAttempt) -> None:
        """Continues an attempt that the warden knows."""
        if known.ended:
            return
        if attempt.stage is Stage.INHERITED:
            self._attempts.slots.occupy(attempt.n, attempt.record.slots)
            attempt.stage = Stage.LAUNCHED
            if attempt.record.slots:
                self._attempts.waiting.add(attempt.n, self._step.now)
        if known.started:
            self.on_started(attempt.n, known.started, known.ticks)
        if attempt.end_reason is not None:
            # The process that recorded the request may have died before the warden received it.
            self._step.add(EndAttempt(attempt.n, 0, attempt.notice))

    def on_lost(self) -> None:
        """Starts nothing until a new session begins. Launched attempts may still have processes.

        Attempts that wait for slots, and those assigned from now on, stay until the next warden is
        ready: if they were returned now, they would be assigned to this worker again and again."""
        self._step.warn("the warden is gone")
        self.is_ready = False
        self.needs_new_session = self._attempts.session is not None
        for attempt in self._attempts:
            if attempt.stage is Stage.PREPARING:
                error = "the warden died before it was started"
                self._attempts.finish(attempt, AttemptState.CANCELLED, error)

    # Notices about one attempt

    def on_started(self, n: int, at: int, ticks: int) -> None:
        attempt = self._attempts.live.get(n)
        if attempt is not None and attempt.stage is Stage.LAUNCHED:
            attempt.stage, attempt.started_at, attempt.ticks = Stage.RUNNING, at, ticks
            self._attempts.waiting.discard(n)
            self._attempts.start_reports.add(n, self._step.now)
            if attempt.health is not None:
                self._checks.on_started(attempt, attempt.health)

    def on_ended(self, ended: Ended, has_left_more: bool = False) -> None:
        if ended.error == STOPPED_BY_SIGNAL:
            self._is_exiting = True
        attempt = self._attempts.live.get(ended.n)
        if attempt is None:
            self._step.release_end(ended.n)
            return
        if attempt.stage not in WITH_WARDEN:
            return
        attempt.ended = ended
        if ended.cause == "fenced":
            self._step.warn(f"ended {attempt.name}: {ended.error}")
        self._attempts.waiting.discard(ended.n)
        if attempt.ended_by_ledger:
            self._attempts.discard(attempt)
        elif _has_files_to_read(attempt, ended) or (has_left_more and ended.cause != "unable"):
            attempt.stage = Stage.READING
            self._attempts.slots.release(ended.n)
            self._attempts.start_reports.discard(ended.n)
            self._step.add(ReadResult(ended.n, ended))
        else:
            state, error = outcome(ended, attempt.end_reason, self.stopping, attempt.has_failed)
            self._attempts.finish(attempt, state, error, ended=ended)

    def on_result_read(self, read: ResultRead) -> None:
        """Finishes an attempt whose result had to be read from its files."""
        attempt = self._attempts.live.get(read.n)
        if attempt is None or attempt.ended is None:
            return
        state, error = outcome(attempt.ended, attempt.end_reason, self.stopping, attempt.has_failed)
        if read.broken:
            state = AttemptState.FAILED
        error, attempt.gpu = read.error or error, read.gpu
        if read.gpu is not None and read.gpu.fault and state in _FAULTS_OF_THE_TASK:
            state, error = AttemptState.LOST, f"{read.gpu.fault} ({error})"
        self._attempts.finish(
            attempt,
            state,
            error,
            exception=read.exception,
            output=read.output if state in (AttemptState.SUCCEEDED, AttemptState.FAILED) else None,
            partial=read.partial,
            summary=read.summary,
            files=read.files,
            parts=read.parts,
            columns=read.columns,
            warnings=read.warnings,
            cache=read.cache,
            transfers=read.transfers,
            read_tick=read.read_tick,
            read_params=read.read_params,
            unlisted=read.unlisted,
            datasets=read.datasets if state is AttemptState.SUCCEEDED else (),
            partitioned=read.partitioned if state is AttemptState.SUCCEEDED else (),
            ended=attempt.ended,
        )

    def on_stuck(self, n: int, pids: tuple[int, ...]) -> None:
        attempt = self._attempts.live.get(n)
        name = str(n) if attempt is None else f"{attempt.name} ({n})"
        if attempt is not None and not attempt.is_stuck:
            attempt.is_stuck = True
            # The leader learns of it from the next load report, before anything is returned.
            self._attempts.waiting.restart_all(self._step.now)
        self._step.warn(
            f"ALARM: attempt {name} cannot be killed, and keeps its slot: processes {list(pids)}"
        )


def _has_files_to_read(attempt: Attempt, ended: Ended) -> bool:
    """Returns True if the driver has to read or mask files before the attempt is reported."""
    if attempt.record.secrets and ended.stdout + ended.stderr > 0 and not ended.is_clean:
        return True
    if attempt.record.booked is not None and attempt.record.booked.gpus and ended.took is not None:
        return True  # The driver knows what has become of its GPUs.
    if ended.output:  # After a timeout or a cancel, it is a partial output.
        return True
    if ended.is_fork and ended.has_crashed:
        return True  # It gets a warning.
    may_say_why = ended.exit != 0 and ended.stdout + ended.stderr > 0
    return ended.cause == "exit" and may_say_why
