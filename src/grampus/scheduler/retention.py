"""Deletes old runs, notes, versions of datasets and audit rows, and uploads that were never used.

Deletion cannot be undone, so nothing is deleted during the first day of a doubt about the clock
(see `trusted_clock`).

The leader deletes runs and notes by commands. Blobs are files, and each server removes its own. A
read barrier comes first, so that its ledger contains every reference that was committed before.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from itertools import accumulate

from grampus.errors import GrampusError
from grampus.ledger.access.commands import ForgetAccess
from grampus.ledger.access.queries import has_forgettable
from grampus.ledger.datasets.expiry import next_expiries, next_sweep
from grampus.ledger.datasets.idle_turns import next_turn_expiry
from grampus.ledger.lineage.tracing import trace_next
from grampus.ledger.notes.commands import ForgetNotes
from grampus.ledger.notes.queries import has_notes_deleted_before
from grampus.ledger.outputs.queries import next_release
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import Retain
from grampus.ledger.runs.element_deletion import MAX_TRIMMED, trim_run
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.queries.work.elements import old_runs_with_elements
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.storage.blob_store import LocalBlobStore

log = logging.getLogger("grampus.master")

#: Time between two rounds, in seconds.
INTERVAL_S = 600.0
#: Limits of one command, because all other commands wait for it: how many runs it deletes, and how
#: many events and task runs they have together. A single larger run is deleted alone.
MAX_RUNS_PER_COMMAND, MAX_ROWS_PER_COMMAND = 50, 5_000
#: A blob is stored before the command that references it, so younger blobs are kept, in seconds.
#: Other servers than the leader keep them twice as long, so that they have every blob that a client
#: was told to exist on the leader.
MIN_BLOB_AGE_S = 24 * 3600
#: How long a deleted note can be restored, in ms.
KEEP_DELETED_NOTES_MS = 30 * 24 * 3_600_000
#: How long nothing is deleted while the clock is doubted, in ms.
MAX_CLOCK_DOUBT_MS = 24 * 3_600_000


class Retention:
    """Periodic deletion on one server. `keep_ms` is how long finished runs are kept. `is_leader`
    returns True while this server leads."""

    def __init__(
        self,
        proposer: Proposer,
        reads: RunReaders,
        blobs: LocalBlobStore,
        clock: TrustedClock,
        keep_ms: int,
        is_leader: Callable[[], bool] = lambda: True,
    ) -> None:
        self._is_leader = is_leader
        self._proposer = proposer
        self._reads = reads
        self._blobs = blobs
        self._clock = clock
        self._keep_ms = keep_ms

    async def run(self, after_round: Callable[[], Awaitable[None]] | None = None) -> None:
        """Runs until it is cancelled. A failure is logged, and the next round tries again."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            if not self._clock.is_trusted(MAX_CLOCK_DOUBT_MS):
                continue
            try:
                await self.run_once()
            except (GrampusError, OSError) as error:
                log.warning(
                    "old runs and blobs could not be deleted and are tried again: %s", error
                )
            if after_round is not None:
                await after_round()

    async def run_once(self) -> int:
        """Deletes the runs, notes and blobs that are old now. Returns the number of deleted
        runs."""
        now = self._clock.now()
        leads = self._is_leader()
        while leads and (lineage := await self._reads.query_with_retries(trace_next, now)):
            await self._proposer.propose(lineage)  # Its runs may be about to be deleted.
        deleted = await self._delete_old_runs(now) if leads else 0
        if leads:
            await self._release(now)
            while expiries := await self._reads.query_with_retries(next_expiries, now):
                for expiry in expiries:
                    await self._proposer.propose(expiry)
            if turns := await self._reads.query_with_retries(next_turn_expiry, now):
                await self._proposer.propose(turns)
            await self._forget_notes(now - KEEP_DELETED_NOTES_MS)
            while await self._reads.query_with_retries(has_forgettable, now):
                await self._proposer.propose(ForgetAccess(now))
        await self._proposer.read_barrier()
        await self._remove_old_blobs(now / 1000 - (MIN_BLOB_AGE_S if leads else 2 * MIN_BLOB_AGE_S))
        return deleted

    async def complete_deletions(self) -> None:
        """Releases the blobs of what users have deleted, without waiting for the next round."""
        if self._is_leader() and self._clock.is_trusted(MAX_CLOCK_DOUBT_MS):
            await self._release(self._clock.now())

    async def _release(self, now: int) -> None:
        query = self._reads.query_with_retries
        while sweep := await query(next_sweep, now):
            await self._proposer.propose(sweep)
        while release := await query(next_release, now):
            await self._proposer.propose(release)

    async def _delete_old_runs(self, now: int) -> int:
        """Deletes runs that ended more than `keep_ms` ago, in commands of limited size. Returns
        their number."""
        deleted, before = 0, now - self._keep_ms
        below = await self._reads.query_with_retries(RunQueries.first_run_since, before, now)
        while large := await self._reads.query_with_retries(
            old_runs_with_elements, before, below, MAX_TRIMMED
        ):
            for run in large:
                if not await trim_run(self._proposer.propose, self._clock.now, run):
                    return deleted
        while True:
            sizes = await self._reads.query_with_retries(
                RunQueries.sizes_of_old_runs,
                before,
                below,
                MAX_RUNS_PER_COMMAND,
                MAX_ROWS_PER_COMMAND + 1,
            )
            fit = sum(1 for size in accumulate(sizes) if size <= MAX_ROWS_PER_COMMAND)
            (runs,) = await self._proposer.propose(Retain(now, before, max(fit, 1), below))
            assert isinstance(runs, list)
            deleted += len(runs)
            if len(runs) == len(sizes) < MAX_RUNS_PER_COMMAND:
                query = self._reads.query_with_retries
                if not await query(RunQueries.has_ticks_before, before):
                    return deleted

    async def _forget_notes(self, before: int) -> None:
        """Removes the versions of notes that were deleted before that time."""
        while await self._reads.query_with_retries(has_notes_deleted_before, before):
            await self._proposer.propose(ForgetNotes(self._clock.now(), before))

    async def _remove_old_blobs(self, before: float) -> None:
        """Removes blobs without a reference whose file has not been touched since `before`, a wall
        time in seconds."""
        blobs = await asyncio.to_thread(lambda: list(self._blobs.hashes()))
        old = [hash for hash, renewed in blobs if renewed < before]
        for start in range(0, len(old), 500):
            some = old[start : start + 500]
            named = set(await self._reads.query_with_retries(RunQueries.referenced_blobs, some))
            for hash in some:
                if hash not in named:
                    await asyncio.to_thread(self._blobs.remove, hash, before)
