"""Starts movers on demand, gives them jobs, and ends them when they are idle or stuck."""

from __future__ import annotations

import asyncio
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import msgspec
from msgspec.structs import replace

from grampus.cluster.streams.jobs import CHECKSUM, MESSAGE_BYTES, Credentials, Job, Report
from grampus.rpc.subject import SERVER
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.blob_threads import on_blob_thread
from grampus.storage.partial_blobs import PartialBlob

if TYPE_CHECKING:
    from grampus.rpc.tls import NodeTls

#: How long a mover waits for another job, in seconds.
IDLE_S = 60.0
#: A mover is killed after this many times `Job.stall_s` without a report. Its disk may hang.
SILENCE_FACTOR = 3
#: If the processor is scarce, Raft comes first. A worker's movers rank with its tasks instead.
SERVER_NICENESS = 5


class Arrival(NamedTuple):
    """A blob that a server is receiving."""

    hash: str
    size: int
    #: The growing file.
    path: Path
    #: Set once the blob is checked and stored.
    checksum: asyncio.Future[int]


class _Mover:
    def __init__(self, niceness: int) -> None:
        self.channel, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        command = [sys.executable, "-P", "-m", "grampus.cluster.streams.mover"]
        try:
            # Ctrl-C is for the node, which may finish its uploads before it stops.
            self.process = subprocess.Popen(
                command, stdin=theirs.fileno(), stdout=subprocess.DEVNULL, process_group=0
            )
        except OSError:
            self.channel.close()
            raise
        finally:
            theirs.close()
        self.channel.setblocking(False)
        with suppress(OSError):
            own = os.getpriority(os.PRIO_PROCESS, 0)
            os.setpriority(os.PRIO_PROCESS, self.process.pid, own + niceness)

    async def next_report(self, within: float) -> Report:
        try:
            async with asyncio.timeout(within):
                message = await asyncio.get_running_loop().sock_recv(self.channel, MESSAGE_BYTES)
        except TimeoutError:
            raise OSError("its process doesn't respond") from None
        if not message:
            raise OSError("its process has ended")
        return msgspec.msgpack.decode(message, type=Report)

    def kill(self) -> None:
        self.process.kill()
        self.channel.close()
        threading.Thread(target=self.process.wait, daemon=True).start()


class Movers:
    """Its callers limit the number of jobs. Each method returns the final report, also after a
    failure. Cancelling a call ends its stream."""

    def __init__(self, blobs: LocalBlobStore, tls: NodeTls) -> None:
        self.blobs, folder = blobs, tls.folder
        self._credentials = Credentials(
            str(folder.ca), str(folder.certificate), str(folder.key), tls.subject.cluster
        )
        self._niceness = SERVER_NICENESS if tls.subject.role == SERVER else 0
        self._idle: dict[_Mover, asyncio.TimerHandle] = {}

    async def send(
        self,
        job: Job,
        connection: socket.socket,
        path: Path,
        on_sent: Callable[[int], None] = lambda position: None,
    ) -> Report:
        return await self._run(job, connection, path, on_sent)

    async def forward(self, job: Job, connection: socket.socket, arrival: Arrival) -> Report:
        """Sends a blob while it arrives, and then its checksum."""
        path = arrival.path if arrival.path.exists() else self.blobs.path(job.hash)
        reader, writer = os.pipe()
        with os.fdopen(reader, "rb"), os.fdopen(writer, "wb", buffering=0) as pipe:

            def pass_on(checksum: asyncio.Future[int]) -> None:
                if not pipe.closed:
                    pipe.write(CHECKSUM.pack(checksum.result()))

            arrival.checksum.add_done_callback(pass_on)
            return await self._run(job, connection, path, lambda position: None, reader)

    async def receive(
        self,
        job: Job,
        connection: socket.socket,
        partial: PartialBlob,
        on_progress: Callable[[], None] = lambda: None,
    ) -> Report:
        """Continues a partial blob, and stores it if it is complete."""

        def advance(position: int) -> None:
            partial.advance(position)
            on_progress()

        try:
            _, reserve = await on_blob_thread(self.blobs.space)
            job = replace(job, keep_free=reserve // 2)
            report = await self._run(job, connection, partial.path, advance)
            if not report.error:
                await on_blob_thread(self.blobs.complete_stream, job.hash, job.caller, partial)
            elif report.discards:
                await on_blob_thread(self.blobs.discard_stream, job.hash, job.caller)
        except OSError as error:
            return Report(position=partial.size, is_final=True, error=str(error))
        return report

    async def _run(
        self,
        job: Job,
        connection: socket.socket,
        path: Path,
        advance: Callable[[int], None],
        *pipe: int,
    ) -> Report:
        report, mover = Report(), None
        try:
            mover = self._take()
            self._give(mover, job, connection, path, *pipe)
            while not report.is_final:
                report = await mover.next_report(SILENCE_FACTOR * job.stall_s)
                if report.position >= 0:
                    advance(report.sent if job.sends else report.position)
            return report
        except OSError as error:
            return Report(position=report.position, is_final=True, error=str(error))
        finally:
            if mover is not None and report.is_final:
                self._idle[mover] = asyncio.get_running_loop().call_later(IDLE_S, self._end, mover)
            elif mover is not None:
                mover.kill()

    def _give(
        self, mover: _Mover, job: Job, connection: socket.socket, path: Path, *pipe: int
    ) -> None:
        file = os.open(path, os.O_RDONLY if job.sends else os.O_RDWR)
        try:
            message = msgspec.msgpack.encode((job, self._credentials))
            socket.send_fds(mover.channel, [message], [connection.fileno(), file, *pipe])
        finally:
            os.close(file)

    def _take(self) -> _Mover:
        while self._idle:
            mover, timer = self._idle.popitem()
            timer.cancel()
            if mover.process.poll() is None:
                return mover
            mover.kill()
        return _Mover(self._niceness)

    def _end(self, mover: _Mover) -> None:
        self._idle.pop(mover).cancel()
        mover.kill()

    def close(self) -> None:
        """Ends the idle movers."""
        for mover in list(self._idle):
            self._end(mover)
