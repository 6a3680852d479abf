"""Keeps this server complete: checks which blobs it lacks, and has them fetched.

When a blob is first referenced, only a majority of servers has it. A server that has joined,
replaced a lost one, or installed a snapshot of the ledger has none of the earlier blobs. Without
this repair, a blob would be lost together with the servers that had it first.

Fetching can take hours, so checks run beside it. Their result is only in memory: a server that
starts again claims nothing until it has checked.
"""

from __future__ import annotations

import asyncio
import logging
from math import inf
from typing import TYPE_CHECKING

from grampus.consensus.membership.completeness import is_complete, voters_checksum
from grampus.consensus.peers.connections import Peers
from grampus.domain.health.files import FileCheck, FileReport, MissingFiles, count_files
from grampus.errors import GrampusError
from grampus.protocol import BlobSizes, HasBlobs
from grampus.server.maintenance.blob_fetcher import BlobFetcher
from grampus.server.maintenance.blob_survey import BlobSurvey, Findings
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread

if TYPE_CHECKING:
    from grampus.consensus.raft.replica import RaftReplica

log = logging.getLogger("grampus.blobs")

#: Time between two checks, in seconds. While blobs are missing and none is on its way, it starts
#: with the shorter one and doubles. A change of the members or of the connections ends it.
MAX_INTERVAL_S, MIN_INTERVAL_S = 30.0, 0.25
#: How long another server may take to say which blobs it has, in seconds.
ANSWER_TIMEOUT_S = 20.0
#: A check that took longer than this answers requests for as long as it took, in seconds. Otherwise
#: a request could never succeed where a check takes longer than it waits.
SLOW_CHECK_S = 4.0
#: How long a server that was complete stays ready while it fetches new blobs, in seconds.
READY_GRACE_S = 30.0


class BlobRepair:
    """Implements `StoredFiles`. Times are in seconds of the event loop."""

    def __init__(
        self,
        blobs: LocalBlobStore,
        replica: RaftReplica,
        peers: Peers,
        survey: BlobSurvey,
        fetcher: BlobFetcher,
    ) -> None:
        self._blobs, self._replica, self._peers = blobs, replica, peers
        self._survey, self._fetcher = survey, fetcher
        self._now = asyncio.get_running_loop().time
        self._checking, self._has_work = asyncio.Lock(), asyncio.Event()
        #: The last check: its result, the voters and the view of the others when it began, and up
        #: to when it answers requests.
        self._found, self._voters = Findings(), 0
        self._seen: object = None
        self._fresh_until = -inf
        self._due, self._pause = -inf, MIN_INTERVAL_S
        self._was_complete = -inf

    def report(self) -> FileReport:
        counts, majority = self._found.counts, len(self._replica.members.conf[0]) // 2 + 1
        scarce = sum(count for holders, count in counts.items() if len(holders) < majority)
        lost, unreachable = self._found.lost_count, counts[frozenset()]
        return FileReport(self._voters, counts.total(), scarce, lost, unreachable)

    def problem(self) -> str:
        """Returns why this server isn't ready to stand in for another one, or ""."""
        report = self.report()
        if is_complete(report, self._replica.members):
            return ""
        if self._now() - self._was_complete < READY_GRACE_S:
            return ""
        if report.lacks:
            return f"this server still lacks {count_files(report.lacks)}"
        return "this server is checking its files"

    async def check(self) -> FileCheck:
        """Checks anew. Raises GrampusError."""
        return await self._survey.summarize(await self._check())

    async def lost_without(self, server: int) -> MissingFiles:
        found, only = await self._check(), frozenset([server])
        count = found.counts[only] + found.counts[frozenset()]
        hashes = [hash for hash, wanted in found.wanted.items() if wanted.holders == only]
        return await self._survey.describe(count, hashes + found.unreachable)

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._keep_fetching())
            while True:
                if self._now() >= self._due or self._seen != self._view():
                    await self._check_in_background()
                if is_complete(self.report(), self._replica.members):
                    self._was_complete = self._now()
                await asyncio.sleep(MIN_INTERVAL_S)

    async def _check_in_background(self) -> None:
        try:
            await on_blob_thread(self._blobs.discard_idle_uploads)
            await self._check()
        except (GrampusError, OSError) as error:
            log.debug("the stored files can't be checked for now: %s", error)
            self._seen = self._view()
            self._check_soon()

    def _check_soon(self) -> None:
        self._due = self._now() + self._pause
        self._pause = min(2 * self._pause, MAX_INTERVAL_S)

    def _view(self) -> object:
        members = self._replica.members
        connected = [self._peers.is_connected(each.id) for each in members.servers]
        return members, connected, self._replica.leader_id

    async def _check(self) -> Findings:
        """Requests that arrive during a check share the next one."""
        asked = self._now()
        async with self._checking:
            if asked < self._fresh_until and self._seen == self._view():
                return self._found
            await self._replica.read_barrier()
            began, members, seen = self._now(), self._replica.members, self._view()
            others = [
                each.id
                for each in members.servers
                if each.id != self._replica.id and each.id not in members.lost
            ]
            found = await self._survey.take(others, self._ask, self._found.lost)
            if found.lost_count > self._found.lost_count:
                log.error("no server has a copy of %s", count_files(found.lost_count))
            self._found, self._voters, self._seen = found, voters_checksum(members), seen
            took = self._now() - began
            self._fresh_until = self._now() + took if took > SLOW_CHECK_S else began
            self._due = self._now() + max(MAX_INTERVAL_S, took)
            if found.wanted:
                self._has_work.set()
            elif found.counts.total():
                self._check_soon()
            else:
                self._pause = MIN_INTERVAL_S
            return found

    async def _ask(self, server: int, hashes: list[str]) -> list[int] | None:
        """It uses the control connection, because fetching keeps the other one busy."""
        try:
            question = HasBlobs(hashes, only_looks=True)
            answer = await self._peers.request(server, question, ANSWER_TIMEOUT_S)
        except (GrampusError, TimeoutError):
            return None
        if not isinstance(answer, BlobSizes) or len(answer.sizes) != len(hashes):
            return None
        return answer.sizes

    async def _keep_fetching(self) -> None:
        while True:
            await self._has_work.wait()
            self._has_work.clear()
            fetched = await self._fetcher.fetch(
                dict(self._found.wanted), lambda hash: self._found.on_fetched(hash)
            )
            lacks = self.report().lacks
            if fetched:
                log.info("fetched %s from other servers; %d to go", count_files(fetched), lacks)
                self._pause = MIN_INTERVAL_S
            if lacks:
                self._check_soon()
