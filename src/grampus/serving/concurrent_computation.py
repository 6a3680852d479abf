"""Calls a model that batches by itself, with several requests at once, each on its own thread."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from grampus.serving.computation import MAX_UNWANTED_S, Computation, Computed, Predict
from grampus.serving.waiting import Query
from grampus.tasks.models.tensors import Array


class ConcurrentComputation(Computation):
    def __init__(self, predict: Predict, example: dict[str, Array], at_once: int) -> None:
        super().__init__(predict, example, 1, ThreadPoolExecutor(at_once, "model"))
        self.concurrency = at_once
        #: When each running request began, in s of the event loop.
        self._running: dict[Query, float] = {}

    @property
    def is_hanging(self) -> bool:
        now, running = self._loop.time(), self._running.items()
        return bool(running) and all(
            now - began > MAX_UNWANTED_S and query.is_late(now) for query, began in running
        )

    def _update_concurrency(self) -> None:
        """It is the number of threads, however long a request takes."""

    def stop_batching(self, reason: str) -> None:
        self.may_split = False

    def submit(self, query: Query) -> None:
        if self.waiting.most_rows:
            self._check_rows(query)
        self.waiting.add(query)
        self._next()

    def _next(self) -> None:
        while self.waiting and len(self._running) < self.concurrency:
            super()._next()
        self.is_busy = bool(self._running)

    def _begin(self, batch: list[Query], rows: int) -> None:
        self._running[batch[0]] = self._loop.time()
        work = self._loop.run_in_executor(self._executor, self._compute, batch, rows)
        work.add_done_callback(partial(self._on_computed, batch, rows))

    def _on_computed(self, batch: list[Query], rows: int, work: asyncio.Future[Computed]) -> None:
        del self._running[batch[0]]
        self._finish(batch, work.result())
        self._next()
