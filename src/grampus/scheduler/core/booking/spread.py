"""Selects the worker for an endpoint among those that have room: the one with the smallest load."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.resources.booking import SIMILAR_LOAD_PERCENT
from grampus.domain.spark import DEFAULT_SPARK
from grampus.ledger.runs.events import EndpointNeeds
from grampus.scheduler.core.placement.placement import WorkerCapacity


def pick_worker(
    workers: Iterable[WorkerCapacity], needs: EndpointNeeds, model: str = ""
) -> WorkerCapacity | None:
    """Returns the worker that the endpoint prefers, or else the one with the smallest load.

    Of workers with a similar load, it prefers the one that the endpoint leans to, then fewer
    replicas of the same service, then older replicas, then one that has `model`, then fewer
    endpoints. The age matters during an update, which replaces the oldest replicas next. Otherwise
    the new replicas would gather on one worker."""
    loads = {worker: worker.bookings.load_percent for worker in workers}
    if not loads:
        return None
    if preferred := [worker for worker in loads if worker.name == needs.prefers]:
        return preferred[0]
    if needs.service == DEFAULT_SPARK:
        # Spark returns to its tables and its notebooks. The load there was mostly its own.
        home = max(loads, key=lambda worker: worker.bookings.last_spark)
        if home.bookings.last_spark and not home.bookings.replicas[DEFAULT_SPARK]:
            return home
    limit = min(loads.values()) + SIMILAR_LOAD_PERCENT

    def order(worker: WorkerCapacity) -> tuple[bool, int, int, bool, int, float, int]:
        room, service = worker.bookings, needs.service
        return (
            worker.name != needs.leans_to,
            room.replicas[service], room.newest_replica(service),
            worker.environments.lacks_model(model), room.used.endpoints,
            loads[worker], worker.session,
        )  # fmt: skip

    return min((worker for worker, load in loads.items() if load <= limit), key=order)
