"""Publishes the state of this process in the cluster: at its start, after changes, and at
intervals.

Each publication is an entry in the log of every server, so an unchanged state is published rarely.
The key is ephemeral: the leader ends the session of a process that sends no keep-alives, which
deletes the key. So every process that is listed has sent a keep-alive recently, and readers need
not compare times. CPU load and memory are averages of the last minute, so that a single peak does
not cause a publication.

In a large cluster a worker checks and publishes less often, and its session lives longer between
keep-alives (`domain.cluster.pace`). Scheduling does not depend on its key.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import msgspec
from msgspec.structs import replace

from grampus.clock import Clock
from grampus.cluster.client import ClusterClient
from grampus.cluster.client_side.connections import Peer
from grampus.cluster.client_side.server_selection import Address
from grampus.cluster.machine_load import LoadAverage
from grampus.cluster.registrations import Registrations
from grampus.config import Listen
from grampus.domain.cluster.history import Histories
from grampus.domain.cluster.key_names import SERVERS as SERVERS
from grampus.domain.cluster.key_names import WORKERS as WORKERS
from grampus.domain.cluster.pace import slowdown
from grampus.protocol import Hello
from grampus.rpc.dialer import DIRECT, Dialer
from grampus.system.side_work import contained

if TYPE_CHECKING:
    from grampus.rpc.tls import Tls

#: Seconds between two samples, and samples between two checks for changes.
SAMPLE_INTERVAL_S, SAMPLES_PER_CHECK = 1.0, 5
#: An unchanged state is published again after this many ms.
REPUBLISH_INTERVAL_MS = 15_000
#: Differences from which on the state is published: of the CPU load in percentage points, of the
#: free memory as a fraction of the published value.
CPU_CHANGE_PERCENT, MEMORY_CHANGE_PART = 5, 0.05
#: TTL of the session in ms: a process that sends no keep-alive for so long is removed.
SESSION_TTL_MS = 10_000
#: TTL of a worker's session in a large cluster, and the number of workers from which on it is used.
LONG_SESSION_TTL_MS, LONG_SESSION_WORKERS = 120_000, 150


class About(msgspec.Struct, frozen=True, omit_defaults=True):
    """State of a process, which is the value of its key as JSON. Times are in wall ms."""

    name: str
    #: The machine; for a server the host at which it listens.
    host: str
    pid: int
    start_time: int
    #: Time at which this value was written.
    heartbeat: int
    #: CPU load in percent of the machine and free memory in bytes, averaged over the last minute.
    cpu: int
    memory: int
    #: Number of processors and bytes of memory that this process may use.
    cpus: float = 0
    total_memory: int = 0
    #: For a server: the port of its API, and that for nodes.
    port: int | None = None
    node_port: int | None = None
    #: For a worker: its group, and its number of slots.
    group: str | None = None
    slots: int | None = None
    #: For a server: number of blobs that its ledger names and its folder lacks.
    lacks: int = 0
    #: For the leader: its term. If two servers claim to lead, the one with the higher term does.
    leads: int = 0
    #: For a server: True if its disk is too full for copies of logs.
    refuses_logs: bool = False
    #: For a server: True while it copies logs again that were on a removed server, or waits for it.
    copies_logs: bool = False
    #: For a server: ids of the servers among which all of its logs had two copies the last time.
    log_holders: tuple[str, ...] = ()
    #: For a server: why nodes have lately moved large blobs in pieces instead of streams.
    detours: dict[str, str] = {}
    #: For a server: the URL of its API. For a worker, which has no port of its own: its machine's
    #: address on the network that leads to the servers.
    address: str | None = None
    #: For a server: the URL of its gateway, unless that has a problem.
    gateway: str | None = None
    #: True for `grampus up`, which doesn't update `heartbeat`, `cpu` and `memory`.
    standalone: bool = False


def is_significant(published: About, now: About, workers: int = 0) -> bool:
    """Returns True if the difference is worth an entry in the log."""
    if not 0 <= now.heartbeat - published.heartbeat < REPUBLISH_INTERVAL_MS * slowdown(workers):
        return True
    if abs(now.cpu - published.cpu) >= CPU_CHANGE_PERCENT:
        return True
    if abs(now.memory - published.memory) >= MEMORY_CHANGE_PART * published.memory:
        return True
    return (
        replace(now, heartbeat=published.heartbeat, cpu=published.cpu, memory=published.memory)
        != published
    )


def server_key(name: str) -> bytes:
    return SERVERS + name.encode()


def worker_key(group: str, name: str) -> bytes:
    return WORKERS + group.encode() + b"/" + name.encode()


class ClusterMonitor:
    """The publisher of the state of one process. `about` are the constant fields of About, `also`
    returns the others. In a worker, `workers` returns their number in the cluster.
    """

    def __init__(
        self,
        registrations: Registrations,
        key: bytes,
        about: dict[str, Any],
        clock: Clock,
        load: LoadAverage | None = None,
        also: Callable[[], dict[str, Any]] = dict,
        workers: Callable[[], int] = int,
    ) -> None:
        self._workers = workers
        self._has_long_session = False
        self._registrations = registrations
        self._key = key
        self._load = load or LoadAverage()
        cpus, total = self._load.capacity()
        self._about = about | {"cpus": cpus, "total_memory": total}
        self._also = also
        self._clock = clock
        self._started = clock.now()
        self._published: About | None = None

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._registrations.run())
            while True:
                with contained("publishing the load"):
                    self.publish_if_changed()
                for _ in range(self._samples_until_check()):
                    await asyncio.sleep(SAMPLE_INTERVAL_S)
                    with contained("measuring the load"):
                        self._load.sample()

    def _samples_until_check(self) -> int:
        # A check that may change to the long session is not put off.
        factor = slowdown(self._workers()) if self._has_long_session else 1
        return round(SAMPLES_PER_CHECK * factor)

    def publish_if_changed(self) -> None:
        """Publishes the present state if it differs significantly from the last one."""
        cpu, memory = self._load.average()
        now = self._clock.now()
        about = About(
            start_time=self._started, heartbeat=now, cpu=cpu, memory=memory,
            **self._about, **self._also(),
        )  # fmt: skip
        workers = self._workers()
        if workers >= LONG_SESSION_WORKERS and not self._has_long_session:
            self._has_long_session, self._published = True, None
            self._registrations.ttl = LONG_SESSION_TTL_MS
        if self._published is None or is_significant(self._published, about, workers):
            self._published = about
            self._registrations.set(self._key, msgspec.json.encode(about))


async def keep_registered(
    key: bytes,
    about: dict[str, Any],
    servers: Sequence[Address],
    hello: Callable[[], Hello],
    clock: Clock,
    entropy: Callable[[int], bytes],
    tls: Tls | None,
    also: Callable[[], dict[str, Any]] = dict,
    histories: Histories | None = None,
    more_keys: Mapping[bytes, bytes] | None = None,
    load: LoadAverage | None = None,
    workers: Callable[[], int] = int,
    shared: Callable[[], Peer | None] = lambda: None,
    dialer: Dialer = DIRECT,
    named_servers: Callable[[], Sequence[Address]] = tuple,
) -> None:
    """Lists this process under `key` whenever a server can be reached, and keeps `more_keys` with
    it. Runs until it is cancelled. `shared` is that of `ClusterClient`. `named_servers` returns the
    servers that the process has heard of in another way, in case all of the client's are gone.
    """
    async with asyncio.TaskGroup() as tasks:
        client = ClusterClient(
            servers, hello, clock, entropy, tasks, tls, histories, shared, dialer
        )

        def at_each_check() -> dict[str, Any]:
            if named := named_servers():
                client.set_servers(named)
            return also()

        try:
            name = key.decode().strip("/").replace("/", ".")
            registrations = Registrations(client, name, SESSION_TTL_MS)
            for other, value in (more_keys or {}).items():
                registrations.set(other, value)
            monitor = ClusterMonitor(registrations, key, about, clock, load, at_each_check, workers)
            await monitor.run()
        finally:
            client.close()


def api_urls(values: Iterable[bytes], scheme: str) -> list[str]:
    """Returns the URLs of a cluster's API from the values of the keys below SERVERS."""
    urls = []
    for value in values:
        try:
            about = msgspec.json.decode(value, type=About)
        except msgspec.MsgspecError:
            continue  # Any user may write this key.
        if about.port and not about.standalone:
            urls.append(f"{scheme}://{Listen(about.host, about.port)}")
    return urls
