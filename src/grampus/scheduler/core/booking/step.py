"""Selects workers for the tasks in the queue, once in each step of the scheduler. It does no I/O.

Usually each line takes free slots by itself. All lines are walked in their common order instead
while tasks wait for pools or other workers, have several owners or count towards a quota, and when
something has changed for endpoints or booked tasks.
"""

from __future__ import annotations

from grampus.scheduler.core.booking.booked_placement import BookedPlacement
from grampus.scheduler.core.booking.walk import AbleWorkers, Placed, Walk
from grampus.scheduler.core.placement.avoidance import Avoidance
from grampus.scheduler.core.placement.candidates import CandidateCache, place_group
from grampus.scheduler.core.placement.drivers import place_drivers
from grampus.scheduler.core.placement.environment_placement import place_with_environment
from grampus.scheduler.core.placement.pools import Pools
from grampus.scheduler.core.placement.teams import Teams
from grampus.scheduler.core.ready_queue import ReadyQueue


def place_tasks(
    queue: ReadyQueue,
    candidates: CandidateCache,
    pools: Pools,
    teams: Teams,
    booked: BookedPlacement,
    avoidance: Avoidance,
    secrets_locked: bool,
    limit: int,
    now: int,
    uptime: int,
) -> tuple[Placed, Placed]:
    """Takes about `limit` tasks of a line at most from the queue, and reserves room for them.

    Returns the tasks that start, and those whose worker has to make their environment first. The
    members of a gang follow each other. With `secrets_locked`, tasks with secrets wait."""
    if avoidance.advance(uptime):
        booked.walk_again()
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
        started, lacking = place_drivers(
            queue, drivers, able.pop(drivers).workers, avoidance, limit, now
        )
        placed += started
        asked += lacking
    if needs_walk or _must_share(able, teams):
        walk = Walk(queue, pools, teams, booked, avoidance, now)
        more, lacking = walk.place(able, booked.lines(secrets_locked), limit)
        return [*placed, *more], [*asked, *lacking]
    if pools.kept:
        pools.kept = {key: kept for key, kept in pools.kept.items() if queue.is_booked(key)}
    for line, found in able.items():
        if not isinstance(line, str) and line.environment:
            # A worker that lacks the environment is asked to make it.
            more, lacking = place_with_environment(
                queue, line, found.workers, avoidance, limit, now
            )
            placed += more
            asked += lacking
        elif found.workers:
            placed += place_group(queue, line, found, avoidance, limit, now)
    return placed, asked


def _must_share(lines: AbleWorkers, teams: Teams) -> bool:
    """Returns True if these lines cannot take free slots each by itself."""
    owners = set()
    for line in lines:
        if isinstance(line, str):
            owners.add("")
        elif line.claims or teams.limits_slots(line.owner) or (line.detour and len(lines) > 1):
            return True
        elif line.is_waiter and len(lines) > 1:
            return True  # Otherwise the first such line would get every turn.
        else:
            owners.add(line.owner)
    return len(owners) > 1
