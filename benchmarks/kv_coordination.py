"""Measures conditional puts, transactions, locks and large ranges for `kv_api`.

etcd's tool has no conditional put and no lock, so both stores get their load from this process:
Grampus over HTTP, and etcd over gRPC. A Python client limits the rates, so only the CPU time of the
servers is compared. Each client has its own keys and its own lock.
"""

from __future__ import annotations

import asyncio
import base64
import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import msgspec

from benchmarks.kv_load import VALUE
from benchmarks.kv_port import Cluster
from benchmarks.node import cpu_seconds
from benchmarks.peers import etcd
from benchmarks.workflows import spread

CLIENTS, RANGE_KEYS, KEYS_PER_TXN = 48, 10_000, 50
RANGE = "/range/"
#: The lifetime of the sessions, which get no keep-alives, and the timeout of a round, in seconds.
TTL, PATIENCE = 3_600, 120


class GrampusClient:
    def __init__(self, number: int, token: str) -> None:
        self._name, self._token, self._revision = f"c{number}", token, 0

    async def connect(self, stack: AsyncExitStack, url: str) -> None:
        address = urlsplit(url)
        self._reader, self._writer = await asyncio.open_connection(address.hostname, address.port)
        stack.callback(self._writer.close)

    async def _call(self, request: str, body: bytes = b"", header: str = "") -> Any:
        method, path = request.split()
        self._writer.write(
            f"{method} /api/v1/{path} HTTP/1.1\r\nHost: localhost\r\n{header}"
            f"Authorization: Bearer {self._token}\r\n".encode()
            + (b"Content-Length: %d\r\n\r\n%s" % (len(body), body) if body else b"\r\n")
        )
        head = await self._reader.readuntil(b"\r\n\r\n")
        size = re.search(rb"content-length: (\d+)", head)
        answer = await self._reader.readexactly(int(size[1])) if size else b"null"
        if not head.startswith(b"HTTP/1.1 2"):
            raise SystemExit(f"{request} has failed: {answer.decode()}")
        return msgspec.json.decode(answer)

    async def open_session(self) -> None:
        body = msgspec.json.encode({"name": self._name, "ttl": TTL * 1000})
        self._session = (await self._call("POST sessions", body))["session"]

    async def put_if_unchanged(self) -> None:
        header = f'If-Match: "{self._revision}"' if self._revision else "If-None-Match: *"
        written = await self._call(f"PUT kv//if/{self._name}", VALUE, f"{header}\r\n")
        self._revision = written["revision"]

    async def put_all(self, keys: Sequence[str]) -> None:
        value = base64.b64encode(VALUE).decode()
        puts = [{"put": {"key": key, "value": value}} for key in keys]
        await self._call("POST kv:txn", msgspec.json.encode({"then": puts}))

    async def put_two(self) -> None:
        await self.put_all([f"/txn/{self._name}/a", f"/txn/{self._name}/b"])

    async def lock_and_release(self) -> None:
        path = f"locks/{self._name}?session={self._session}"
        if not (await self._call(f"POST {path}&wait=20000"))["held"]:
            raise SystemExit("a free lock was not granted")
        await self._call(f"DELETE {path}")

    async def read_range(self) -> None:
        after, count = "", 0
        while after is not None:
            page = await self._call(f"GET kv?prefix={RANGE}&limit=1000&after={after}")
            after, count = page["next"], count + len(page["items"])
        assert count == RANGE_KEYS


class EtcdClient:
    def __init__(self, number: int) -> None:
        self._name, self._revision = f"c{number}", 0

    async def connect(self, stack: AsyncExitStack, url: str) -> None:
        import grpc.aio

        own_connection = [("grpc.use_local_subchannel_pool", 1)]
        channel = grpc.aio.insecure_channel(urlsplit(url).netloc, own_connection)
        self._channel = await stack.enter_async_context(channel)

    async def _call(self, name: str, request: bytes, package: str = "etcdserverpb") -> bytes:
        return bytes(await self._channel.unary_unary(f"/{package}.{name}")(request))

    async def open_session(self) -> None:
        self._lease = etcd.one(await self._call("Lease/LeaseGrant", etcd.number(1, TTL)), 2)

    async def put_if_unchanged(self) -> None:
        request = etcd.cas_request(f"/if/{self._name}".encode(), self._revision, VALUE)
        answer = await self._call("KV/Txn", request)
        assert etcd.one(answer, 2), "the condition has failed"
        self._revision = etcd.one(answer, etcd.HEADER, etcd.REVISION)

    async def put_all(self, keys: Sequence[str]) -> None:
        puts = (etcd.data(2, etcd.data(2, etcd.put_request(key.encode(), VALUE))) for key in keys)
        await self._call("KV/Txn", b"".join(puts))

    async def put_two(self) -> None:
        await self.put_all([f"/txn/{self._name}/a", f"/txn/{self._name}/b"])

    async def lock_and_release(self) -> None:
        request = etcd.data(1, self._name.encode()) + etcd.number(2, self._lease)
        key = etcd.one(await self._call("Lock/Lock", request, "v3lockpb"), 2)
        await self._call("Lock/Unlock", etcd.data(1, key), "v3lockpb")

    async def read_range(self) -> None:
        span = etcd.data(1, RANGE.encode()) + etcd.data(2, RANGE.encode() + b"\xff")
        assert etcd.one(await self._call("KV/Range", span), 4) == RANGE_KEYS


Client = GrampusClient | EtcdClient


class Work(NamedTuple):
    title: str
    step: Callable[[Client], Awaitable[None]]
    clients: int
    #: How many steps each client takes in a round.
    steps: int


WORKS = {
    "conditional": Work("conditional puts", lambda each: each.put_if_unchanged(), CLIENTS, 80),
    "txn": Work("transactions of two puts", lambda each: each.put_two(), CLIENTS, 40),
    "lock": Work("locks with their release", lambda each: each.lock_and_release(), CLIENTS, 20),
    "range": Work(f"ranges of {RANGE_KEYS:,} keys", lambda each: each.read_range(), 1, 20),
}


class Store(NamedTuple):
    cluster: Cluster
    urls: list[str]
    clients: Sequence[Client]

    async def connect(self, stack: AsyncExitStack) -> None:
        for number, client in enumerate(self.clients):
            await client.connect(stack, self.urls[number % len(self.urls)])

    async def prepare(self) -> None:
        async with AsyncExitStack() as stack:
            await self.connect(stack)
            await asyncio.gather(*(client.open_session() for client in self.clients))
            for first in range(0, RANGE_KEYS, KEYS_PER_TXN):
                await self.clients[0].put_all([f"{RANGE}{first + n}" for n in range(KEYS_PER_TXN)])

    async def measure(self, work: Work) -> float:
        """Returns the CPU time of all servers for one step, in µs."""

        async def repeat(client: Client, steps: int) -> None:
            for _ in range(steps):
                await work.step(client)

        servers = [self.cluster.processes.pid(number) for number in range(len(self.urls))]
        async with AsyncExitStack() as stack, asyncio.timeout(PATIENCE):
            await self.connect(stack)
            clients = self.clients[: work.clients]
            await asyncio.gather(*(repeat(client, 1) for client in clients))
            before = cpu_seconds(servers)
            await asyncio.gather(*(repeat(client, work.steps) for client in clients))
            return (cpu_seconds(servers) - before) * 1e6 / (work.clients * work.steps)


def grampus_store(cluster: Cluster, urls: list[str], token: str) -> Store:
    return Store(cluster, urls, [GrampusClient(number, token) for number in range(CLIENTS)])


def etcd_store(cluster: Cluster, urls: list[str]) -> Store:
    return Store(cluster, urls, [EtcdClient(number) for number in range(CLIENTS)])


async def compare(ours: Store, theirs: Store, works: Sequence[Work], rounds: int) -> None:
    await ours.prepare()
    await theirs.prepare()
    for work in works:
        pairs = [(await ours.measure(work), await theirs.measure(work)) for _ in range(rounds)]
        print(f"{work.title}, {work.clients} at once: the servers' CPU time for each")
        print(f"  Grampus, HTTP  {spread([first for first, _ in pairs], 0)} µs")
        print(f"  etcd, gRPC     {spread([second for _, second in pairs], 0)} µs")
        ratio = spread([second / first for first, second in pairs])
        print(f"  Grampus has {ratio} of etcd's rate per CPU second", flush=True)
