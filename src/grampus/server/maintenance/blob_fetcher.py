"""Fetches many blobs from other servers: small ones in batches, and several requests at a time.

Blobs with the fewest copies come first. The number of requests follows the speed of the network,
so that on a slow one they neither time out nor hold up the log.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping

from grampus.consensus.peers.connections import Peers
from grampus.errors import GrampusError
from grampus.protocol import BlobContents, GetBlobs
from grampus.scheduler.workers.blob_handler import PIECE_BYTES
from grampus.server.maintenance.blob_sender import PIECE_TIMEOUT_S
from grampus.server.maintenance.blob_survey import Wanted
from grampus.storage.blob_store import DiskFull, LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread

log = logging.getLogger("grampus.blobs")

MAX_BATCH_BLOBS = 256
#: Requests at a time. Half of the threads for blobs stay free for tasks and users.
MAX_REQUESTS = 4
#: A request that takes longer halves their number, in seconds. A faster one adds one.
SLOW_REQUEST_S = 2.0

#: The server to ask, and the hashes. Without a server it is one blob, which any may send.
_Job = tuple[int | None, list[str]]


class BlobFetcher:
    def __init__(
        self, blobs: LocalBlobStore, peers: Peers, fetch_one: Callable[[str], Awaitable[bool]]
    ) -> None:
        self._blobs, self._peers, self._fetch_one = blobs, peers, fetch_one
        self._width = 1

    async def fetch(self, wanted: Mapping[str, Wanted], on_fetched: Callable[[str], None]) -> int:
        """Tries once to fetch each blob, and returns how many have arrived."""
        jobs = await on_blob_thread(_plan, wanted)
        fetched, running = 0, set[asyncio.Task[int]]()
        async with asyncio.TaskGroup() as group:
            while jobs or running:
                while jobs and len(running) < self._width:
                    running.add(group.create_task(self._run(jobs.pop(), on_fetched)))
                done, running = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
                fetched += sum(each.result() for each in done)
        return fetched

    async def _run(self, job: _Job, on_fetched: Callable[[str], None]) -> int:
        (server, hashes), now = job, asyncio.get_running_loop().time
        began, arrived = now(), list[str]()
        try:
            if server is not None:
                arrived = await self._fetch_batch(server, hashes)
            # What a batch has left out may be damaged there, and intact on another server.
            for hash in sorted(set(hashes).difference(arrived)):
                if await self._fetch_one(hash):
                    arrived.append(hash)
        except (GrampusError, OSError) as error:
            if not isinstance(error, DiskFull):  # Smaller blobs may still fit.
                log.warning("missing blobs could not be fetched and are tried again: %s", error)
        if now() - began > SLOW_REQUEST_S:
            self._width = max(1, self._width // 2)
        else:
            self._width = min(MAX_REQUESTS, self._width + 1)
        for hash in arrived:
            on_fetched(hash)
        return len(arrived)

    async def _fetch_batch(self, server: int, hashes: list[str]) -> list[str]:
        """Returns the hashes that are in the local store now."""
        absent = await on_blob_thread(self._absent, hashes)
        try:
            answer = await self._peers.request(server, GetBlobs(absent), PIECE_TIMEOUT_S, bulk=True)
        except (GrampusError, TimeoutError):
            return []
        if not isinstance(answer, BlobContents):
            return []
        stored = set(await on_blob_thread(self._blobs.put_many, answer.contents))
        return [hash for hash in hashes if hash in stored or hash not in absent]

    def _absent(self, hashes: list[str]) -> list[str]:
        """Raises DiskFull, so that a full server doesn't download what it can't keep."""
        self._blobs.require_room(1)
        return [hash for hash in hashes if self._blobs.size(hash) < 0]


def _plan(wanted: Mapping[str, Wanted]) -> list[_Job]:
    """Returns the jobs, the most urgent last. The holders of a blob take turns."""
    groups = defaultdict[frozenset[int], list[str]](list)
    for hash, each in wanted.items():
        groups[each.holders].append(hash)
    jobs = list[_Job]()
    for holders in sorted(groups, key=len, reverse=True):
        sources, batch, size = sorted(holders), list[str](), 0
        for hash in groups[holders]:
            if not sources or wanted[hash].size > PIECE_BYTES:
                jobs.append((None, [hash]))
                continue
            size += wanted[hash].size
            if not batch or size > PIECE_BYTES or len(batch) == MAX_BATCH_BLOBS:
                batch, size = [], wanted[hash].size
                jobs.append((sources[len(jobs) % len(sources)], batch))
            batch.append(hash)
    return jobs
