"""Servers and a worker with real movers, TLS and sockets. Their control requests are plain calls,
and each server's node port is behind a wire that a test can hold or cut."""

import asyncio
import socket
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from types import SimpleNamespace

from grampus.cluster.streams.client import StreamClient
from grampus.cluster.streams.movers import Movers
from grampus.domain.cluster.member import Member
from grampus.protocol import OpenStream
from grampus.rpc.tls import NodeTls
from grampus.rpc.wire.tls_handshakes import Handshakes
from grampus.scheduler.workers.blob_handler import BlobHandler
from grampus.server.maintenance.blob_replication import BlobReplicator
from grampus.server.maintenance.blob_streams import BlobStreams
from grampus.storage.blob_store import LocalBlobStore
from grampus.worker.staging.blob_transfer import BlobTransfer
from tests.integration.tls_nodes import Nodes


class Wire:
    def __init__(self, port, tasks):
        self.target, self.tasks = port, tasks
        self.connections = self.carried = 0
        #: Bytes after which each connection is cut, and after which all of them wait for `release`.
        self.cuts_after = self.holds_after = float("inf")
        self.release = asyncio.Event()

    def accept(self, reader, writer):
        self.connections += 1
        self.tasks.create_task(self._connect(reader, writer))

    async def _connect(self, reader, writer):
        with closing(writer), suppress(ConnectionError):
            from_server, to_server = await asyncio.open_connection("127.0.0.1", self.target)
            await asyncio.gather(self._carry(reader, to_server), self._carry(from_server, writer))

    async def _carry(self, reader, writer):
        count = 0
        try:
            with suppress(OSError):
                while count < self.cuts_after and (data := await reader.read(1 << 16)):
                    if self.carried > self.holds_after:
                        await self.release.wait()
                    count += len(data)
                    self.carried += len(data)
                    writer.write(data)
                    await writer.drain()
        finally:
            writer.close()


class Server:
    """It is also the `Peers` of its replicator."""

    def __init__(self, id, cluster, tasks):
        self.id, self.cluster, self.name = id, cluster, f"s{id}"
        self.tls = NodeTls(cluster.nodes.server(self.name))
        self.store = LocalBlobStore(cluster.nodes.path / self.name / "blobs")
        replica = SimpleNamespace(id=id, members=cluster)
        self.replicator = BlobReplicator(self.store, replica, self, None)
        self.streams = BlobStreams(Movers(self.store, self.tls), replica, self, tasks)
        self.replicator.streams, self.grants = self.streams, self.streams.grants
        self.handlers = {
            "worker": BlobHandler(self.store, self.replicator),
            "server": BlobHandler(self.store),
        }
        for handler in self.handlers.values():
            handler.streams = self.grants
        #: Bytes of blobs in its control requests and their answers.
        self.in_pieces = 0

    async def listen(self, stack, tasks):
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        listener.setblocking(False)
        port = Handshakes(
            listener, self.tls.server, asyncio.Protocol, tasks,
            timeout=60, linger=1, max_handshakes=8, accept_stream=self.grants.accept,
        )  # fmt: skip
        port.start()
        stack.push_async_callback(port.close)
        stack.callback(self.streams.close)
        self.wire = Wire(listener.getsockname()[1], tasks)
        front = await asyncio.start_server(self.wire.accept, "127.0.0.1", 0)
        stack.callback(front.close)
        stack.callback(self.wire.release.set)
        self.address = front.sockets[0].getsockname()
        return Member(self.id, self.name, "127.0.0.1", 0, self.address[1])

    async def answer(self, message, role="worker", name="w1"):
        if isinstance(message, OpenStream):
            return await self.handlers[role].open_stream(message, role, name)
        answer = await self.handlers[role].answer(message, name if role == "worker" else "")
        self.in_pieces += len(answer.data) + len(getattr(message, "data", b""))
        return answer

    def is_connected(self, id):
        return id != self.id

    async def request(self, to, message, within, bulk):
        return await self.cluster.all[to - 1].answer(message, "server", self.name)

    def arriving(self):
        """Returns the bytes of its unfinished blobs."""
        with suppress(FileNotFoundError):
            files = (self.cluster.nodes.path / self.name / "blobs/incoming").iterdir()
            return sum(file.stat().st_size for file in files)
        return 0

    def detours(self):
        return self.grants.detours.recent(asyncio.get_running_loop().time())


class Cluster:
    """It is also the servers' list of members."""

    def __init__(self, folder, size, tasks):
        self.nodes, self.servers, self.lost = Nodes(folder), [], ()
        self.conf = [range(1, size + 1)]
        self.all = [Server(id, self, tasks) for id in self.conf[0]]

    def find(self, id):
        return self.servers[id - 1]


@asynccontextmanager
async def streaming(folder, servers=1):
    """Yields a worker's `BlobTransfer`, its leader, and the other servers."""
    async with asyncio.TaskGroup() as tasks, AsyncExitStack() as stack:
        cluster = Cluster(folder, servers, tasks)
        cluster.servers = [await server.listen(stack, tasks) for server in cluster.all]
        leader, store = cluster.all[0], LocalBlobStore(folder / "w1/blobs")
        worker = BlobTransfer(store, lambda message, within: leader.answer(message))
        worker.leader = lambda: leader.address
        worker.streams = StreamClient(Movers(store, NodeTls(cluster.nodes.worker())))
        stack.push_async_callback(worker.close)
        yield worker, *cluster.all
