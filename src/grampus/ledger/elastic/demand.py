"""Reads the demand for workers from the ledger, so that every server can answer an autoscaler."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

import msgspec

from grampus.domain.access.roles import covers
from grampus.domain.flow.elements import FIRST_ELEMENT
from grampus.domain.resources.booking import WHOLE_GPU, is_booked
from grampus.domain.resources.demand import Demand, Work, WorkerSize, estimate_demand
from grampus.domain.resources.needs import Needs, needs_of
from grampus.domain.workflow import Task
from grampus.ledger.quotas.queries import list_quotas
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.measures import read_held_datasets, read_pools, read_ready
from grampus.ledger.runs.queries.queries import RunQueries

#: A replica on a silent or draining worker is left out, because its replacement counts.
_RUNNING = f"""
SELECT r.workflow, r.version, min(a.task), count(*), a.slots
FROM attempt a INDEXED BY attempt_live CROSS JOIN run r ON r.id = a.run
CROSS JOIN session s ON s.id = a.session
WHERE a.ended IS NULL AND (a.slots > 0 OR (s.silent IS NULL AND NOT s.draining))
GROUP BY r.workflow, r.version, a.task / {FIRST_ELEMENT}, min(a.task, {FIRST_ELEMENT}), a.slots
"""
_LARGEST = """
SELECT grp, max(slots), max(endpoints), max(memory), max(processors) FROM session
INDEXED BY session_live WHERE ended IS NULL GROUP BY grp
"""


def read_demand(queries: RunQueries, now: int) -> dict[str, Demand]:
    """Returns the demand of each group that has work, or whose size of workers is known."""
    with queries.database.transaction():
        sizes, works = _read_sizes(queries), _read_work(queries, now)
    return {
        group: estimate_demand(works.get(group, ()), sizes.get(group, WorkerSize()))
        for group in sorted({*sizes, *works})
    }


def _read_sizes(queries: RunQueries) -> dict[str, WorkerSize]:
    """A new worker will be like the last ephemeral one, or else like the largest present one."""
    db, sizes = queries.database, {}
    for group, slots, endpoints, memory, cpu in db.query(_LARGEST):
        sizes[group] = WorkerSize(slots, endpoints, memory or None, memory or None, cpu or None)
    for group, size in db.query("SELECT grp, size FROM worker_size"):
        sizes[group] = msgspec.json.decode(size, type=WorkerSize)
    return sizes


class _QuotaRoom:
    """The slots and thousandths of GPUs that teams have left."""

    def __init__(self, queries: RunQueries) -> None:
        self._left: dict[tuple[str, str], int] = {}
        self._keys: dict[str, list[tuple[str, str]]] = {}
        for quota in list_quotas(queries):
            if quota.slots is not None:
                self._left[quota.pattern, "slots"] = quota.slots
            if quota.gpus is not None:
                self._left[quota.pattern, "gpus"] = quota.gpus * WHOLE_GPU

    def _amounts(self, workflow: str, task: Task) -> Iterator[tuple[tuple[str, str], int]]:
        if workflow not in self._keys:
            self._keys[workflow] = [key for key in self._left if covers(key[0], workflow)]
        for pattern, kind in self._keys[workflow]:
            amount = task.slots if kind == "slots" else task.resources.gpu
            if amount:
                yield (pattern, kind), amount

    def limit(self, workflow: str, task: Task, count: int) -> int:
        """Returns how many of `count` such tasks can start."""
        for key, amount in self._amounts(workflow, task):
            count = min(count, self._left[key] // (amount * task.nodes))
        return count

    def take(self, workflow: str, task: Task, attempts: int) -> None:
        for key, amount in self._amounts(workflow, task):
            self._left[key] -= attempts * amount


def _read_work(queries: RunQueries, now: int) -> dict[str, list[Work]]:
    works = defaultdict(list)
    quotas = _QuotaRoom(queries)
    for workflow, version, index, count, slots in list(queries.database.query(_RUNNING)):
        graph = queries.graph(workflow, version)
        assert graph is not None
        if graph.is_airflow and not slots:
            works[graph.task(index).group].append(Work(count, 0, Needs(), False, True))
            continue
        quotas.take(workflow, graph.task(index), count)
        works[graph.task(index).group].append(_work(graph, index, count, is_running=True))
    free = {name: pool.places - pool.used for name, pool in read_pools(queries).items()}
    held = read_held_datasets(queries)
    for workflow, version, index, ready, _ in read_ready(queries, now):
        graph = queries.graph(workflow, version)
        assert graph is not None
        task = graph.task(index)
        # More workers would not help the tasks for which a pool, dataset or quota has no room.
        count = min([ready, *(free.get(claim.pool, 0) // claim.places for claim in task.claims)])
        if task.writes:
            count = min(count, int(held.isdisjoint(task.writes)))
        count = quotas.limit(workflow, task, count)
        if count <= 0 or graph.is_member(index):
            continue
        quotas.take(workflow, task, count * task.nodes)
        held.update(task.writes)
        for claim in task.claims:
            free[claim.pool] -= count * claim.places
        works[task.group].append(_work(graph, index, count * task.nodes, is_running=False))
    return works


def _work(graph: Graph, index: int, count: int, *, is_running: bool) -> Work:
    task = graph.task(index)
    # A kernel that has chosen no resources fits on a worker of any size.
    has_needs = is_booked(task) or graph.workflow.service is not None
    needs = needs_of(task) if has_needs else Needs()
    return Work(count, task.slots, needs, task.endpoint is not None, is_running)
