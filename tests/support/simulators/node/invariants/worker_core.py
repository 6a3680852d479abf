"""Invariants of `WorkerCore`, which tests and simulations check after every step."""

from __future__ import annotations

from itertools import pairwise

from grampus.domain.run import FINAL_ATTEMPT
from grampus.worker.core.attempt import UNLAUNCHED, WITH_WARDEN, Stage
from grampus.worker.core.booked import gpu_holder
from grampus.worker.core.instructions import Instruction, LaunchAttempt, Send, WriteJournal
from grampus.worker.core.interval_set import IntervalSet
from grampus.worker.core.journal_state import JournalState
from grampus.worker.core.reports.repetitions import MAX_REPEAT_MS
from grampus.worker.core.worker import WorkerCore

_WITH_SLOTS = (WITH_WARDEN | {Stage.PREPARING}) - {Stage.INHERITED}


def check(core: WorkerCore) -> None:
    """Raises AssertionError with the invariant that is violated."""
    check_seen(core.attempts.seen)
    slots, seen, outbox = core.attempts.slots, core.attempts.seen, core.attempts.outbox
    held, queue = slots.occupied(), [n for n, _ in slots.queue()]
    stages = {n: attempt.stage for n, attempt in core.attempts.live.items()}
    assert slots.used == sum(held.values()), "the count of used slots is wrong"
    assert slots.used <= slots.capacity, "the warden is given more than its capacity"
    assert set(held) == {n for n, stage in stages.items() if stage in _WITH_SLOTS}, (
        "exactly the attempts between Prepare and their end have slots"
    )
    assert sorted(queue) == sorted(n for n, stage in stages.items() if stage is Stage.WAITING), (
        "exactly the waiting attempts are in the queue"
    )
    for n, stage in stages.items():
        assert stage in UNLAUNCHED or n in seen, "a launched attempt is not among the numbers seen"
    assert all(n in seen for n in outbox.numbers()), "there is a report of a number never seen"
    assert not set(stages) & set(outbox.numbers()), "an attempt is live and has a final report"
    assert set(core.attempts.waiting) <= {
        n for n, stage in stages.items() if stage in UNLAUNCHED | {Stage.LAUNCHED}
    }, "an attempt that runs or has ended still waits to be started"
    assert core.session is not None or not stages, "an attempt without a session"
    if core.warden.may_start:
        first = slots.queue()[:1]
        assert not first or slots.used + first[0][1] > slots.capacity, (
            "the first attempt in the queue waits although it fits"
        )
    health = core.attempts.health_reports
    if core.connected and health.waiting:
        assert core.timer_due is not None, "a change of an endpoint waits without a timer"
        assert core.timer_due <= core.now + MAX_REPEAT_MS, "a change is repeated too late"
    if core.connected and len(outbox):
        assert core.timer_due is not None, "a report waits for an acknowledgement without a timer"
        assert core.timer_due <= core.now + MAX_REPEAT_MS, "a report is repeated too late"
    for n, attempt in core.attempts.live.items():
        assert attempt.n == n
        if attempt.stage in WITH_WARDEN:
            others = (each for each in core.attempts.live.values() if each is not attempt)
            assert gpu_holder(attempt, others) is None, "launched attempts have more than a GPU"
        assert (attempt.ended is not None) == (attempt.stage is Stage.READING)
        assert (attempt.health is not None) == (attempt.record.endpoint is not None)
        if attempt.record.endpoint is not None:
            assert n not in core.attempts.waiting, "an endpoint is returned like a waiting task"
            is_launched = attempt.stage not in UNLAUNCHED
            assert not is_launched or attempt.record.endpoint.port, "an endpoint has no port"


def check_seen(seen: IntervalSet) -> None:
    intervals = seen.intervals()
    assert all(start < stop for start, stop in intervals), "an interval is empty"
    assert all(a[1] < b[0] for a, b in pairwise(intervals)), "intervals touch or overlap"


def are_equal(one: JournalState, other: JournalState) -> bool:
    return _fields(one) == _fields(other)


def _fields(state: JournalState) -> tuple[object, ...]:
    return (
        state.session,
        state.instance,
        state.seen.intervals(),
        state.launched,
        state.end_reasons,
        state.failed,
        state.noticed,
        state.health,
        state.outbox,
    )


class StepChecker:
    """Checks the instructions of all steps together, and adds up the journal entries."""

    def __init__(self, journal: JournalState | None = None) -> None:
        #: Sum of all entries written so far.
        self.journal = JournalState() if journal is None else journal
        self.launched: set[tuple[int, int]] = set()
        self._final: dict[tuple[int, int], object] = {}

    def check_step(self, core: WorkerCore, out: list[Instruction]) -> None:
        check(core)
        assert not any(isinstance(i, WriteJournal) for i in out[1:]), "WriteJournal comes first"
        for instruction in out:
            match instruction:
                case WriteJournal(entries):
                    self.journal.add(entries)
                case LaunchAttempt(n):
                    assert core.session is not None
                    assert (core.session, n) not in self.launched, f"{n} was launched twice"
                    assert (core.session, n) not in self._final, f"{n} was launched after its end"
                    self.launched.add((core.session, n))
                case Send(message):
                    assert core.connected, "something is sent without a connection"
                    for report in getattr(message, "reports", ()):
                        self._reported(report.session, report.n, report)

        assert are_equal(self.journal, core.journal_state()), (
            "the journal does not add up to the state of the core"
        )

    def _reported(self, session: int, n: int, report: object) -> None:
        final = self._final.get((session, n))
        state = getattr(report, "state", None)
        if final is not None:
            assert report == final or getattr(report, "error", "").startswith("the worker does not")
        elif state in FINAL_ATTEMPT:
            self._final[session, n] = report
