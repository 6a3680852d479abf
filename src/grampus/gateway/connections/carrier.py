"""Defines the interface through which an exchange (a request and its answer) uses the gateway."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, Protocol

from grampus.gateway.access_log import AccessLog
from grampus.gateway.connections.endpoint_connection import EndpointConnection
from grampus.gateway.connections.interfaces import Client
from grampus.gateway.connections.tunnel import Tunnel
from grampus.gateway.core.answers import Answer
from grampus.gateway.core.openai_paths import ByBody
from grampus.gateway.core.plan import Plan
from grampus.gateway.core.replica_selection import Replica
from grampus.gateway.core.request import Request
from grampus.gateway.recorder import Recorder

EndpointReplica = Replica[EndpointConnection]
#: How a request is handled: it is sent to a replica (`Plan`), or the gateway itself answers,
#: immediately (`Answer`) or later (coroutine). If that returns None, the router decides again.
Decision = Plan[EndpointConnection] | Answer | ByBody | Coroutine[Any, Any, Answer | None]


class Carrier(Protocol):
    """The methods and settings of the gateway that an exchange uses."""

    #: How long a request waits for a service that has just lost its last replica, in s.
    patience: float
    #: Bytes of bodies that all requests together keep for a repeat, without the first MiB of each.
    kept_bytes: int
    #: None if requests are not logged.
    access_log: AccessLog | None
    #: None at a relay.
    recorder: Recorder | None
    #: Value of the header `Date`, updated each second.
    date: str

    def plan(self, request: Request, client: Client) -> Decision:
        """Decides how a request is handled."""
        ...

    def now(self) -> float:
        """Returns the time of the event loop in s."""
        ...

    def start(self, work: Coroutine[Any, Any, None]) -> None: ...

    def call_at(self, when: float, call: Callable[[], None]) -> asyncio.TimerHandle: ...

    def watch(self, replica: EndpointReplica) -> None:
        """Watches the replica, and calls `on_silent` of its requests if it does not respond."""
        ...

    def probe(self, replica: EndpointReplica, others: Iterable[EndpointReplica]) -> None:
        """Finds out whether the replica is cut off, and if so which of `others` are too. Calls
        `on_cut_off` of their requests."""
        ...

    async def check(self, replica: EndpointReplica) -> None:
        """Sends a liveness request to a replica of a model. Raises OSError if it fails."""
        ...

    async def connect(self, replica: EndpointReplica) -> EndpointConnection:
        """Opens a connection to a replica. Raises OSError, also after a timeout."""
        ...

    def add_tunnel(
        self, client: Client, endpoint: EndpointConnection, on_end: Callable[[], None]
    ) -> Tunnel: ...
