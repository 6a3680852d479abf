"""Checks the invariants of the scheduler core after a step. Used by tests and simulations."""

from __future__ import annotations

from collections import Counter

from grampus.domain.resources.booking import WHOLE_GPU
from grampus.domain.resources.needs import Needs
from grampus.scheduler.core.inputs import LiveAttempt, ReadyTask
from grampus.scheduler.core.placement.bookings import Used
from grampus.scheduler.core.placement.placement import (
    ELEMENTS_AHEAD_PER_SLOT,
    WorkerCapacity,
    able_workers,
    is_waiter,
)
from grampus.scheduler.core.placement.teams import Teams
from grampus.scheduler.core.scheduler import Scheduler


def check(scheduler: Scheduler) -> None:
    """Raises AssertionError with the values that contradict each other."""
    for session, worker in scheduler.workers.items():
        live = sum(a.slots for a in scheduler.live.get(session, {}).values())
        proposed = [task for s, task in scheduler.proposed_starts.values() if s == session]
        reserved = sum(task.slots for task in proposed)
        busy = worker.busy_slots - worker.held_slots
        assert busy == live + reserved, (session, busy, live, reserved)
        assert 0 <= busy <= (1 + ELEMENTS_AHEAD_PER_SLOT) * worker.slots, (
            session,
            busy,
            worker.slots,
        )
        _check_bookings(worker, [*scheduler.live.get(session, {}).values(), *proposed])
        works: list[LiveAttempt | ReadyTask] = [
            *scheduler.live.get(session, {}).values(),
            *proposed,
        ]
        assert worker.waiters == sum(map(is_waiter, works)), session
        assert worker.drivers == Counter(each.depth for each in works if each.depth), session
        assert all(n < worker.next_n for n in scheduler.live.get(session, ())), session
    for line, candidates in scheduler.candidates.known.items():
        assert candidates.workers == able_workers(scheduler.workers.values(), line), line
    claims = [claim for _, task in scheduler.proposed_starts.values() for claim in task.claims]
    claims += [c for by_n in scheduler.live.values() for a in by_n.values() for c in a.claims]
    used = Counter[str]()
    for claim in claims:
        used[claim.pool] += claim.places
    assert scheduler.pools.used == used, (scheduler.pools.used, used)
    _check_quotas(scheduler)
    attempts = {(a.run, a.index): a for by_n in scheduler.live.values() for a in by_n.values()}
    assert len(attempts) == sum(len(by_n) for by_n in scheduler.live.values()), "two live attempts"
    for task in scheduler.queue:
        assert (task.run, task.index, task.attempt) not in scheduler.proposed_starts, task
        running = attempts.get((task.run, task.index))
        assert running is None or running.attempt < task.attempt, (task, running)
    indexed = sorted(key for keys in scheduler.live_by_run.values() for key in keys)
    assert indexed == sorted((s, n) for s, by_n in scheduler.live.items() for n in by_n), (
        "by_run and live differ"
    )


def _check_quotas(scheduler: Scheduler) -> None:
    expected = Teams()
    expected.quotas = scheduler.teams.quotas
    for _, task in scheduler.proposed_starts.values():
        expected.count(task)
    for live in scheduler.live.values():
        for attempt in live.values():
            expected.count(attempt)
    if (shares := scheduler.teams.shares) is not None:
        live_keys = {(session, n) for session, live in scheduler.live.items() for n in live}
        assert shares.holdings.keys() <= {*live_keys, *scheduler.proposed_starts}
    assert scheduler.teams.used == expected.used, (scheduler.teams.used, expected.used)


def _check_bookings(worker: WorkerCapacity, works: list[LiveAttempt | ReadyTask]) -> None:
    room, expected = worker.bookings, Used()
    for work in works:
        expected.add(room.share_of(work))
    for name in ("cpu", "endpoints", "gpus", "memory"):
        assert getattr(room.used, name) == getattr(expected, name), (worker.name, name)
    uuids = room.suitable_gpus(Needs())
    assert room.used.taken(uuids) == expected.taken(uuids), worker.name
    assert all(share <= WHOLE_GPU for share in expected.gpus.values()), (
        f"a GPU of {worker.name} is booked more than once: {expected.gpus}"
    )
    services = [work.endpoint.service for work in works if work.endpoint]
    assert room.replicas == Counter(filter(None, services)), worker.name
