"""Tests the selection of workers: the least loaded one first, and attempts ahead of free slots only
while attempts are short."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from grampus.domain.flow.elements import element_index
from grampus.ledger.runs.apply.attempts import SLOT_OVERCOMMIT
from grampus.scheduler.core.inputs import LiveAttempt, ReadyTask
from grampus.scheduler.core.placement.avoidance import Avoidance
from grampus.scheduler.core.placement.candidates import Candidates, place_group
from grampus.scheduler.core.placement.placement import (
    ELEMENTS_AHEAD_PER_SLOT,
    MAX_AHEAD_PER_SLOT,
    MAX_ELEMENTS_AHEAD,
    MAX_SHORT_AGE_MS,
    SHORT_ATTEMPT_MS,
    VERY_SHORT_ATTEMPT_MS,
    WorkerCapacity,
)
from grampus.scheduler.core.placement.teams import Teams
from grampus.scheduler.core.ready_queue import ReadyQueue
from grampus.worker.core.worker import MAX_QUEUED


def place(session: int = 1, slots: int = 2) -> WorkerCapacity:
    made = WorkerCapacity(session, f"w{session}", "default", slots, 1)
    made.connected = True
    return made


def after_short_ones(
    made: WorkerCapacity, count: int = 40, took: int = VERY_SHORT_ATTEMPT_MS + 5
) -> WorkerCapacity:
    for n in range(count):
        made.on_attempt_started(n, 10 * n)
        made.on_attempt_finished(n, 10 * n + took)
    return made


def placed(places: list[WorkerCapacity], tasks: int, now: int, slots: int = 1) -> list[int]:
    queue = ReadyQueue()
    for index in range(tasks):
        queue.put(now, ReadyTask("r1", index, 1, now, "default", slots, 0))
    return [
        where.session
        for where, _ in place_group(
            queue, "default", Candidates(places), Avoidance(Teams(), {}), 100, now
        )
    ]


def test_a_new_worker_gets_only_as_many_attempts_as_it_has_slots() -> None:
    assert placed([place()], 9, now=1_000) == [1, 1]


def test_short_attempts_are_assigned_ahead_once_per_slot() -> None:
    assert placed([after_short_ones(place())], 9, now=1_000) == [1, 1, 1, 1]


def test_very_short_attempts_are_assigned_ahead_several_times_per_slot() -> None:
    made = after_short_ones(place(), took=5)
    assert len(placed([made], 99, now=1_000)) == 2 * (1 + MAX_AHEAD_PER_SLOT)


def test_time_spent_waiting_for_a_slot_does_not_count_as_duration() -> None:
    made = place()
    for n in range(100, 108):
        made.on_attempt_started(n, 1_000)
    for n in range(108, 200):  # Two at a time take 10 ms, and eight are there.
        now = 1_000 + 5 * (n - 108)
        made.on_attempt_finished(n - 8, now)
        made.on_attempt_started(n, now)
    made.busy_slots = 2
    assert len(placed([made], 99, now=1_000 + 5 * 92)) == 2 * MAX_AHEAD_PER_SLOT


def test_slow_commits_do_not_count_as_duration_but_long_preparations_do() -> None:
    def ahead(until_committed: int, measured: int) -> int:
        made = place()
        for n in range(80):
            made.on_attempt_started(n, 0)
            made.on_attempt_finished(n, until_committed, measured)
        return made.slots_ahead(1_000) // made.slots

    assert ahead(MAX_SHORT_AGE_MS - 1, 8) == MAX_AHEAD_PER_SLOT
    assert ahead(MAX_SHORT_AGE_MS - 1, SHORT_ATTEMPT_MS) == 0
    assert ahead(MAX_SHORT_AGE_MS, 8) == 0


def test_the_ledger_accepts_as_many_attempts_ahead_as_are_placed() -> None:
    assert 1 + MAX_AHEAD_PER_SLOT <= SLOT_OVERCOMMIT
    assert 1 + ELEMENTS_AHEAD_PER_SLOT <= SLOT_OVERCOMMIT
    assert MAX_ELEMENTS_AHEAD < MAX_QUEUED


def test_tiny_elements_of_one_list_are_assigned_further_ahead() -> None:
    def ahead(took=1, count=40, then="r1"):
        made = after_short_ones(place(), count=80, took=took)
        for number, run in enumerate([*["r1"] * count, then]):
            index = element_index(0, number)
            made.reserve(ReadyTask(run, index, 1, 0, "default", 1, 0))
        return made.slots_ahead(1_000) // made.slots

    assert ahead() == ELEMENTS_AHEAD_PER_SLOT
    others = ahead(took=8), ahead(count=20), ahead(then="r2")
    assert others == (MAX_AHEAD_PER_SLOT,) * 3


def test_long_attempts_end_the_assignment_ahead() -> None:
    made = after_short_ones(place())
    for n in range(100, 104):
        made.on_attempt_started(n, 1_000)
        made.on_attempt_finished(n, 1_000 + 10 * SHORT_ATTEMPT_MS)
    assert placed([made], 9, now=3_000) == [1, 1]


def test_a_single_long_attempt_ends_the_assignment_ahead() -> None:
    made = after_short_ones(place())
    made.on_attempt_started(50, 1_000)
    made.busy_slots = 1
    assert placed([made], 9, now=1_000 + MAX_SHORT_AGE_MS) == [1]
    made.on_attempt_finished(50, 1_000 + MAX_SHORT_AGE_MS)
    made.busy_slots = 0
    assert len(placed([made], 9, now=2_000)) == 4


def test_slots_of_processes_that_cannot_be_killed_are_not_assigned() -> None:
    made = after_short_ones(place())
    made.hold(1)
    assert placed([made], 9, now=1_000) == [1]
    made.busy_slots -= 1
    made.hold(0)
    assert len(placed([made], 9, now=1_000)) == 4


def test_free_slots_of_other_workers_are_used_first() -> None:
    both = [after_short_ones(place(1)), after_short_ones(place(2))]
    both[0].busy_slots = 2
    assert placed(both, 2, now=1_000) == [2, 2]


def test_a_task_that_fits_no_worker_is_not_assigned_ahead() -> None:
    assert placed([after_short_ones(place())], 1, now=1_000, slots=3) == []


@given(st.lists(st.tuples(st.booleans(), st.integers(1, 4), st.integers(0, 50)), max_size=200))
def test_the_heap_picks_the_worker_that_a_search_would(steps) -> None:
    workers = [
        WorkerCapacity(n, f"w{n}", "default", slots, 1) for n, slots in enumerate((2, 4, 3, 4))
    ]
    candidates, running = Candidates(workers), []
    for each in workers:
        each.on_freed = candidates.on_freed
    for starts, slots, which in steps:
        if starts or not running:
            fitting = [each for each in workers if each.free_slots(0) >= slots]
            wanted = min(fitting, key=lambda each: each.busy_slots / each.slots, default=None)
            assert candidates.pick(slots, 0) is wanted
            if wanted is not None:
                running.append((wanted, LiveAttempt(0, 0, "r", 0, 1, slots, 0)))
                wanted.reserve(running[-1][1])
        else:
            worker, attempt = running.pop(which % len(running))
            worker.release(attempt)


def place_readers(
    workers: list[WorkerCapacity], makers: dict[int, int], *readers: int
) -> list[int]:
    """`makers` has the session that made each input of task 1, by the index of its task."""
    queue = ReadyQueue()
    for n, (index, session) in enumerate(makers.items(), 1):
        queue.inputs.on_result(LiveAttempt(session, n, "r1", index, 1, 1, 0, 0), n << 20, [1])
    for index in readers:
        queue.put(0, ReadyTask("r1", index, 1, 0, "default", 1, 0))
    return [
        where.session
        for where, _ in place_group(
            queue, "default", Candidates(workers), Avoidance(Teams(), {}), 9, 0
        )
    ]


def test_among_equally_free_workers_the_one_with_the_largest_input_wins() -> None:
    assert place_readers([place(1), place(2), place(3)], {0: 2}, 1) == [2]
    assert place_readers([place(1), place(2), place(3)], {0: 2, 5: 3}, 1) == [3]
    assert place_readers([place(1), place(2), place(3)], {0: 2}, 7) == [1]


def test_a_busier_or_missing_worker_gets_nothing_for_its_input() -> None:
    busier = place(2)
    busier.busy_slots = 1
    assert place_readers([place(1), busier], {0: 2}, 1) == [1]
    assert place_readers([place(1)], {0: 2}, 1) == [1]


def test_an_element_follows_the_element_that_made_its_input() -> None:
    makers = {element_index(0, 0): 2, element_index(0, 1): 3, element_index(0, 2): 1}
    readers = [element_index(1, n) for n in range(3)]
    assert place_readers([place(1), place(2), place(3)], makers, *readers) == [2, 3, 1]
