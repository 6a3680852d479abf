"""Replicates blobs to a majority of the servers, and fetches missing ones on demand.

A command that references a blob is proposed only after a majority of the voters has the blob on
disk. A server that gets a request for a missing blob fetches it from another server. Missing blobs
that nobody requests are fetched by `blob_repair`.

A blob that the ledger references is lost only if each server has answered that it does not have it.
Other blobs, which the leader makes for an assignment, are not waited for: the next leader makes
them again. Workers keep the blobs that they have used for a week. So the leader asks them too
(`worker_search`), but only for a blob that is needed, and it does not wait for workers that are
UNREACHABLE.
"""

from __future__ import annotations

import asyncio
import logging
import weakref
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial

from grampus.consensus.peers.connections import Peers
from grampus.consensus.raft.replica import RaftReplica
from grampus.domain.cluster.copying import NoRoomForCopy
from grampus.domain.cluster.member import Member
from grampus.errors import (
    GrampusError,
    InvalidInput,
    NoQuorum,
    NotFound,
    NotLeader,
    ServerUnreachable,
    first_error,
)
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.queries.workers.worker_sessions import present_workers
from grampus.protocol import BlobPiece, GetBlob, HasBlob, Message
from grampus.server.maintenance.blob_sender import PIECE_TIMEOUT_S, BlobSender
from grampus.server.maintenance.blob_streams import BlobStreams
from grampus.server.maintenance.worker_search import WorkerSearch
from grampus.storage.blob_store import DiskFull, LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread
from grampus.storage.blob_uploads import BlobFiles

log = logging.getLogger("grampus.blobs")

#: How long to wait for the other servers after a majority has a blob, in seconds.
GRACE_S = 0.5
#: How long to wait for a server before the next one is asked for a blob, too, in seconds.
NEXT_SERVER_S = 1.0
#: Maximum number of workers from which one request tries to fetch a blob.
MAX_SOURCES = 3
#: Number of missing blobs of one request that are fetched at the same time.
PARALLEL_FETCHES = 8
#: How long an answer about the disk of another server is used, in seconds.
SPARE_INTERVAL_S = 5.0


class _Search:
    """The searches for one blob, of which only one runs at a time."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        #: When the last one began, in seconds of the event loop, and whether it asked the workers.
        self.begun, self.asked_workers = 0.0, False
        #: The nodes that it could not ask.
        self.silent = list[str]()


class BlobReplicator:
    """Implements `server.bucket.blobs.ServerDisks` for a server of a cluster."""

    def __init__(
        self, blobs: LocalBlobStore, replica: RaftReplica, peers: Peers, reads: RunReaders
    ) -> None:
        self._blobs = blobs
        self._reads = reads
        self._files = BlobFiles(blobs)
        self._replica = replica
        self._peers = peers
        #: For blobs that only workers have. Set by the owner.
        self.workers: WorkerSearch | None = None
        #: Set by the owner if the cluster has TLS.
        self.streams: BlobStreams | None = None
        #: By hash, while requests wait for them.
        self._searches: weakref.WeakValueDictionary[str, _Search] = weakref.WeakValueDictionary()
        #: The server whose blob last didn't fit. It is asked first, because each relayed piece
        #: repeats the search.
        self._relays_from = 0
        #: The spare bytes of the other servers, and when to ask again, in seconds of the loop.
        self._spare, self._spare_due = dict[int, int](), 0.0

    async def put_many(self, contents: Mapping[str, bytes]) -> None:
        """Stores the blobs here and on the other servers at the same time. Raises NoQuorum."""
        if not contents:
            return
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._files.put_many(contents))
                await self._reach_majority(list(contents), lambda to: to.send_contents(contents))
        except ExceptionGroup as errors:
            raise first_error(errors) from None

    async def sizes(self, hashes: Sequence[str]) -> dict[str, int]:
        sizes = await self._files.sizes(hashes)
        missing = [hash for hash, size in sizes.items() if size < 0]
        for start in range(0, len(missing), PARALLEL_FETCHES):
            await asyncio.gather(*map(self.fetch, missing[start : start + PARALLEL_FETCHES]))
        if missing:
            sizes |= await self._files.sizes(missing)
        if stored := {hash: size for hash, size in sizes.items() if size >= 0}:
            await self._reach_majority(list(stored), lambda to: to.send_missing(stored))
        return sizes

    async def least_spare_bytes(self) -> tuple[str, int]:
        """Asks the other servers at most every SPARE_INTERVAL_S seconds. For one that is slow, its
        answer before counts."""
        members, now = self._replica.members, asyncio.get_running_loop().time()
        others = [m for m in members.servers if self._peers.is_connected(m.id)]
        if now >= self._spare_due:
            self._spare_due = now + SPARE_INTERVAL_S
            await asyncio.gather(*(self._ask_spare(member.id) for member in others))
        own, (_, spare) = members.find(self._replica.id), await self._files.least_spare_bytes()
        known = [(m.name, self._spare[m.id]) for m in others if m.id in self._spare]
        return min([(own.name if own else "", spare), *known], key=lambda each: each[1])

    async def _ask_spare(self, server: int) -> None:
        with suppress(GrampusError, TimeoutError):
            question = HasBlob("0" * 64, wants_spare=True)
            found = await self._peers.request(server, question, GRACE_S, bulk=True)
            if isinstance(found, BlobPiece) and found.spare >= 0:
                self._spare[server] = found.spare

    async def replicate(self, hash: str) -> None:
        """Sends a blob to all voters that lack it. Raises NoQuorum."""
        await self._reach_majority([hash], lambda to: to.send(hash))

    async def _reach_majority(
        self,
        hashes: list[str],
        send: Callable[[BlobSender], Awaitable[None]],
    ) -> None:
        """Calls `send` for each other voter. Waits for a majority, and for the others only as long
        as one of them finishes within GRACE_S seconds. Raises NoQuorum."""
        what = f"blob {hashes[0][:12]}" if len(hashes) == 1 else f"{len(hashes)} blobs"
        voters = self._replica.members.conf[0]
        have, needed = int(self._replica.id in voters), len(voters) // 2 + 1
        async with asyncio.TaskGroup() as group:
            others = [id for id in voters if id != self._replica.id]
            giving = {group.create_task(self._send_to(id, what, send)) for id in others}
            while giving:
                # Servers that are slower than this fetch the blob later by themselves.
                moment = None if have < needed else GRACE_S
                done, giving = await asyncio.wait(
                    giving, timeout=moment, return_when=asyncio.FIRST_COMPLETED
                )
                have += sum(each.result() for each in done)
                if not done:
                    for each in giving:
                        each.cancel()
                    break
        if have < needed:
            raise NoQuorum(
                f"only {have} of {len(voters)} servers can store {what}: try again when"
                " more of them are back, or have free disk space"
            )

    async def _send_to(
        self, to: int, what: str, send: Callable[[BlobSender], Awaitable[None]]
    ) -> bool:
        """Returns False if `send` fails."""
        try:
            await send(BlobSender(self._blobs, self._peers, to, self.streams))
            return True
        except (GrampusError, TimeoutError) as error:
            member = self._replica.members.find(to)
            name = member.name if member else str(to)
            log.info("%s could not be sent to server %s: %s", what, name, error)
            return False

    async def fetch(self, hash: str) -> bool:
        """Fetches a blob unless it is in the local store. Returns False if no connected server has
        it, or if there is no room for it."""
        try:
            return await self._find(hash) is None
        except DiskFull as error:
            log.info("blob %s could not be fetched: %s", hash[:12], error)
            return False

    async def require(self, hash: str) -> None:
        """Fetches a blob into the local store. Raises NotFound if it is lost, ServerUnreachable
        while a server that may have it cannot be asked, and NotLeader if a worker may have it: only
        the leader has connections to workers. Clients then ask the leader."""
        try:
            silent = await self._find(hash, ask_workers=True)
        except DiskFull as error:
            raise self._without_room(error) from None
        if silent is None:
            return
        leader = None if self._replica.is_leader else self._replica.leader_address
        is_needed = (leader or silent) and await self._reads.query_with_retries(
            RunQueries.referenced_blobs, [hash]
        )
        if is_needed and leader:
            raise NotLeader(
                "no server has it, and only the leader can ask the workers for it", leader
            )
        if is_needed:
            raise ServerUnreachable(
                f"no connected server has it, and these could not be asked: {', '.join(silent)}"
            )
        raise NotFound(f"no server has the blob {hash}")

    def _without_room(self, error: DiskFull) -> GrampusError:
        """Returns an error that makes the caller turn to another server."""
        own = self._replica.members.find(self._replica.id)
        server = f"server {own.name}" if own else "the server"
        text = f"{server} can't store a copy, because {error}"
        leader = None if self._replica.is_leader else self._replica.leader_address
        return NotLeader(text, leader) if leader else NoRoomForCopy(text)

    async def _find(self, hash: str, ask_workers: bool = False) -> list[str] | None:
        """Returns None if the blob is in the local store now, otherwise the names of the servers
        that could not be asked. Raises DiskFull."""
        arrived = asyncio.get_running_loop().time()
        if (search := self._searches.get(hash)) is None:
            self._searches[hash] = search = _Search()
        async with search.lock:
            if self.streams is not None and self._blobs.size(hash) < 0:
                await self.streams.grants.wait_for_arrival(hash)
            if await self._files.has(hash):
                return None
            # A search that began after this request arrived answers it too. An earlier one may have
            # asked a server that got the blob since then.
            if search.begun > arrived and search.asked_workers >= ask_workers:
                return search.silent
            begun = asyncio.get_running_loop().time()
            silent = await self._fetch(hash)
            if silent is not None and ask_workers:
                silent = await self._fetch_from_workers(hash, silent)
            if silent is not None:
                search.begun, search.asked_workers, search.silent = begun, ask_workers, silent
            return silent

    async def _fetch(self, hash: str) -> list[str] | None:
        """Returns None if the blob was fetched, otherwise the names of the servers that could
        not be asked. A server that does not answer delays the others by NEXT_SERVER_S only."""
        members, silent, transfer = self._replica.members, list[str](), asyncio.Lock()
        left = [m for m in members.servers if m.id != self._replica.id and m.id not in members.lost]
        left.sort(key=lambda member: member.id != self._relays_from)

        async def ask(member: Member) -> bool:
            if not self._peers.is_connected(member.id):
                silent.append(member.name)
                return False
            request = partial(self._peers.request, member.id, within=PIECE_TIMEOUT_S, bulk=True)
            stream = None if self.streams is None else partial(self.streams.pull, member.id)
            try:
                return await self._fetch_from(request, hash, transfer, stream)
            except DiskFull:
                self._relays_from = member.id
                raise
            except (GrampusError, TimeoutError) as error:
                silent.append(member.name)
                log.info(
                    "blob %s could not be fetched from server %s: %s", hash[:12], member.name, error
                )
                return False

        try:
            async with asyncio.TaskGroup() as group:
                asked = set[asyncio.Task[bool]]()
                while left or asked:
                    if left and not transfer.locked():
                        asked.add(group.create_task(ask(left.pop(0))))
                    moment = NEXT_SERVER_S if left else None
                    done, asked = await asyncio.wait(
                        asked, timeout=moment, return_when=asyncio.FIRST_COMPLETED
                    )
                    if any(each.result() for each in done):
                        for each in asked:
                            each.cancel()
                        return None
        except ExceptionGroup as errors:  # the disk of this server
            raise first_error(errors) from None
        return silent

    async def _fetch_from_workers(self, hash: str, silent: list[str]) -> list[str] | None:
        """Returns None if the blob was fetched, otherwise `silent`, with the number of workers that
        could not be asked in time."""
        workers = self.workers
        if workers is None:
            return silent
        for _ in range(MAX_SOURCES):
            if (name := await workers.find(hash)) is None:
                break
            ask = partial(workers.request, name, within=PIECE_TIMEOUT_S)
            try:
                if await self._fetch_from(ask, hash, asyncio.Lock()):
                    log.warning("no server has blob %s: fetched it from worker %s", hash[:12], name)
                    return None
            except DiskFull:
                raise
            except (GrampusError, TimeoutError) as error:
                # The blob exists, so it does not count as lost.
                log.info("worker %s has blob %s, but did not send it: %s", name, hash[:12], error)
                silent = [*silent, f"worker {name}"]
        present = list[str]()
        if self._replica.is_leader:  # Only the leader has connections to workers.
            # After a change of the leader, they need some seconds to connect.
            present = await self._reads.query_with_retries(_present_workers)
        left = len(workers.unanswered(hash, present))
        return [*silent, f"workers ({left})"] if left else silent

    async def _fetch_from(
        self,
        request: Callable[[GetBlob], Awaitable[Message]],
        hash: str,
        transfer: asyncio.Lock,
        stream: Callable[[str, int], Awaitable[None]] | None = None,
    ) -> bool:
        """Fetches a blob from one node. Returns False if that node does not have it. Several nodes
        may be asked at the same time: `transfer` is held by the one whose blob is stored."""
        offset = self._blobs.received(hash)
        got = await request(GetBlob(hash, offset, streams=stream is not None))
        async with transfer:
            if stream is not None and isinstance(got, BlobPiece) and got.streams:
                if self._blobs.size(hash) < 0:
                    await stream(hash, got.size)
                if self._blobs.size(hash) >= 0:
                    return True
                got = await request(GetBlob(hash, offset))
            while isinstance(got, BlobPiece) and got.size >= 0:
                last = offset + len(got.data) >= got.size
                try:
                    await on_blob_thread(
                        self._blobs.append, hash, offset, got.data, last, size=got.size
                    )
                except InvalidInput:
                    await request(GetBlob(hash, got.size, streams=False, was_wrong=True))
                    raise
                offset += len(got.data)
                if last:
                    return True
                got = await request(GetBlob(hash, offset))
        return False


def _present_workers(queries: RunQueries) -> list[str]:
    return present_workers(queries.database)
