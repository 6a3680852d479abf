"""Checks the invariants of a simulated node, which hold at every moment.

It receives each event when it is applied, and each execution of an attempt when its processes start
and when none of them is left.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from grampus.domain.cluster.lease import KEEP
from grampus.domain.run import FINAL_RUN, FINAL_TASK, AttemptState
from grampus.ledger.keys.values import KeysChanged
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs import events
from grampus.scheduler.core.clock_check import MAX_JUMP_MS
from tests.support.simulators.node.invariants.schedules import ScheduleInvariants
from tests.support.simulators.world.world import World

#: How long finished runs are kept, in ms. This is longer than the time for which a machine may be
#: off before the scheduler stops trusting its clock.
RETENTION_MS = 2 * 86_400_000
Task = tuple[str, str]


class Execution(NamedTuple):
    """An attempt, as named by its stem `<run>/<task>.<attempt>`."""

    run: str
    task: str
    attempt: int

    @classmethod
    def of(cls, stem: str) -> Execution:
        run, _, rest = stem.partition("/")
        task, _, attempt = rest.rpartition(".")
        return cls(run, task, int(attempt))


class NodeInvariants:
    """The invariants of runs, tasks and attempts. The simulation calls its methods at each event,
    and they raise AssertionError if an invariant is violated."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.schedules = ScheduleInvariants(world)
        #: Runs whose deletion a user has requested.
        self.delete_requested: set[str] = set()
        #: Correct time in ms at which each run ended.
        self._ended_at: dict[str, int] = {}
        #: Runs that ended while the clock was behind. By a correct clock they look older than they
        #: are.
        self._ended_with_late_clock: set[str] = set()
        self.revision = 0
        #: Attempts that are not final in the ledger.
        self.live_attempts: dict[Task, int] = {}
        self._started: set[Execution] = set()
        self._cancelled: set[str] = set()
        #: Cancelled runs whose cleanup tasks are ended, too.
        self._cancelled_hard: set[str] = set()
        #: Tasks that a user has cancelled while they had an attempt.
        self._cancelled_tasks: set[Task] = set()
        self._retries: Counter[str] = Counter()
        self._successes: Counter[tuple[str, int, str]] = Counter()
        self._ended_runs: set[str] = set()
        self.deleted_runs: set[str] = set()
        self.running: dict[Task, Execution] = {}
        #: For each started attempt, a function that returns True while its warden runs.
        self.warden_is_running: dict[Execution, Callable[[], bool]] = {}
        #: (worker session, number) of the attempts that are final.
        self.finished_attempts: set[tuple[int, int]] = set()
        self._paused: set[str] = set()
        #: Attempts that may have processes although they are final: a user declared them lost,
        #: their machine was suspended, or they are replicas that were replaced meanwhile.
        self._presumed_lost: set[Execution] = set()
        #: Attempts that a user has declared lost. If the user was wrong, they can still start.
        self._declared_lost: set[Execution] = set()
        #: For each started attempt, a function that returns True if its machine was suspended and
        #: could not end it in time.
        self._was_asleep: dict[Execution, Callable[[], bool]] = {}
        #: The committed lease of each attempt, and the attempts by worker session and number.
        self._leases: dict[Execution, int] = {}
        self._by_number: dict[tuple[int, int], Execution] = {}
        self._fenced: set[Execution] = set()
        #: How often each kind of event occurred.
        self.counts: Counter[str] = Counter()

    # -- the ledger -------------------------------------------------------------------------------

    def on_applied(self, ledger: Ledger, new_events: list[object]) -> None:
        """Checks the events of an entry that was applied."""
        for event in new_events:
            assert isinstance(event, events.Event | KeysChanged)
            if event.revision <= self.revision:
                continue  # The entry is applied again after a crash.
            assert event.revision == self.revision + 1, "a revision is missing"
            self.revision = event.revision
            self.counts[type(event).__name__] += 1
            if isinstance(event, KeysChanged):
                continue
            self._check_event(event)
            if isinstance(event, events.TickDone):
                self.schedules.on_tick_done(ledger, event)
                self.counts[f"tick {event.outcome}"] += 1
            elif isinstance(event, events.SchedulePlanned):
                self.schedules.on_planned(ledger, event)

    def _check_event(self, event: events.Event) -> None:
        run = event.run
        match event:
            case events.AttemptStarted(task=task, attempt=attempt):
                cleans = event.cleanup is True and run not in self._cancelled_hard
                assert cleans or run not in self._cancelled, f"{run} is cancelled and starts {task}"
                assert (run, task) not in self._cancelled_tasks, f"{run}/{task} was cancelled"
                assert run not in self._paused, f"{run} is paused and starts {task}"
                assert (run, task) not in self.live_attempts, f"two live attempts of {run}/{task}"
                self.live_attempts[run, task] = attempt
                started = self._by_number[event.session, event.n] = Execution(run, task, attempt)
                self._started.add(started)
                self._leases[started] = event.lease
            case events.LeaseGranted():
                self._leases[self._by_number[event.session, event.n]] = event.lease
            case events.AttemptSucceededLate(task=task, attempt=attempt, counts=True):
                assert Execution(run, task, attempt + 1) not in self._started, "it came too late"
                assert Execution(run, task, attempt) not in self._fenced, "it was fenced"
                self._count_success(run, task)
                self.counts["late success"] += 1
            case events.AttemptFinished(task=task, attempt=attempt, state=state):
                assert self.live_attempts.pop((run, task), None) == attempt, (
                    f"{run}/{task} was not live"
                )
                self.finished_attempts.add((event.session, event.n))
                self._on_attempt_finished(Execution(run, task, attempt), state, event.error)
                if state == AttemptState.SUCCEEDED:
                    self._count_success(run, task)
                self.counts[state] += 1
            case events.TaskCancelling(task=task):
                self._cancelled_tasks.add((run, task))
            case events.TaskReset(task=task):
                self._cancelled_tasks.discard((run, task))
            case events.RunCancelling():
                self._cancelled.add(run)
                if event.hard is True:
                    self._cancelled_hard.add(run)
                self._paused.discard(run)
            case events.RunPaused():
                self._paused.add(run)
            case events.RunResumed():
                self._paused.discard(run)
            case events.RunRetried():
                assert run not in self._cancelled, f"{run} is cancelled and runs again"
                self._retries[run] += 1
                self._ended_runs.discard(run)
            case events.RunDeleted():
                assert run in self._ended_runs, f"{run} is deleted before its end"
                age = self._world.true_now() - self._ended_at[run]
                dated_back = run in self._ended_with_late_clock
                assert (
                    run in self.delete_requested or dated_back or age > RETENTION_MS - MAX_JUMP_MS
                ), f"{run} is deleted, although it ended {age} ms ago"
                self.deleted_runs.add(run)
            case events.RunFinished():
                assert run not in self._ended_runs, f"{run} has ended twice"
                self._ended_runs.add(run)
                self._ended_at[run] = self._world.true_now()
                if self._world.clock_error < -MAX_JUMP_MS:
                    self._ended_with_late_clock.add(run)
                self._paused.discard(run)
                left = [task for (other, task) in self.live_attempts if other == run]
                assert not left, f"{run} is final, but its tasks {left} have live attempts"

    def _count_success(self, run: str, task: str) -> None:
        key = (run, self._retries[run], task)
        self._successes[key] += 1
        assert self._successes[key] == 1, f"{run}/{task} succeeded twice"

    def _on_attempt_finished(self, attempt: Execution, state: AttemptState, error: str) -> None:
        """Checks that no process of an attempt is left when the ledger records its end, and that no
        attempt is LOST while its warden runs."""
        if error.startswith("declared lost"):
            self._declared_lost.add(attempt)
        if error.startswith(("declared lost", "it was ended while its worker")):
            self._presumed_lost.add(attempt)
            return
        runs = self.running.get((attempt.run, attempt.task))
        if runs == attempt and self._was_asleep[attempt]():
            self._presumed_lost.add(attempt)
            self.counts["machine was suspended"] += 1
            return
        assert runs != attempt, f"{attempt} is final in the ledger, but has processes"
        is_running = self.warden_is_running.get(attempt)
        if state == AttemptState.LOST and _is_leased(error):
            self.counts[
                "lease expired" if error.startswith("its worker") else "lost as fenced"
            ] += 1
        elif state == AttemptState.LOST and is_running is not None:
            assert not is_running(), f"{attempt} is LOST, but its warden runs: {error}"

    # -- processes --------------------------------------------------------------------------------

    def on_processes_started(
        self, attempt: Execution, is_running: Callable[[], bool], was_asleep: Callable[[], bool]
    ) -> None:
        """Checks that an attempt starts once, and that no other attempt of its task runs.
        `is_running` returns True while its warden runs, `was_asleep` if its machine was suspended
        and could not end it in time."""
        other = self.running.get((attempt.run, attempt.task))
        is_alone = other is None or other in self._presumed_lost
        assert is_alone or attempt in self._declared_lost, f"{attempt} starts while {other} runs"
        assert attempt not in self.warden_is_running, f"{attempt} is started again"
        assert attempt in self._started, f"{attempt} runs, but is not in the ledger"
        if is_alone:
            self.running[attempt.run, attempt.task] = attempt
        self.warden_is_running[attempt] = is_running
        self._was_asleep[attempt] = was_asleep

    def on_lease_held(self, attempt: Execution, lease: int) -> None:
        """Checks that a warden never counts with a longer lease than the ledger. Every leader
        counts from a later moment, so the deadline of the warden is then the earlier one."""
        committed = self._leases[attempt]
        assert committed == KEEP or lease <= committed, f"{attempt} has {lease} of {committed} ms"

    def on_fenced(self, attempt: Execution) -> None:
        self._fenced.add(attempt)
        self.counts["fenced"] += 1

    def on_processes_ended(self, attempt: Execution) -> None:
        """Records that no process of an attempt is left."""
        if self.running.get((attempt.run, attempt.task)) == attempt:
            del self.running[attempt.run, attempt.task]
        else:
            assert attempt in self._presumed_lost, f"{attempt} ends, but was not running"


def _is_leased(error: str) -> bool:
    """Returns True if an attempt is LOST because its worker was unreachable. The attempt was ended
    there, and the worker may still run."""
    return error.startswith("fenced:") or " has been silent for " in error


def at_rest(ledger: Ledger) -> str:
    """Returns the runs that are not final, or "" if all are."""
    db = ledger.database
    left = [
        f"run {run} is {state}"
        for run, state in db.query("SELECT id, state FROM run ORDER BY seq")
        if state not in FINAL_RUN
    ]
    return ", ".join(left)


def check_end(ledger: Ledger) -> None:
    """Checks a ledger in which every run is final: nothing else may be left to do."""
    db = ledger.database
    for run, task, state in db.query("SELECT run, idx, state FROM task_run ORDER BY run, idx"):
        assert state in FINAL_TASK, f"{run}/{task} is {state}, but its run is over"
    assert db.query("SELECT session, n FROM attempt WHERE ended IS NULL") == []
    assert db.query("SELECT id FROM session WHERE ended IS NULL AND busy != 0") == []
    assert db.query("SELECT id FROM run WHERE remaining != 0") == []
    assert db.query("SELECT run, idx FROM work") == [], "a decision is left that nobody needs"


def equal_to_replay(ledger: Ledger, entries: list[tuple[int, list[bytes]]]) -> None:
    """Checks that a replay of the log gives an equal ledger."""
    again = Ledger(None)
    for index, (term, commands) in enumerate(entries, start=1):
        again.apply(index, term, commands)
    assert again.checksum() == ledger.checksum(), "a replay of the log gives a different ledger"
    again.close()
