"""Constructs the scheduler, the schedules and the retention of a simulated server."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from grampus.ledger.keys.queries import KeyQueries
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.versions import OLDEST_APPLIED
from grampus.scheduler.core.retiring import Retirements
from grampus.scheduler.core.traffic import TrafficCounts
from grampus.scheduler.deadline_driver import DeadlineDriver
from grampus.scheduler.driver import SchedulerDriver
from grampus.scheduler.leadership import LeaderService, Leadership
from grampus.scheduler.retention import Retention
from grampus.scheduler.retiring_driver import RetiringDriver
from grampus.scheduler.service_update_driver import ServiceUpdateDriver
from grampus.scheduler.spread_driver import SpreadDriver
from grampus.scheduler.starts.schedule_driver import ScheduleDriver
from grampus.scheduler.state_loader import StateLoader
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.scheduler.version_upgrade import VersionUpgrade
from grampus.scheduler.workers.assignments import AssignmentBuilder
from grampus.scheduler.workers.connections import WorkerConnections
from grampus.scheduler.workers.endpoint_contexts import EndpointContexts
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.sqlite import Database
from tests.support.simulators.node.flows import SimWorkDriver
from tests.support.simulators.node.invariants.node import RETENTION_MS
from tests.support.simulators.node.replicated_log import SimLog
from tests.support.simulators.world.world import World


class SimReads(RunReaders):
    """Queries the ledger in memory, on another thread."""

    def __init__(self, queries: RunQueries) -> None:
        self._sim_queries = queries

    async def query(self, query: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        return await asyncio.to_thread(lambda: query(self._sim_queries, *args, **kwargs))

    def close(self) -> None:
        return


class NoBlobs(LocalBlobStore):
    """A blob store that lists no blobs, because real files do not have simulated times."""

    def __init__(self) -> None:
        return

    def hashes(self) -> Iterator[tuple[str, float]]:
        return iter(())


def make_leadership(
    world: World,
    log: SimLog,
    proposer: Proposer,
    workers: WorkerConnections,
    db: Database,
    folder: Path,
    boot: str,
    node: str = "n1",
) -> Leadership:
    graphs = GraphCache()
    queries, state_loader = RunQueries(db, graphs), StateLoader(db, graphs)
    reads = SimReads(RunQueries(db, graphs))
    blobs = LocalBlobStore(folder / "blobs")
    contexts = EndpointContexts("token", KeyQueries(db), lambda: f"http://{node}:8470", world.ticks)
    clock = TrustedClock(world, folder / "clock.json", boot)
    retention = Retention(proposer, reads, NoBlobs(), clock, RETENTION_MS)

    def make_driver() -> SchedulerDriver:
        clock.on_leadership_begin(queries.newest_time())
        assignments = AssignmentBuilder(queries, blobs.put, contexts, clock.now)
        return SchedulerDriver(proposer, state_loader, assignments, workers, clock)

    def version() -> int:
        found: int = db.value("SELECT value FROM meta WHERE key = 'apply_version'")
        return found

    def make_services() -> list[LeaderService]:
        services: list[LeaderService] = [ScheduleDriver(proposer, reads, clock)]
        if log.program_version > OLDEST_APPLIED:
            services.append(VersionUpgrade(log, world, version, lambda: log.program_version))
        services.append(ServiceUpdateDriver(proposer, reads, clock, TrafficCounts()))
        services.append(SpreadDriver(proposer, reads, clock))
        services.append(RetiringDriver(proposer, reads, clock, Retirements(), lambda: ()))
        services.append(DeadlineDriver(proposer, reads, clock))
        services.append(
            SimWorkDriver(
                proposer,
                reads,
                clock,
                queries,
                lambda *commands: leadership.propose_reports(*commands),
            )
        )
        return services

    leadership = Leadership(
        node, log, proposer, clock, make_driver=make_driver,
        disconnect_workers=workers.disconnect_all, make_services=make_services,
        background_tasks=[retention.run, workers.heartbeats.run],
    )  # fmt: skip
    return leadership
