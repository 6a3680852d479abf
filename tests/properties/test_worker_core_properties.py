"""The invariants hold for inputs in any order, repeated or lost, and no attempt starts twice."""

from __future__ import annotations

import msgspec
from hypothesis import given, settings
from hypothesis import strategies as st

from grampus.domain.run import FINAL_ATTEMPT, AttemptState
from grampus.protocol import Invocation, Reports
from grampus.worker.core import inputs as e
from grampus.worker.core import instructions as i
from grampus.worker.core.interval_set import IntervalSet
from grampus.worker.core.journal_state import EndpointRecord
from grampus.worker.core.worker import WorkerCore
from grampus.worker.process.warden_messages import Ended, KnownAttempt
from tests.support.examples import examples
from tests.support.simulators.node.invariants.worker_core import StepChecker, check_seen

NUMBERS = st.integers(1, 8)
SESSIONS = st.sampled_from([1, 1, 1, 1, 2, 3])
SETS = st.sets(NUMBERS, max_size=4).map(lambda numbers: tuple(sorted(numbers)))
HAS = st.lists(
    st.builds(KnownAttempt, NUMBERS, st.sampled_from([None, 0]), st.integers(0, 5), st.booleans()),
    max_size=3,
    unique_by=lambda running: running.n,
).map(tuple)
ENDPOINT = EndpointRecord(None, 1_000, 3_000, 2_000, "secret")
WORK = Invocation("r", "w", 1, "a", 1, 1, b"{}", b"{}", 0, "UTC", None, {})
#: After its end, files have to be masked before the report.
SECRET_WORK = msgspec.structs.replace(WORK, secrets={"secrets.s": "value"})
WORKS = st.sampled_from([WORK, SECRET_WORK])


def _ended(n: int, cause: str, code: int, output: bool) -> e.WardenEnded:
    exit_code = None if cause in ("spawn", "lost") else code
    return e.WardenEnded(Ended(n, 5, cause, exit_code, "", 0, code, output))  # type: ignore[arg-type]


EVENTS = st.one_of(
    st.builds(e.Connected, SESSIONS),
    st.builds(e.Disconnected),
    st.builds(e.AssignReceived, SESSIONS, NUMBERS, st.integers(1, 3), st.booleans(), WORKS),
    st.builds(e.AssignReceived, SESSIONS, NUMBERS, st.just(1), st.booleans(), WORKS),
    st.builds(
        e.AssignReceived,
        SESSIONS,
        NUMBERS,
        st.just(0),
        st.just(True),
        WORKS,
        st.none(),
        st.just(ENDPOINT),
    ),
    st.builds(e.PreparationDelayed, NUMBERS, st.sampled_from(["its packages", "its model"])),
    st.builds(e.UploadFailed, NUMBERS, st.just("disk full"), st.sampled_from([0, 60_000])),
    st.builds(e.EndpointChecked, NUMBERS, st.sampled_from(["", "no answer"]), st.integers(0, 9999)),
    st.builds(e.HealthAckReceived, SESSIONS, st.tuples(st.tuples(NUMBERS, st.integers(0, 3)))),
    st.builds(e.KillReceived, SESSIONS, NUMBERS, st.just("cancelled")),
    st.builds(e.SyncReceived, SESSIONS, st.integers(0, 9), st.integers(1, 9), SETS, SETS),
    st.builds(e.AckReceived, SESSIONS, SETS, SETS),
    st.builds(e.Prepared, NUMBERS, st.just(20_000)),
    st.builds(e.PrepareFailed, NUMBERS, st.just(AttemptState.FAILED), st.just("no")),
    st.builds(e.ResultRead, NUMBERS, broken=st.booleans()),
    st.builds(e.WardenReady, st.sampled_from(["w", "x"]), HAS),
    st.builds(e.WardenLost),
    st.builds(e.WardenStarted, NUMBERS, st.just(3)),
    st.builds(
        _ended,
        NUMBERS,
        st.sampled_from(["exit", "timeout", "end", "spawn", "lost"]),
        st.integers(-9, 1),
        st.booleans(),
    ),
    st.builds(e.TimerExpired),
)


@settings(max_examples=examples(135))
@given(st.lists(st.tuples(st.integers(0, 3_000), st.lists(EVENTS, max_size=4)), max_size=40))
def test_no_order_of_inputs_breaks_an_invariant(
    steps: list[tuple[int, list[e.WorkerInput]]],
) -> None:
    core, watch, now = WorkerCore(2), StepChecker(), 0
    # A session that was replaced is never used again.
    newest = 0
    for pause, events in steps:
        now += pause
        fed = []
        for event in events:
            if isinstance(event, e.Connected):
                if event.session < newest:
                    continue
                newest = event.session
            fed.append(event)
        for event in fed:
            watch.check_step(core, core.step(now, [event]))
        watch.check_step(core, core.step(now, []))


class Ledger:
    """A model of the warden and of a server that keeps to the protocol."""

    def __init__(self) -> None:
        self.core, self.watch = WorkerCore(2), StepChecker()
        self.now = 1_000
        self.next_n = 1
        self.revision = 1
        self.live: set[int] = set()
        self.done: dict[int, AttemptState] = {}
        self.acks: list[int] = []
        self.running: list[int] = []
        self.preparing: list[int] = []
        self.reading: list[int] = []
        self.ending: set[int] = set()
        self.alarm: int | None = None

    def feed(self, *events: e.WorkerInput) -> None:
        out = self.core.step(self.now, events)
        self.watch.check_step(self.core, out)
        for instruction in out:
            match instruction:
                case i.Prepare(n):
                    self.preparing.append(n)
                case i.LaunchAttempt(n):
                    assert len(self.running) < self.core.attempts.slots.capacity
                    self.running.append(n)
                case i.EndAttempt(n):
                    self.ending.add(n)
                case i.ReadResult(n):
                    self.reading.append(n)
                case i.SetTimer(after):
                    self.alarm = None if after is None else self.now + after
                case i.Send(Reports(reports)):
                    for report in reports:
                        if report.state in FINAL_ATTEMPT:
                            self.done.setdefault(report.n, report.state)
                            self.live.discard(report.n)
                            self.acks.append(report.n)


@given(st.data())
def test_after_the_faults_every_assigned_attempt_is_reported(data: st.DataObject) -> None:
    world = Ledger()
    world.feed(e.WardenReady("w"), e.Connected(1))
    late: list[e.WorkerInput] = []
    for _ in range(data.draw(st.integers(1, 30))):
        world.now += data.draw(st.integers(0, 500))
        world.revision += 1
        match data.draw(st.integers(0, 9)):
            case 0 | 1 if len(world.live) < 4:
                n = world.next_n
                world.next_n += 1
                world.live.add(n)
                assign = e.AssignReceived(1, n, 1, True, WORK)
                late.append(assign)
                if data.draw(st.booleans()):
                    world.feed(assign)
            case 2 if late:
                world.feed(data.draw(st.sampled_from(late)))
            case 3 if world.live:
                world.feed(e.KillReceived(1, data.draw(st.sampled_from(sorted(world.live))), "x"))
            case 4:
                world.feed(e.Disconnected())
            case 5:
                world.feed(e.Connected(1))
            case 6 if world.preparing:
                world.feed(e.Prepared(world.preparing.pop()))
            case 7 if world.running:
                n = world.running.pop()
                world.feed(_ended(n, "end" if n in world.ending else "exit", 0, True))
            case 8 if world.reading:
                world.feed(e.ResultRead(world.reading.pop()))
            case 9 if world.acks:
                world.feed(e.AckReceived(1, (world.acks.pop(),), ()))
    for _ in range(40):
        world.now += 20_000
        world.revision += 1
        live = tuple(sorted(world.live))
        world.feed(
            e.Connected(1),
            e.SyncReceived(1, world.revision, world.next_n, live, ()),
            e.TimerExpired(),
        )
        for n in sorted(world.live):
            if n not in world.core.attempts.seen:
                world.feed(e.AssignReceived(1, n, 1, True, WORK))
        for queue, make in (
            (world.preparing, e.Prepared),
            (world.running, lambda n: _ended(n, "exit", 0, False)),
            (world.reading, e.ResultRead),
        ):
            while queue:
                world.feed(make(queue.pop(0)))
        world.feed(e.AckReceived(1, tuple(world.acks), ()))
        world.acks.clear()
    assert not world.live
    assert set(world.done) == set(range(1, world.next_n))
    assert not world.core.attempts.live
    assert not len(world.core.attempts.outbox)
    assert world.core.attempts.seen.intervals() in ([], [(0, world.next_n)])


@given(st.lists(st.tuples(st.integers(0, 40), st.integers(0, 6))))
def test_an_interval_set_is_a_set(ranges: list[tuple[int, int]]) -> None:
    seen, plain = IntervalSet(), set()
    for start, length in ranges:
        seen.add_range(start, start + length)
        plain |= set(range(start, start + length))
        check_seen(seen)
    assert {n for n in range(50) if n in seen} == plain


@given(st.sets(st.integers(0, 30)), st.integers(0, 35), st.sets(st.integers(0, 40)))
def test_closing_below_a_number_excludes_the_live_ones(
    before: set[int], stop: int, live: set[int]
) -> None:
    seen = IntervalSet()
    for n in before:
        seen.add(n)
    seen.close_below(stop, live)
    check_seen(seen)
    assert {n for n in range(50) if n in seen} == before | (set(range(stop)) - live)
