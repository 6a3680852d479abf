"""What an attempt needs of its machine: a Spark service, a temporary folder, and working GPUs."""

from __future__ import annotations

import asyncio
import time

from grampus.protocol import Invocation
from grampus.tasks.launch import TaskFailure, plan
from grampus.worker.core.journal_state import Launched
from grampus.worker.staging.needs.need import Deadline, Need

#: How often an attempt checks for the Spark service that it needs, and the time between two checks.
#: The scheduler has chosen a worker that runs this service.
SPARK_LOOKS, SPARK_LOOK_INTERVAL_S = 50, 0.2


class Spark(Need):
    """The Spark service that the attempt uses, or of which it is a replica."""

    _looks = 0

    def take_now(self) -> bool:
        return not self.stores.spark.is_missing(self.invocation, time.monotonic())

    async def take(self, deadline: Deadline) -> None:
        """Waits for a replica that was assigned just before, and is being prepared too."""
        while self._looks < SPARK_LOOKS and not self.take_now():
            self._looks += 1
            await asyncio.sleep(SPARK_LOOK_INTERVAL_S)

    def adopt(self, record: Launched) -> None:
        if record.endpoint is not None and record.endpoint.spark is not None:
            self.stores.spark.add(record.n, record.endpoint.spark, record.endpoint.port)

    def release(self) -> None:
        self.stores.spark.remove(self.staged.n, time.monotonic())


class Temporary(Need):
    """The attempt's `TMPDIR`. In an image, it has a whole `/tmp` of its own."""

    @staticmethod
    def applies(invocation: Invocation) -> bool:
        try:
            return plan(invocation.spec).task.image is None
        except TaskFailure:
            return False  # The attempt will fail with this error.

    def take_now(self) -> bool:
        if not self.staged.temporary and self.stores.temporary.take(self.staged.n):
            self.staged.temporary = self.stores.temporary.shown(self.staged.n)
        return True

    async def take(self, deadline: Deadline) -> None:
        self.take_now()

    def adopt(self, record: Launched) -> None:
        if self.stores.temporary.adopt(record.n):
            self.staged.temporary = self.stores.temporary.shown(record.n)

    def release(self) -> None:
        staged = self.staged
        folder, staged.temporary = staged.temporary, ""
        if folder:
            made = staged.invocation and plan(staged.invocation.spec)
            is_shared = not made or made.is_shared or made.shares_run
            is_over = staged.slot is None
            self.stores.temporary.release(staged.n, is_over=is_over, may_be_held=is_shared)


class Gpus(Need):
    @staticmethod
    def applies(invocation: Invocation) -> bool:
        return bool(invocation.gpus)

    async def take(self, deadline: Deadline) -> None:
        await self.stores.booked.check_gpus(self.invocation)
