"""Tests the queue and the placement of endpoints: on the least loaded worker, and so that one that
fits nowhere holds up no other."""

from __future__ import annotations

import msgspec

from grampus.domain.run import AttemptState, TaskState
from grampus.ledger.runs.commands import Refusal, StartAttempts
from grampus.ledger.runs.events import (
    AttemptFinished,
    AttemptStarted,
    EndpointLimits,
    EndpointNeeds,
    TaskReady,
    WorkerDraining,
    WorkerRegisteredAgain,
)
from grampus.scheduler.core.inputs import (
    CommandRefused,
    LiveAttempt,
    LoadMeasured,
    ReadyTask,
    RunLoaded,
    SchedulerInput,
    SecretsLocked,
    StateLoaded,
    WorkerConnected,
    WorkerGone,
    WorkerSession,
    WorkerTroubled,
)
from grampus.scheduler.core.placement.placement import MAX_SHORT_AGE_MS
from grampus.scheduler.core.scheduler import Scheduler
from tests.support.simulators.node.invariants.scheduler_core import check

GIB = 1 << 30


def worker(session: int, memory: int = 16, processors: int = 4, **options: object) -> WorkerSession:
    options = {"endpoints": 100} | options
    return WorkerSession(
        session, f"w{session}", "default", 2, 2,
        memory=memory * GIB, processors=1000 * processors, **options,  # type: ignore[arg-type]
    )  # fmt: skip


def endpoint(
    run: str, memory: int = 0, cpu: int = 0, service: str = "", priority: int = 0, due: int = 0
) -> ReadyTask:
    needs = EndpointNeeds(service, memory * GIB, cpu)
    return ReadyTask(run, 0, 1, due, "default", 0, priority, endpoint=needs)


class Leader:
    """A scheduler without a ledger: all its starts are committed, unless a test refuses them."""

    def __init__(self, *sessions: WorkerSession, live: tuple[LiveAttempt, ...] = ()) -> None:
        self.scheduler = Scheduler(epoch=1)
        self.now = 1_000
        self.revision = 1
        self.where: dict[str, int] = {}
        self.step(StateLoaded(1, sessions, (), live, ()))
        self.step(*(WorkerConnected(each.session) for each in sessions))

    def step(self, *inputs: SchedulerInput) -> dict[str, int]:
        """Returns the session of each run that is started."""
        started = {}
        commands = self.scheduler.step(self.now, inputs).commands
        check(self.scheduler)
        events: list[SchedulerInput] = []
        for command in commands:
            assert isinstance(command, StartAttempts)
            started[command.run] = command.session
            ((index, attempt),) = command.tasks
            _, task = self.scheduler.proposed_starts[command.run, index, attempt]
            self.revision += 1
            n = self.scheduler.workers[command.session].next_n + len(events)
            events.append(
                AttemptStarted(
                    revision=self.revision,
                    at=self.now,
                    run=command.run,
                    task="main",
                    index=0,
                    attempt=attempt,
                    session=command.session,
                    n=n,
                    worker="w",
                    slots=task.slots,
                    endpoint=task.endpoint,  # type: ignore[arg-type]
                )
            )
        self.where |= started
        if events:
            assert self.step(*events) == {}
        return started

    def place(self, *tasks: ReadyTask) -> dict[str, int]:
        return self.step(*(RunLoaded(task.run, (task,)) for task in tasks))

    def end(self, run: str) -> dict[str, int]:
        ((session, n),) = self.scheduler.live_by_run[run]
        self.revision += 1
        return self.step(
            AttemptFinished(
                revision=self.revision,
                at=self.now,
                run=run,
                task="main",
                index=0,
                attempt=1,
                session=session,
                n=n,
                worker="w",
                state=AttemptState.FAILED,
            )
        )


def test_a_booking_counts_at_once() -> None:
    leader = Leader(worker(1), worker(2))
    assert leader.place(endpoint("a", 4), endpoint("b", 4), endpoint("c", 4)) == {
        "a": 1, "b": 2, "c": 1,
    }  # fmt: skip


def test_a_measured_load_counts_as_a_booking_does() -> None:
    leader = Leader(worker(1), worker(2), worker(3))
    leader.step(LoadMeasured(1, 50, 16 * GIB), LoadMeasured(2, 0, 8 * GIB), LoadMeasured(3, 5, GIB))
    assert leader.place(endpoint("a", cpu=4_000)) == {"a": 1}
    leader.step(LoadMeasured(1, 0, 16 * GIB))
    assert leader.place(endpoint("b")) == {"b": 2}, (
        "the booking counts on while nothing is measured"
    )


def test_a_worker_that_registers_again_keeps_its_bookings_and_its_load() -> None:
    leader = Leader(worker(1, memory=4), worker(2, memory=4))
    leader.step(LoadMeasured(2, 50, 4 * GIB))
    leader.place(endpoint("a", 3, service="s"))
    leader.revision += 1
    for session in (1, 2):
        leader.revision += 1
        leader.step(
            WorkerRegisteredAgain(
                revision=leader.revision,
                at=1,
                session=session,
                worker="w",
                registered=9,
                limits=EndpointLimits(100, 8 * GIB, 4_000),
            )
        )
    assert leader.place(endpoint("b", 2, service="s"), endpoint("c")) == {"b": 1, "c": 2}


def test_replicas_of_a_service_are_spread_over_workers_of_similar_load() -> None:
    leader = Leader(worker(1), worker(2), worker(3))
    leader.step(LoadMeasured(1, 0, 16 * GIB), LoadMeasured(2, 9, 16 * GIB))
    leader.step(LoadMeasured(3, 30, 16 * GIB))
    found = leader.place(*(endpoint(run, service="web") for run in "abcd"))
    assert found == {"a": 1, "b": 2, "c": 1, "d": 2}
    assert leader.place(endpoint("x", service="other")) == {"x": 1}
    assert leader.place(endpoint("y", service="third")) == {"y": 2}


def test_an_update_leaves_the_replicas_spread() -> None:
    leader = Leader(worker(1), worker(2), worker(3))
    leader.place(*(endpoint(f"old{i}", service="web") for i in range(3)))
    for i in range(3):
        leader.place(endpoint(f"new{i}", service="web"))
        leader.end(f"old{i}")
    assert sorted(leader.where[f"new{i}"] for i in range(3)) == [1, 2, 3]


def test_a_restart_spreads_replicas_after_the_other_worker_was_drained() -> None:
    leader = Leader(worker(1), worker(2, draining=True))
    leader.place(endpoint("old0", service="web"), endpoint("old1", service="web"))
    leader.revision += 1
    leader.step(
        WorkerDraining(
            revision=leader.revision, at=1, session=2, worker="w2", draining=False, by=""
        )
    )
    for i in range(2):
        leader.place(endpoint(f"new{i}", service="web"))
        leader.end(f"old{i}")
    assert {leader.where["new0"], leader.where["new1"]} == {1, 2}


def test_an_endpoint_that_fits_nowhere_holds_up_no_other() -> None:
    leader = Leader(worker(1, memory=16))
    big = endpoint("big", 64, service="s", priority=9)
    assert leader.place(big, endpoint("small", 1, service="s")) == {"small": 1}
    assert leader.scheduler.queue.find("big", 0) == big


def test_an_endpoint_waits_for_room_and_the_first_one_gets_it() -> None:
    leader = Leader(worker(1, endpoints=2))
    found = leader.place(
        endpoint("late", due=9), endpoint("early", due=1), endpoint("first", priority=1, due=5)
    )
    assert found == {"early": 1, "first": 1}
    assert leader.end("first") == {"late": 1}


def test_only_workers_that_take_endpoints_get_them() -> None:
    leader = Leader(
        worker(1), worker(2), worker(3), worker(4), worker(5, endpoints=0), worker(6, draining=True)
    )
    leader.revision += 1
    leader.step(
        WorkerGone(1),
        WorkerTroubled(2, "the disk is full"),
        WorkerDraining(
            revision=leader.revision, at=1, session=3, worker="w3", draining=True, by=""
        ),
    )
    assert leader.place(endpoint("a"), endpoint("b")) == {"a": 4, "b": 4}


def test_an_interpreter_books_an_eighth_of_a_small_worker_at_most() -> None:
    leader = Leader(worker(1, memory=4))
    assert len(leader.place(*(endpoint(f"i{n}", 2) for n in range(9)))) == 8


def test_a_refused_start_ends_its_booking() -> None:
    leader = Leader(worker(1, memory=4))
    task = endpoint("a", 4, service="s")
    (start,) = leader.scheduler.step(leader.now, [RunLoaded("a", (task,))]).commands
    assert leader.place(endpoint("b", 4, service="s")) == {}
    refused = CommandRefused(start, Refusal("not-active", ""))  # type: ignore[arg-type]
    assert leader.step(refused) == {"b": 1}


def test_a_new_leader_knows_what_is_booked() -> None:
    needs = EndpointNeeds("web", 12 * GIB, 0)
    live = LiveAttempt(1, 1, "old", 0, 1, 0, 7, endpoint=needs)
    leader = Leader(worker(1), worker(2, memory=8), live=(live,))
    assert leader.place(endpoint("a", 8, service="web")) == {"a": 2}
    assert leader.end("old") == {}
    assert leader.place(endpoint("b", 16, service="web")) == {"b": 1}


def test_endpoints_use_no_slots_and_do_not_end_the_assignment_ahead() -> None:
    leader = Leader(worker(1))
    place = leader.scheduler.workers[1]
    for n in range(100, 140):
        place.on_attempt_started(n, leader.now)
        place.on_attempt_finished(n, leader.now + 5)
    ahead = place.slots_ahead(leader.now)
    assert ahead > 0
    leader.place(*(endpoint(f"i{n}") for n in range(10)))
    leader.now += 2 * MAX_SHORT_AGE_MS
    assert (place.busy_slots, place.slots_ahead(leader.now)) == (0, ahead)
    leader.end("i1")
    assert place.slots_ahead(leader.now) == ahead


def test_an_endpoint_that_has_crashed_starts_again_when_it_is_due() -> None:
    leader = Leader(worker(1))
    crashed = TaskReady(
        revision=2, at=leader.now, run="a", task="main", index=0, attempt=4, due=leader.now + 8_000,
        state=TaskState.RETRYING, group="default", slots=0, priority=0, longest=60_000,
        endpoint=EndpointNeeds("web"),
    )  # fmt: skip
    leader.revision = 2
    assert leader.step(crashed) == {}
    leader.now += 8_000
    assert leader.step() == {"a": 1}


def test_tasks_that_use_spark_run_beside_it_and_hold_up_no_others() -> None:
    leader = Leader(worker(1), worker(2))
    first, second, third = (
        ReadyTask(run, 0, 1, 0, "default", 2, 0, spark="lake") for run in ("q1", "q2", "q3")
    )
    assert leader.place(first) == {}, "there is no such service yet"
    place = leader.place(endpoint("r1", service="web"), endpoint("r2", service="web"))
    assert len(place) == 2
    leader.scheduler.queue.remove_run("q1")
    lake = leader.place(endpoint("r3", service="lake"))["r3"]
    assert leader.place(first, second) == {"q1": lake}
    other = ReadyTask("t1", 0, 1, 0, "default", 1, 0)
    assert leader.place(third, other) == {"t1": 3 - lake}
    assert leader.end("q1") == {"q2": lake}
    leader.end("r3")
    assert leader.end("q2") == {}, "its service has ended"


def test_notebooks_run_where_jupyter_is() -> None:
    leader = Leader(worker(1), worker(2))
    leader.step(WorkerConnected(1, lacks_jupyter=True))
    leader.place(*(endpoint(f"i{n}", cpu=1000) for n in range(3)))
    leader.place(endpoint("n", service="grampus.workbench"), endpoint("s", service="files"))
    assert leader.where == {"i0": 2, "i1": 2, "i2": 2, "n": 2, "s": 1}
    # One that has room, but no Jupyter, does not get what waits for room.
    assert leader.place(endpoint("large", cpu=2000)) == {}
    # Without any, the error of the process says what is missing.
    assert leader.step(WorkerConnected(2, lacks_jupyter=True)) == {"large": 1}


def test_tasks_that_execute_notebooks_run_where_jupyter_is() -> None:
    leader = Leader(worker(1), worker(2))
    leader.step(WorkerConnected(1, lacks_jupyter=True))
    notes = [ReadyTask(f"n{n}", 0, 1, 0, "default", 1, 0, notebook=True) for n in range(3)]
    assert leader.place(*notes[:2], ReadyTask("t", 0, 1, 0, "default", 1, 0)) == {
        "n0": 2, "n1": 2, "t": 1
    }  # fmt: skip
    # The worker that has it comes back, so the task waits.
    leader.step(WorkerGone(2))
    assert leader.place(notes[2]) == {}
    assert leader.step(WorkerConnected(2, lacks_jupyter=True)) == {"n2": 1}


def test_only_workers_that_know_a_definition_get_its_tasks() -> None:
    leader = Leader(worker(1), worker(2))
    leader.step(WorkerConnected(2, definitions=5))
    replica = endpoint("e", service="web")
    tasks = [
        *(ReadyTask(f"d{n}", 0, 1, 0, "default", 1, 0, definitions=5) for n in range(3)),
        msgspec.structs.replace(replica, definitions=5),
    ]
    assert leader.place(*tasks) == {"d0": 2, "d1": 2, "e": 2}
    assert leader.place(ReadyTask("t", 0, 1, 0, "default", 1, 0)) == {"t": 1}, (
        "tasks that every release knows do not wait behind them"
    )
    assert leader.step(WorkerConnected(1, definitions=6)) == {"d2": 1}


def test_tasks_with_secrets_wait_while_these_are_locked() -> None:
    leader = Leader(worker(1))
    leader.step(WorkerConnected(1), SecretsLocked(True))
    replica = msgspec.structs.replace(endpoint("e", service="web"), secrets=True)
    assert leader.place(
        ReadyTask("s", 0, 1, 0, "default", 1, 0, secrets=True),
        replica,
        ReadyTask("t", 0, 1, 0, "default", 1, 0),
    ) == {"t": 1}
    assert leader.step(SecretsLocked(False)) == {"s": 1, "e": 1}
