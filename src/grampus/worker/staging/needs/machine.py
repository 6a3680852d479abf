"""What an attempt needs of its machine: a running Spark service, and GPUs that work."""

from __future__ import annotations

import asyncio
import time

from grampus.protocol import Invocation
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


class Gpus(Need):
    @staticmethod
    def applies(invocation: Invocation) -> bool:
        return bool(invocation.gpus)

    async def take(self, deadline: Deadline) -> None:
        await self.stores.booked.check_gpus(self.invocation)
