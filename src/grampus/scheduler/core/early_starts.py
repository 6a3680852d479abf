"""Decides which tasks start in the same proposal as the report that makes them ready. It does no
I/O.

Otherwise a task in a chain would wait for two commits, one after the other: that of the report
about the task before it, and that of its start. The ledger applies the report first, so it checks
such a start like any other, and refuses it if the task did not become ready.
"""

from __future__ import annotations

from collections.abc import Sequence

from grampus.scheduler.core.inputs import BookedLine, LiveAttempt, ReadyTask, SchedulerCommand
from grampus.scheduler.core.placement.placement import (
    MAX_AHEAD_PER_SLOT,
    WorkerCapacity,
)
from grampus.scheduler.core.scheduler import Scheduler


def may_start_early(scheduler: Scheduler) -> bool:
    """Returns True if no task waits for a slot. Otherwise the order of the queue decides. Tasks
    that wait for a place in a pool, or for their quota, do not count."""
    queue, teams = scheduler.queue, scheduler.teams
    return not scheduler.stopping and not any(
        (task := queue.peek(line)) and all(map(teams.fits, teams.charges(task)))
        for line in queue.slot_lines()
        if isinstance(line, str)
        or (not (line.depth or line.is_waiter) and all(map(scheduler.pools.has_room, line.claims)))
    )


def start_early(
    scheduler: Scheduler, now: int, ended: LiveAttempt | None, ready: Sequence[ReadyTask]
) -> tuple[SchedulerCommand, ...]:
    """Returns the starts of those `ready` tasks that fit on a worker now. `ended` is the attempt
    whose report makes them ready, and its slots count as free; None if a decision of the leader
    does.

    The other tasks, and all with bookings, a rate or an environment, are placed after the commit.
    The answers to the starts are handled like those to the commands of `Scheduler.step`."""
    before = None if ended is None else scheduler.workers.get(ended.session)
    if ended is not None and before is None:
        return ()
    pools = scheduler.pools
    if ended is not None and ended.claims and scheduler.queue.has_pool(ended.claims):
        return ()  # a task waits for its place, and perhaps needs its slot
    if ended is not None and ended.needs is not None:
        return ()  # a task may wait for its room, and then needs its slot too
    placed: list[tuple[WorkerCapacity, ReadyTask]] = []
    if before is not None and ended is not None:
        before.release(ended)
        pools.release(ended.claims)
    freed = 0 if ended is None else ended.slots
    for task in map(scheduler.homes.mark, ready):
        if task.run in scheduler.paused or task.run in scheduler.cancelling:
            continue
        if (task.run, task.index, task.attempt) in scheduler.proposed_starts:
            continue  # the report came twice
        owner = scheduler.teams.owners.get(task.run)
        if scheduler.teams.quotas and (owner is None or scheduler.teams.limits_slots(owner)):
            continue  # Only a walk checks quotas.
        if scheduler.teams.shares is not None:
            if owner is None:
                continue  # Its team isn't known yet.
            task = scheduler.teams.mark(task)
        line = task.line
        if isinstance(line, BookedLine) or task.environment or pools.has_rate(task.claims):
            continue
        if task.secrets and scheduler.secrets_locked:
            continue
        if task.claims and (
            scheduler.queue.has_pool(task.claims) or not all(map(pools.has_room, task.claims))
        ):
            continue
        holders = scheduler.queue.inputs.holders(task)
        workers = scheduler.candidates.of(line)
        if scheduler.avoidance.concerns(task):
            preference = scheduler.avoidance.preference(task, workers.able(task.slots))
            worker = workers.pick_preferred(preference, task.slots, now, holders)
        else:
            worker = workers.pick(task.slots, now, holders)
        if worker is None:
            continue
        # Until the report is applied, the ended attempt and the new one are both counted.
        most = (1 + MAX_AHEAD_PER_SLOT) * worker.slots
        if worker.busy_slots + task.slots + freed <= most:
            worker.reserve(task)
            scheduler.avoidance.on_placed(task, worker)
            pools.take(task.claims)
            placed.append((worker, task))
    if before is not None and ended is not None:
        before.reserve(ended)
        pools.take(ended.claims)
    return scheduler.propose_starts(now, placed)
