"""Scores each version that is added with a holdout, even if no service runs it."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from grampus.clock import Clock
from grampus.errors import GrampusError
from grampus.ledger.holdouts.commands import RecordScore
from grampus.ledger.holdouts.queries import Waiting, list_needless_runs, list_waiting
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import CancelRun
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler.proposing import propose_or_refuse
from grampus.scheduler.wake_signal import WakeSignal
from grampus.server.preflight.comparison.findings import Finding, Weight
from grampus.server.preflight.holdout.outcome import Trial
from grampus.server.preflight.holdout.runs import HoldoutRuns, RunFailed
from grampus.server.preflight.holdout.trial import try_holdout, unscored
from grampus.server.preflight.report import describe_score, metrics_of

log = logging.getLogger("grampus.master")

#: So many models are scored at once. The versions of each take turns.
MAX_AT_ONCE, MAX_LISTED = 20, 100
MAX_TRIES, RETRY_S = 5, 3.0


class VersionScores:
    def __init__(
        self,
        proposer: Proposer,
        reads: RunReaders,
        clock: Clock,
        runs: Callable[[str], HoldoutRuns],
    ) -> None:
        self._proposer, self._reads, self._clock, self._runs = proposer, reads, clock, runs
        self.changed = WakeSignal()

    async def run(self) -> None:
        running: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as tasks:
            while not self.changed.stopped:
                self.changed.clear()
                await self._cancel_needless()
                running = {model: task for model, task in running.items() if not task.done()}
                for each in await self._reads.query_with_retries(list_waiting, MAX_LISTED):
                    if each.model not in running and len(running) < MAX_AT_ONCE:
                        running[each.model] = tasks.create_task(self._record(each))
                await self.changed.wait()

    async def _cancel_needless(self) -> None:
        commands = [
            CancelRun(self._clock.now(), run, "Grampus, which no longer needs this score")
            for run in await self._reads.query_with_retries(list_needless_runs)
        ]
        if commands:
            await propose_or_refuse(self._proposer, commands, RETRY_S)

    async def _record(self, each: Waiting) -> None:
        trial = await self._score(each)
        note = describe_score(trial) or "it has no holdout"
        command = RecordScore(self._clock.now(), each.model, each.version, note, metrics_of(trial))
        await propose_or_refuse(self._proposer, [command], RETRY_S)
        self.changed.set()

    async def _score(self, each: Waiting) -> Trial:
        if not each.is_wanted:
            text = "it wasn't scored, because its services have turned the comparison off"
            return Trial([Finding(Weight.NOTE, text)])
        for _ in range(MAX_TRIES):
            try:
                return await try_holdout(self._runs(each.key), each.new, each.live)
            except RunFailed as error:
                why = str(error)
                break
            except GrampusError as error:
                why = str(error)
            except Exception as error:  # One model must not interrupt the preflights.
                log.exception("%s can't be scored", each.new.model)
                why = f"{type(error).__name__} in the leader's log"
            await asyncio.sleep(RETRY_S)
        return unscored(f"{why}. To retry, add the version again")
