"""Opens worker sessions in the ledger.

A ledger below apply version 3 cannot store endpoints. A new cluster begins with such a ledger, and
a cluster that is being upgraded has it until its last server is upgraded. The leader registers
workers of that time again as soon as the ledger can store how many endpoints they can run.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable

from msgspec.structs import replace

from grampus.clock import Clock
from grampus.domain.cluster.pace import SMALL_CLUSTER
from grampus.errors import GrampusError, VersionMismatch
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import OpenWorkerSession, OpenWorkerSession2, Refusal
from grampus.protocol import Register

log = logging.getLogger("grampus.master")

#: Time before the first try, in seconds. It doubles after each, up to the limit.
FIRST_RETRY_S, MAX_RETRY_S = 0.1, 10.0
#: Time between two commits of registrations while many arrive, in seconds.
BATCH_S = 0.1


class WorkerSessions:
    def __init__(self, proposer: Proposer, clock: Clock) -> None:
        self._proposer = proposer
        self._clock = clock
        #: Workers whose number of endpoints is not in the ledger yet, by session.
        self._unknown: dict[int, Register] = {}
        self._wake = asyncio.Event()
        #: When the last registrations arrived, on the clock of the event loop.
        self._arrivals: deque[float] = deque(maxlen=SMALL_CLUSTER + 1)

    async def open(self, worker: Register) -> int | Refusal:
        """Returns the session of a worker. Raises the errors of `propose`."""
        await self._wait_for_others()
        try:
            return await self._open(worker)
        except VersionMismatch:
            pass
        session = await self._open(replace(worker, endpoints=0))
        if isinstance(session, int):
            self._unknown[session] = worker
            self._wake.set()
        return session

    async def _wait_for_others(self) -> None:
        """Delays a registration until the next multiple of BATCH_S while many arrive, so that they
        share one commit."""
        now = asyncio.get_running_loop().time()
        self._arrivals.append(now)
        if len(self._arrivals) > SMALL_CLUSTER and now - self._arrivals[0] < 1:
            await asyncio.sleep(BATCH_S - now % BATCH_S)

    async def _open(self, worker: Register) -> int | Refusal:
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

    async def run(self, is_connected: Callable[[int], bool]) -> None:
        """Registers the endpoints that the ledger does not know yet, until it is cancelled.
        `is_connected` returns True while the worker of a session is connected to this server."""
        wait_s = FIRST_RETRY_S
        while True:
            await self._wake.wait()
            await asyncio.sleep(wait_s)
            wait_s = min(2 * wait_s, MAX_RETRY_S)
            for session, worker in list(self._unknown.items()):
                if is_connected(session):
                    try:
                        # Without `clean`, the command can end no session of another instance.
                        await self._open(replace(worker, clean=False))
                    except VersionMismatch:
                        break
                    except GrampusError as error:
                        log.warning("endpoints of %s are not known yet: %s", worker.name, error)
                        break
                self._unknown.pop(session, None)
            if not self._unknown:
                self._wake.clear()
                wait_s = FIRST_RETRY_S
