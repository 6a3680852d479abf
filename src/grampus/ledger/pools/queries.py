"""Queries about pools, for `RunReaders.query`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping

from msgspec import Struct

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.ledger.runs.airflow_waits import pool_claims
from grampus.ledger.runs.queries.queries import RunQueries

#: Maximum number of listed holders of a pool, and of ready tasks that are examined.
MAX_HOLDERS, MAX_READY = 100, 100_000

_LIVE = """
SELECT a.run, r.workflow, r.version, a.task, a.attempt, s.name, a.started
FROM attempt a INDEXED BY attempt_live JOIN run r ON r.id = a.run JOIN session s ON s.id = a.session
WHERE a.ended IS NULL
    AND EXISTS (SELECT 1 FROM pool_version WHERE workflow = r.workflow AND version = r.version)
    AND {only}
ORDER BY a.started, a.token
"""
#: Tasks, and elements of tasks with `map`, of runs whose definition names a pool.
_READY = """
WITH user AS (
    SELECT id, workflow, version FROM run WHERE state IN ('RUNNING', 'CANCELLING')
    AND (workflow, version) IN (SELECT workflow, version FROM pool_version)
)
SELECT u.workflow, u.version, t.idx FROM user u JOIN task_run t ON t.run = u.id
WHERE t.state = 'READY' OR t.state = 'RETRYING' AND t.due <= ?1
UNION ALL
SELECT u.workflow, u.version, e.idx FROM user u JOIN element e ON e.run = u.id
WHERE e.state IN ('READY', 'RETRYING') AND (e.state = 'READY' OR e.due <= ?1)
LIMIT ?2
"""


class HolderView(Struct, frozen=True):
    """An attempt that has places in a pool."""

    run: str
    task: str
    attempt: int
    worker: str
    started: int
    places: int


class PoolView(Struct, frozen=True):
    name: str
    places: int
    used: int
    #: Number of tasks that could start if the pool had free places.
    waiting: int
    #: The attempts that have places, the oldest first.
    holders: tuple[HolderView, ...]
    #: Names of the workflows whose newest version uses the pool.
    workflows: tuple[str, ...]
    changed: int
    author: str
    rate: str | None = None


def list_pools(queries: RunQueries, now: int, visible: Visible = ALL_NAMES) -> list[PoolView]:
    """Returns all pools by name. `now` is the wall time in ms. Only `visible` workflows are
    named, but all count."""
    db = queries.database
    with db.transaction():
        pools = list(db.query("SELECT name, places, used, changed, author FROM pool ORDER BY name"))
        if not pools:
            return []
        rates = dict(db.query("SELECT name, rate FROM pool WHERE rate != ''"))
        free = {name: places - used for name, places, used, _, _ in pools}
        waiting = Counter(_read_waiting(queries, now, free))
        holders: dict[str, list[HolderView]] = {}
        for pool, holder in _read_holders(queries, visible):
            known = holders.setdefault(pool, [])
            if len(known) < MAX_HOLDERS:
                known.append(holder)
        workflows: dict[str, list[str]] = {}
        for pool, workflow in db.query(
            "SELECT u.pool, u.workflow FROM pool_version u JOIN workflow w ON w.name = u.workflow"
            " WHERE w.version = u.version AND w.deleted = 0 ORDER BY u.pool, u.workflow"
        ):
            if visible.has(workflow):
                workflows.setdefault(pool, []).append(workflow)
    return [
        PoolView(
            name, places, used, waiting[name], tuple(holders.get(name, ())),
            tuple(workflows.get(name, ())), changed, author, rates.get(name),
        )
        for name, places, used, changed, author in pools
    ]  # fmt: skip


def _read_holders(queries: RunQueries, visible: Visible) -> Iterator[tuple[str, HolderView]]:
    sql = _LIVE.format(only=f"{visible.sql('r.workflow')} AND {visible.run_sql('r')}")
    for run, workflow, version, index, attempt, worker, started in queries.database.query(sql):
        graph = queries.graph(workflow, version)
        assert graph is not None
        for claim in pool_claims(queries.database, graph, run, index):
            label = graph.label(index)
            yield claim.pool, HolderView(run, label, attempt, worker, started, claim.places)


def _read_waiting(queries: RunQueries, now: int, free: Mapping[str, int]) -> Iterator[str]:
    """Yields a pool for each task that waits for it. A task with several pools waits for those
    that lack places, if there are any."""
    for workflow, version, index in queries.database.query(_READY, (now, MAX_READY)):
        graph = queries.graph(workflow, version)
        assert graph is not None
        claims = graph.task(index).claims
        lacking = [claim for claim in claims if claim.places > free.get(claim.pool, 0)]
        yield from (claim.pool for claim in lacking or claims)
