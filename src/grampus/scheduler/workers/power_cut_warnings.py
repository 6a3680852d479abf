"""Warns the runs whose tasks ended on a worker shortly before its machine lost power."""

from __future__ import annotations

import logging

from grampus.clock import Clock
from grampus.errors import Overloaded
from grampus.ledger.proposer import Proposer
from grampus.ledger.run_warnings.commands import AnnotateAttempt
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.queries.unsynced_tasks import read_unsynced_tasks
from grampus.protocol import Register

log = logging.getLogger("grampus.master")

_BATCH = 200


class PowerCutWarnings:
    def __init__(self, proposer: Proposer, reads: RunReaders, clock: Clock) -> None:
        self._proposer, self._reads, self._clock = proposer, reads, clock

    async def warn(self, worker: Register) -> None:
        """Call it before the worker's new session lets its runs continue. A repeated call adds
        nothing. Raises the errors of `propose`."""
        for cut in worker.power_cuts:
            now = self._clock.now()
            # The worker's clock may differ from this one, or may have jumped at the reboot.
            since = min(cut.since, now - cut.ago)
            try:
                warnings = await self._reads.query_with_retries(
                    read_unsynced_tasks, worker.name, worker.folder, cut.boot, since
                )
            except Overloaded as error:
                log.error("%s lost power, but its runs can't be warned: %s", worker.name, error)
                continue
            commands = [AnnotateAttempt(now, w.session, w.n, (w.text,), "") for w in warnings]
            for start in range(0, len(commands), _BATCH):
                await self._proposer.propose(*commands[start : start + _BATCH])
            if commands:
                log.warning("%s lost power or crashed: %d runs warned", worker.name, len(commands))
