"""Starts the relay of the worker, and sends it the ports of the endpoints.

The relay is a process through which gateways of other machines reach the endpoints. It listens at
the address from which this worker has connected to its server. Servers that can't reach that one
are called back (`callbacks.py`). It starts with the first endpoint.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Protocol

from grampus.system.side_work import keep_running
from grampus.worker.core.journal_state import EndpointRecord

if TYPE_CHECKING:
    from grampus.worker.endpoints.callbacks import Callbacks
    from grampus.worker.link.routes import Routes

log = logging.getLogger("grampus.worker")

#: Delay after an error of the relay, which is a bug. The endpoints continue.
RETRY_DELAY_S = 30.0
#: How long a health check waits for the relay to start, in seconds.
START_S = 5.0
#: For how many seconds the relay is still offered after its last endpoint.
LINGER_S = 60.0


class Relay(Protocol):
    """A process that forwards requests to endpoints. `gateway.supervision.relay_process` implements
    it."""

    #: Called when `address` has changed.
    on_address: Callable[[], None]

    @property
    def address(self) -> str:
        """HOST:PORT for gateways; "" until it listens."""
        ...

    def set_ports(self, ports: Mapping[str, int]) -> None:
        """Replaces the table: the port of each live attempt, by its secret."""
        ...

    def adopt(self, sock: socket.socket) -> None:
        """Serves a connection that this worker has dialed. Raises OSError."""
        ...

    def renew_certificate(self) -> None:
        """Uses the new certificate of the worker."""
        ...

    def leave_behind(self) -> None:
        """Keeps the relay running for the next worker of this folder when `run` is cancelled."""
        ...

    async def run(self) -> None:
        """Runs until it is cancelled."""
        ...


class RelaySupply:
    def __init__(
        self,
        make: Callable[[str], Relay] | None,
        find_host: Callable[[], str],
        start_task: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None] | None],
        on_address: Callable[[], None],
        routes: Routes | None = None,
    ) -> None:
        """`make` returns a relay that listens at the given address; None if the worker needs no
        relay. `find_host` returns the address of this machine, or "" while no server is connected.
        `on_address` is called when gateways have to use another address. Without `routes`, no
        server is called back."""
        self._make = make
        self._routes = routes
        self._callbacks: Callbacks | None = None
        self._offering: asyncio.Task[None] | None = None
        self._is_offered = asyncio.Event()
        self._linger: asyncio.TimerHandle | None = None
        self._find_host = find_host
        self._start_task = start_task
        self._on_address = on_address
        #: The address at which the relay listens; "" before it was started.
        self._host = ""
        #: Secret and port of each endpoint by its attempt, and of each opened port by its secret.
        self._endpoints: dict[int | str, tuple[str, int]] = {}
        self._relay: Relay | None = None
        self._task: asyncio.Task[None] | None = None

    @property
    def address(self) -> str:
        """HOST:PORT for gateways, or ""."""
        return "" if self._relay is None else self._relay.address

    @property
    def is_missing(self) -> bool:
        """Whether the worker needs a relay that does not listen yet. Until it does, no endpoint may
        be reported, because gateways would connect to their own machines."""
        return self._make is not None and not self.address

    def add(self, n: int, endpoint: EndpointRecord) -> None:
        """Makes endpoint `n` reachable for gateways. Called for each check, so that the relay also
        starts if no server was connected before, and is replaced if this machine has another
        address now."""
        self.add_port(n, endpoint.secret, endpoint.port)

    def add_port(self, key: int | str, secret: str, port: int) -> None:
        if self._make is None:
            return
        is_new = key not in self._endpoints
        self._endpoints[key] = secret, port
        host = self._find_host()
        if host and host != self._host:
            self.close()
            self._host = host
            self._relay = self._make(host)
            self._relay.on_address = self._on_listening
            self._task = self._start_task(_run(self._relay))
            is_new = True
        if is_new:
            self._send_ports()

    def remove(self, key: int | str) -> None:
        """Forgets an endpoint or an opened port, if there is one with this key."""
        if self._endpoints.pop(key, None) is not None:
            self._send_ports()

    def _send_ports(self) -> None:
        if self._relay is not None:
            self._relay.set_ports(dict(self._endpoints.values()))
            self._offer()

    def _on_listening(self) -> None:
        self._offer()
        self._on_address()

    def _offer(self) -> None:
        """Offers the relay to the servers while it has endpoints."""
        if self._routes is None or self._relay is None or not self.address:
            return
        if self._linger is not None:
            self._linger.cancel()
        if not self._endpoints:
            self._linger = asyncio.get_running_loop().call_later(LINGER_S, self._withdraw)
        elif self._callbacks is None or self._callbacks.address != self.address:
            from grampus.worker.endpoints.callbacks import Callbacks

            self._withdraw()
            self._callbacks = Callbacks(self._routes, self.address, self._relay.adopt)
            self._offering = self._start_task(keep_running("calling back", self._callbacks.run))
            self._is_offered.set()

    def _withdraw(self) -> None:
        if self._offering is not None:
            self._offering.cancel()
        self._callbacks = self._offering = None
        self._is_offered.clear()

    async def find_problem(self) -> str:
        """Returns why no gateway can reach the endpoints, or "". At first, it waits briefly for the
        servers to find out."""
        if self._routes is not None and self._relay is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout(START_S):
                    await self._is_offered.wait()
        if self._callbacks is None:
            return ""
        return await self._callbacks.find_problem(is_connected=bool(self._find_host()))

    def renew_certificate(self) -> None:
        if self._relay is not None:
            self._relay.renew_certificate()

    def close(self, *, leaves_behind: bool = False) -> None:
        """Ends the relay, or leaves it to the next worker of this folder. If it ends, connections
        through it break, and the endpoints continue."""
        if self._relay is not None and leaves_behind:
            self._relay.leave_behind()
        if self._task is not None:
            self._task.cancel()
        self._relay = self._task = None
        self._withdraw()


async def _run(relay: Relay) -> None:
    """Runs the relay until it is cancelled. An error in it must not end the worker."""
    while True:
        try:
            await relay.run()
        except Exception:
            log.exception("the relay cannot run, so other machines do not reach the endpoints")
        await asyncio.sleep(RETRY_DELAY_S)
