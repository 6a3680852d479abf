"""Scores the live versions that no preflight has scored, such as a service's first one."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from grampus.clock import Clock
from grampus.errors import GrampusError
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.services.commands import RecordFindings
from grampus.ledger.services.queries.findings import Unscored, list_unscored
from grampus.scheduler.proposing import propose_or_refuse
from grampus.scheduler.wake_signal import WakeSignal
from grampus.server.preflight.calls import Calls
from grampus.server.preflight.holdout.predictions import Replicas
from grampus.server.preflight.holdout.trial import try_holdout
from grampus.server.preflight.report import describe, describe_score, metrics_of

log = logging.getLogger("grampus.master")

MAX_TRIES, RETRY_S = 5, 3.0


class LiveScores:
    def __init__(
        self, proposer: Proposer, reads: RunReaders, clock: Clock, call: Callable[[str, int], Calls]
    ) -> None:
        """`call` takes a service and the number of its token."""
        self._proposer, self._reads, self._clock, self._call = proposer, reads, clock, call
        self.changed = WakeSignal()

    async def run(self) -> None:
        tries: dict[Unscored, int] = {}
        while not self.changed.stopped:
            self.changed.clear()
            unscored = await self._reads.query_with_retries(list_unscored)
            tries = {each: tries.get(each, MAX_TRIES) for each in unscored}
            for each in unscored:
                if tries[each]:
                    tries[each] = 0 if await self._score(each) else tries[each] - 1
            if any(tries.values()):
                await asyncio.sleep(RETRY_S)
            else:
                await self.changed.wait()

    async def _score(self, each: Unscored) -> bool:
        """Returns False if it should be tried again."""
        try:
            replicas = Replicas(self._call(each.service, each.token_number))
            trial = await try_holdout(replicas, each.live, None)
        except Exception as error:  # One model must not interrupt the preflights of all others.
            is_bug = not isinstance(error, GrampusError)
            log.info("%s can't be scored yet: %s", each.live.model, error, exc_info=is_bug)
            return False
        if trial.findings:
            command = RecordFindings(
                self._clock.now(), each.service, each.live.number, None,
                describe(trial.findings), metrics_of(trial), describe_score(trial),
            )  # fmt: skip
            (answer,) = await propose_or_refuse(self._proposer, [command], RETRY_S)
            return not isinstance(answer, Refusal)
        return True
