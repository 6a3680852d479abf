"""Forgets ephemeral workers that have vanished, and records the size of those that are there."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence

import msgspec

from grampus.clock import Clock
from grampus.domain.resources.demand import WorkerSize
from grampus.ledger.commands import Command
from grampus.ledger.elastic.commands import DeleteSessions, ForgetWorker, SetWorkerSize
from grampus.ledger.elastic.queries import list_newest_workers, list_unused_sessions, list_vanished
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.proposing import propose_or_refuse

INTERVAL_S = 2.0
#: How long this leader must have seen a worker silent and without attempts, in ms.
FORGET_AFTER_MS = 120_000
#: Time between two searches for sessions whose runs were deleted, in ms.
SEARCH_INTERVAL_MS = 60_000
#: Limits of one check.
MAX_FORGOTTEN, MAX_DELETED = 100, 2_000


class EphemeralWorkerDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(
        self,
        proposer: Proposer,
        reads: RunReaders,
        clock: Clock,
        workers: Callable[[], Mapping[int, WorkerCapacity]],
    ) -> None:
        """`workers` returns those of the scheduler, by session."""
        self._proposer, self._reads, self._clock, self._workers = proposer, reads, clock, workers
        #: Since when each worker has been gone, in ms since boot.
        self._vanished: dict[tuple[str, int], int] = {}
        self._next_search = 0
        self._is_stopped = False

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        """Does nothing: a worker that joins and never registers causes no event."""

    def stop(self) -> None:
        self._is_stopped = True

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped."""
        while not self._is_stopped:
            await self.check()
            await asyncio.sleep(INTERVAL_S)

    async def check(self) -> None:
        read = self._reads.query_with_retries
        at, ticks = self._clock.now(), self._clock.ticks()
        vanished = await read(lambda queries: list_vanished(queries.database))
        self._vanished = {each: self._vanished.get(each, ticks) for each in vanished}
        due = [each for each, since in self._vanished.items() if ticks - since >= FORGET_AFTER_MS]
        commands: list[Command] = [ForgetWorker(at, *each) for each in due[:MAX_FORGOTTEN]]

        newest = await read(lambda queries: list_newest_workers(queries.database))
        for group, session, stored in newest:
            worker = self._workers().get(session)
            if worker is not None and worker.bookings.reported is not None:
                size = msgspec.json.encode(_size_of(worker), order="deterministic")
                if size != stored:
                    commands.append(SetWorkerSize(at, group, size))

        if ticks >= self._next_search:
            self._next_search = ticks + SEARCH_INTERVAL_MS
            unused = await read(lambda queries: list_unused_sessions(queries.database, MAX_DELETED))
            if unused:
                commands.append(DeleteSessions(at, unused))
        if commands:
            await propose_or_refuse(self._proposer, commands, INTERVAL_S)


def _size_of(worker: WorkerCapacity) -> WorkerSize:
    bookings, offer = worker.bookings, worker.bookings.offer
    return WorkerSize(
        slots=worker.slots,
        endpoints=bookings.limit,
        memory=offer.task_memory or None,
        endpoint_memory=bookings.memory or None,
        cpu=offer.task_processors or None,
        gpus=tuple((gpu.name, gpu.memory) for gpu in bookings.reported or ()),
        labels=dict(offer.labels),
        images=offer.runs_images,
        checkpoints=bool(offer.folder),
    )
