"""Reads the current values of metrics: the queue and the slots of each group of workers, the places
of pools, and the time of the last success of each workflow.

Counters are not part of this module. The ledger deletes old runs, so each server counts the events
that it applies (`api/run_counts.py`).
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from grampus.domain.flow.elements import FIRST_ELEMENT
from grampus.ledger.runs.queries.queries import RunQueries

#: Maximum number of workflows with metrics of their own. Each has up to 18 lines in every answer.
MAX_NAMED_WORKFLOWS = 500

_READY = """
SELECT r.workflow, r.version, t.idx, count(*), min(t.due)
FROM run r JOIN task_run t ON t.run = r.id
WHERE r.state = 'RUNNING' AND t.state IN ('READY', 'RETRYING') AND t.due <= ?
GROUP BY r.workflow, r.version, t.idx ORDER BY r.workflow, r.version, t.idx
"""
#: Elements of tasks with `map`, by the index of one of them.
_READY_ELEMENTS = f"""
SELECT r.workflow, r.version, min(e.idx), count(*), min(e.due)
FROM run r JOIN element e ON e.run = r.id
WHERE r.state = 'RUNNING' AND e.state IN ('READY', 'RETRYING') AND e.due <= ?
GROUP BY r.workflow, r.version, e.idx / {FIRST_ELEMENT}
"""
_SUCCESSES = """
SELECT name, at FROM workflow LEFT JOIN last_success ON last_success.workflow = name
WHERE deleted = 0 AND has_endpoint = 0 ORDER BY name LIMIT ?
"""


class GroupMeasures(Struct):
    """The slots of a group of workers, and the tasks that wait for them."""

    #: Number of tasks that could start now if there were free slots.
    waiting: int = 0
    #: Since when the oldest of them could start, in wall ms; None if no task waits.
    oldest: int | None = None
    busy: int = 0
    free: int = 0
    #: Free slots of workers that are unreachable or draining, and therefore get no tasks.
    unavailable: int = 0


class PoolMeasures(Struct):
    places: int
    used: int
    #: Number of tasks that could start now if there were free places.
    waiting: int = 0


class Measures(Struct, frozen=True):
    groups: dict[str, GroupMeasures]
    pools: dict[str, PoolMeasures]
    #: Time of the last success of each published workflow in wall ms, or None. Contains the first
    #: MAX_NAMED_WORKFLOWS by name, without services.
    successes: dict[str, int | None]
    #: Number of stored notifications by channel and state.
    notifications: dict[tuple[str, str], int]
    #: Workflow and start of the requested runs; None if a run was deleted.
    runs: dict[str, tuple[str, int | None] | None]
    #: Groups of the requested worker sessions; None if a session was deleted.
    sessions: dict[int, str | None]


def read_measures(
    queries: RunQueries, now: int, runs: Sequence[str], sessions: Sequence[int]
) -> Measures:
    """Returns the values at the wall time `now`."""
    db = queries.database
    with db.transaction():
        pools = read_pools(queries)
        return Measures(
            _read_groups(queries, now, pools),
            pools,
            _read_successes(queries),
            _read_notifications(queries),
            {run: db.one("SELECT workflow, started FROM run WHERE id = ?", (run,)) for run in runs},
            {
                session: db.value("SELECT grp FROM session WHERE id = ?", (session,))
                for session in sessions
            },
        )


def read_ready(queries: RunQueries, now: int) -> list[tuple[str, int, int, int, int]]:
    """Returns workflow, version, index, number and oldest due time of tasks that could start."""
    ready = list(queries.database.query(_READY, (now,)))
    ready += queries.database.query(_READY_ELEMENTS, (now,))
    return ready


def read_pools(queries: RunQueries) -> dict[str, PoolMeasures]:
    rows = queries.database.query("SELECT name, places, used FROM pool ORDER BY name")
    return {name: PoolMeasures(places, used) for name, places, used in rows}


def read_held_datasets(queries: RunQueries) -> set[str]:
    """Returns the datasets whose real data a task is writing."""
    sql = (
        "SELECT name FROM dataset_writer WHERE trial = ''"
        " UNION SELECT name FROM partition_claim WHERE trial = '' AND state = 'held'"
    )
    return {name for (name,) in queries.database.query(sql)}


def _read_groups(
    queries: RunQueries, now: int, pools: dict[str, PoolMeasures]
) -> dict[str, GroupMeasures]:
    """Returns the slots and the queue of each group. Tasks that wait for a place in a pool are
    counted for the pool only, because more slots would not let them start. Neither would they help
    those that wait for a dataset."""
    groups: dict[str, GroupMeasures] = {}
    for worker in queries.workers():
        if worker.state != "LIVE":
            continue
        group = groups.setdefault(worker.group, GroupMeasures())
        group.busy += worker.busy
        if worker.draining or worker.silent is not None:
            group.unavailable += worker.slots - worker.busy
        else:
            group.free += worker.slots - worker.busy
    held = read_held_datasets(queries)
    for workflow, version, index, count, oldest in read_ready(queries, now):
        graph = queries.graph(workflow, version)
        assert graph is not None
        task = graph.task(index)
        full = [
            pool
            for claim in task.claims
            if (pool := pools.get(claim.pool)) and pool.used + claim.places > pool.places
        ]
        for pool in full:
            pool.waiting += count
        if full or not held.isdisjoint(task.writes):
            continue
        group = groups.setdefault(task.group, GroupMeasures())
        group.waiting += count
        group.oldest = oldest if group.oldest is None else min(group.oldest, oldest)
    return groups


def _read_successes(queries: RunQueries) -> dict[str, int | None]:
    return dict(queries.database.query(_SUCCESSES, (MAX_NAMED_WORKFLOWS,)))


def _read_notifications(queries: RunQueries) -> dict[tuple[str, str], int]:
    rows = queries.database.query(
        "SELECT channel, state, count(*) FROM notification GROUP BY channel, state"
        " ORDER BY channel, state"
    )
    return {(channel, state): count for channel, state, count in rows}
