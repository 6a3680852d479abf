"""Opens worker sessions in the ledger."""

from __future__ import annotations

import asyncio
from collections import deque

from grampus.clock import Clock
from grampus.domain.cluster.pace import SMALL_CLUSTER
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import OpenWorkerSession, OpenWorkerSession2, Refusal
from grampus.protocol import Register

#: Time between two commits of registrations while many arrive, in seconds.
BATCH_S = 0.1


class WorkerSessions:
    def __init__(self, proposer: Proposer, clock: Clock) -> None:
        self._proposer = proposer
        self._clock = clock
        #: When the last registrations arrived, on the clock of the event loop.
        self._arrivals: deque[float] = deque(maxlen=SMALL_CLUSTER + 1)

    async def _wait_for_others(self) -> None:
        """Delays a registration until the next multiple of BATCH_S while many arrive, so that they
        share one commit."""
        now = asyncio.get_running_loop().time()
        self._arrivals.append(now)
        if len(self._arrivals) > SMALL_CLUSTER and now - self._arrivals[0] < 1:
            await asyncio.sleep(BATCH_S - now % BATCH_S)

    async def open(self, worker: Register) -> int | Refusal:
        """Returns the session of a worker. Raises the errors of `propose`."""
        await self._wait_for_others()
        machine = worker.site or worker.machine
        common = (
            self._clock.now(), worker.name, worker.instance, machine, worker.boot,
            worker.clean, worker.group, worker.slots, worker.folder, worker.leased,
        )  # fmt: skip
        command = OpenWorkerSession(*common)
        if worker.endpoints:
            command = OpenWorkerSession2(
                *common, worker.endpoints, worker.memory, worker.processors
            )
        (answer,) = await self._proposer.propose(command)
        assert isinstance(answer, int | Refusal)
        return answer
