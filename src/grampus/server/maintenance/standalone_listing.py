"""Lists the node of `grampus up` below /servers/ and /workers/, like the nodes of a cluster.

The keys are written at the start, and not when the load changes, so an idle node writes nothing.
They belong to a session, so they disappear if the ledger becomes that of a cluster.
"""

from __future__ import annotations

import asyncio
import ipaddress
import os
import socket
from collections.abc import Callable
from urllib.parse import urlsplit

import msgspec
import psutil
from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.cluster.machine_load import LoadAverage
from grampus.cluster.monitor import SESSION_TTL_MS, About, server_key, worker_key
from grampus.cluster.server_side.server import ClusterServer
from grampus.config import Config, Listen
from grampus.errors import GrampusError
from grampus.ledger.keys.commands import DeleteOp, Op, Origin, PutOp

KEEP_ALIVE_INTERVAL_S = 3.0
#: Every start continues the same session. The API accepts no `instance` that is this short.
_INSTANCE = "up"
_WILDCARDS = {"0.0.0.0": (socket.AF_INET, "127.0.0.1"), "::": (socket.AF_INET6, "::1")}


class StandaloneListing:
    def __init__(
        self,
        keys: ClusterServer,
        config: Config,
        url: str,
        node_port: int,
        gateway_at: Callable[[str], str | None],
    ) -> None:
        """`url` is that of the API. `gateway_at` returns the gateway's URL for a host name."""
        self._keys = keys
        self._config = config
        self._url = urlsplit(url)
        self._host = connectable_host(self._url.hostname or "")
        self._node_port = node_port
        self._gateway_at = gateway_at
        self._load = LoadAverage()
        self._started = SystemClock().now()
        self._server_key = server_key(config.name)
        self._worker_key = worker_key(config.group, config.name)
        self._session = 0
        #: The gateway in the keys.
        self._gateway: str | None = None

    async def run(self) -> None:
        """Keeps the keys until it is cancelled."""
        while True:
            await asyncio.sleep(KEEP_ALIVE_INTERVAL_S)
            await self.refresh()

    async def refresh(self) -> None:
        """Writes the keys if necessary, and keeps their session alive."""
        gateway = self._gateway_at(self._host)
        try:
            if self._gateway != gateway or not await self._is_listed():
                self._session = await self._write(gateway)
                self._gateway = gateway
            await self._keys.keep_alive(self._session)
        except GrampusError:
            return  # Such as a full disk, which is reported elsewhere. The next turn tries again.

    async def _is_listed(self) -> bool:
        for key in (self._server_key, self._worker_key):
            item = (await self._keys.get(key)).item
            if item is None or item.session != self._session:
                return False
        return True

    async def _write(self, gateway: str | None) -> int:
        """Returns the session of the keys."""
        values = self._values(gateway)
        session = await self._keys.open_session("grampus up", SESSION_TTL_MS, _INSTANCE)
        # The node may have had another name or group.
        former = await self._keys.session_keys(session)
        ops: list[Op] = [DeleteOp(key) for key in former if key not in values]
        ops += [PutOp(key, msgspec.json.encode(about), True) for key, about in values.items()]
        await self._keys.txn((), ops, origin=Origin(session))
        return session

    def _values(self, gateway: str | None) -> dict[bytes, About]:
        config, host, port = self._config, self._host, self._url.port or 0
        node = About(
            config.name, host, os.getpid(), self._started, SystemClock().now(),
            *self._load.average(), *self._load.capacity(), standalone=True,
        )  # fmt: skip
        api = f"{self._url.scheme}://{Listen(host, port)}"
        server = replace(node, port=port, node_port=self._node_port, address=api, gateway=gateway)
        worker = replace(
            node, host=socket.gethostname(), group=config.group, slots=config.slots, address=host
        )
        return {self._server_key: server, self._worker_key: worker}


def connectable_host(host: str) -> str:
    """Replaces 0.0.0.0 and :: by the machine's first address that other machines can use."""
    if host not in _WILDCARDS:
        return host
    family, loopback = _WILDCARDS[host]
    for infos in psutil.net_if_addrs().values():
        for info in infos:
            if info.family == family:
                address = ipaddress.ip_address(info.address)
                if not (address.is_loopback or address.is_link_local):
                    return str(address)
    return loopback
