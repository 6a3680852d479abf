"""Selects workers for the tasks in the queue, once in each step of the scheduler. It does no I/O.

Usually each line takes free slots by itself. While tasks wait for pools, and when something has
changed for endpoints or booked tasks, all lines are walked in their common order instead.
"""

from __future__ import annotations

from grampus.scheduler.core.booking.booked_placement import BookedPlacement
from grampus.scheduler.core.booking.walk import Placed, Walk
from grampus.scheduler.core.placement.candidates import CandidateCache, place_group
from grampus.scheduler.core.placement.drivers import place_drivers
from grampus.scheduler.core.placement.environment_placement import place_with_environment
from grampus.scheduler.core.placement.pools import Pools
from grampus.scheduler.core.ready_queue import ReadyQueue


def place_tasks(
    queue: ReadyQueue,
    candidates: CandidateCache,
    pools: Pools,
    booked: BookedPlacement,
    secrets_locked: bool,
    limit: int,
    now: int,
    uptime: int,
) -> tuple[Placed, Placed]:
    """Takes about `limit` tasks of a line at most from the queue, and reserves room for them.

    Returns the tasks that start, and those whose worker has to make their environment first. The
    members of a gang follow each other. With `secrets_locked`, tasks with secrets wait."""
    needs_walk = booked.prepare(now, uptime)
    if not len(queue):
        return [], []
    able = {
        line: candidates.of(line)
        for line in queue.slot_lines()
        if isinstance(line, str) or not (line.secrets and secrets_locked)
    }
    placed: Placed = []
    asked: Placed = []
    for drivers in [line for line in able if not isinstance(line, str) and line.depth]:
        started, lacking = place_drivers(queue, drivers, able.pop(drivers).workers, limit, now)
        placed += started
        asked += lacking
    if needs_walk or any(not isinstance(line, str) and line.claims for line in able):
        walk = Walk(queue, pools, booked, now)
        more, lacking = walk.place(able, booked.lines(secrets_locked), limit)
        return [*placed, *more], [*asked, *lacking]
    if pools.kept:
        pools.kept = {key: kept for key, kept in pools.kept.items() if queue.is_booked(key)}
    for line, found in able.items():
        if not isinstance(line, str) and line.environment:
            # A worker that lacks the environment is asked to make it.
            more, lacking = place_with_environment(queue, line, found.workers, limit, now)
            placed += more
            asked += lacking
        elif found.workers:
            placed += place_group(queue, line, found, limit, now)
    return placed, asked
