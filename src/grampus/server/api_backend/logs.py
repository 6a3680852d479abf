"""Reads the output of attempts for the API.

The worker that ran an attempt has its output. Workers are connected to the leader, so any other
server requests the output from the leader. When the worker is unreachable or lost, the copies on
the servers are read, in which the output has the same positions.
"""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from msgspec.structs import replace

from grampus.clock import Clock
from grampus.errors import GrampusError, NotFound, ProtocolError
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.protocol import LogChunk, ReadLog
from grampus.scheduler.workers.connections import WorkerConnections
from grampus.server.api_backend.leader import LEADER_TIMEOUT_S, LeaderClient
from grampus.server.api_backend.node_status import NodeStatus
from grampus.server.task_logs.reader import LogCopies
from grampus.worker.output.log_times import LogTimes
from grampus.worker.output.logs import AttemptLogs

#: How long a worker may take to answer with a part of a log, in seconds. The second limit applies
#: if servers have copies.
LOG_TIMEOUT_S, LOG_TIMEOUT_WITH_COPIES_S = 10.0, 4.0
#: Time in ms for which only copies are read after a worker has not answered.
SILENCE_MS = 3_000
#: How many names of workers are cached.
MAX_NAMES = 256


class FolderLogs(NamedTuple):
    """The output of attempts that ran in the data folder of this node."""

    #: The id of the data folder.
    folder: str
    #: Name of the worker that runs in this folder now, "" if there is none.
    worker: str
    logs: AttemptLogs
    times: LogTimes


class LocalLogs:
    """Reader of output from connected workers, and from the data folder of this node.

    The folder is read when the session of the attempt belongs to it and its worker will not come
    back: the node had another name then, or it was a `grampus up` and is a server now.
    """

    def __init__(
        self,
        reads: RunReaders,
        workers: WorkerConnections,
        own: FolderLogs,
        timeout_s: float = LOG_TIMEOUT_S,
    ) -> None:
        """`timeout_s` is how long a worker may take to answer."""
        self._timeout_s = timeout_s
        self._reads = reads
        self._workers = workers
        self._own = own
        #: Worker names by session, for sessions whose worker has answered before.
        self._names: dict[int, str] = {}

    async def read(self, request: ReadLog) -> LogChunk:
        """Reads a part of the output of an attempt.

        Raises NotFound for an unknown worker session, ServerUnreachable when the worker is not
        connected to this server, and any error that the worker itself raised."""
        session = request.session
        name = self._names.get(session)
        if name is None:
            if (chunk := await self.read_own(request)) is not None:
                return chunk
            owner = await self._reads.query(RunQueries.owner, session)
            if owner is None:
                raise NotFound(f"session {session} is not in the ledger")
            name = owner.worker
        answer = await self._workers.request_worker(name, request, self._timeout_s)
        if len(self._names) >= MAX_NAMES:
            self._names.clear()
        self._names[session] = name
        if not isinstance(answer, LogChunk):
            raise ProtocolError(f"ReadLog got the unexpected response {type(answer).__name__}")
        return answer

    async def read_own(self, request: ReadLog) -> LogChunk | None:
        """Reads from the data folder of this node. Returns None if a worker has to read it."""
        owner, own = await self._reads.query(RunQueries.owner, request.session), self._own
        if owner is None or owner.folder != own.folder:
            return None
        if not owner.has_ended or owner.worker == own.worker:
            return None
        chunk = await asyncio.to_thread(own.logs.read, request, None)
        return await asyncio.to_thread(own.times.complete, request, chunk, 0)


class ForwardedLogs:
    """Implements `api.backend.LogReading` on any server, by a request to the leader if needed."""

    def __init__(
        self,
        status: NodeStatus,
        logs: LocalLogs,
        leader: LeaderClient,
        clock: Clock,
        copies: LogCopies | None = None,
    ) -> None:
        self._status = status
        self._logs = logs
        self._leader = leader
        self._clock = clock
        self._copies = copies
        #: Time in ms since boot at which the worker of a session did not answer, by session. Only
        #: sessions whose output is, or may be, in a copy are here.
        self._silent: dict[int, int] = {}

    async def __call__(self, request: ReadLog) -> LogChunk:
        """Reads a part of the output of an attempt, from the worker or from a copy. Raises the
        error of the worker if there is no copy, and every server has said so."""
        if self._copies is None:
            chunk = await self._read(request)
            return replace(chunk, has_no_file=chunk.end and not (chunk.size or chunk.data))
        now = self._clock.ticks()
        if now - self._silent.get(request.session, -SILENCE_MS) < SILENCE_MS:
            found = await self._copies.read(request)
            if found.chunk is not None:
                return replace(found.chunk, is_copy=True, silent=list(found.silent))
        try:
            chunk = await self._read(request)
        except GrampusError as error:
            found = await self._copies.read(request)
            copy = found.chunk
            if copy is None:
                if not found.silent or isinstance(error, NotFound):
                    raise
                copy = LogChunk(request.offset, b"", False)
            self._silent = {
                session: at for session, at in self._silent.items() if now - at < SILENCE_MS
            }
            self._silent[request.session] = self._clock.ticks()
            return replace(copy, is_copy=True, silent=list(found.silent))
        if chunk.end and not chunk.size:
            # The worker has no such file. It may have lost it with its warden.
            found = await self._copies.read(request)
            copy = chunk if found.chunk is None or not found.chunk.size else found.chunk
            if found.chunk is None and found.silent:
                copy = replace(chunk, end=False)  # Output may be on the other servers.
            return replace(copy, silent=list(found.silent), has_no_file=True)
        return chunk

    async def _read(self, request: ReadLog) -> LogChunk:
        if self._status.leads():
            return await self._logs.read(request)
        if (chunk := await self._logs.read_own(request)) is not None:
            return chunk
        answer = await self._leader.request_leader(request, LEADER_TIMEOUT_S)
        if not isinstance(answer, LogChunk):
            raise ProtocolError(f"ReadLog got the unexpected response {type(answer).__name__}")
        return answer
