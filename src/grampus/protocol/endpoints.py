"""Messages about endpoints, which are tasks that serve requests on a port.

A worker sends `Health` after each change, and for all endpoints after each registration, until the
change is acknowledged.
"""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

from grampus.domain.scalars.integers import Count, Int64

#: In characters.
MAX_HEALTH_REASON = 1_000


class EndpointContext(Struct, frozen=True, array_like=True):
    """Data that the process of an endpoint gets in addition to its `Invocation`."""

    #: Proves to the process that a request comes from the gateway, and to the worker's relay which
    #: attempt a request is for. It differs for each attempt.
    secret: str
    #: The path at which the gateway serves it, such as `/services/dashboard`.
    path: str
    #: URLs of the API of all known servers, for programs of Grampus itself.
    servers: tuple[str, ...] = ()
    #: Token that a Spark service requires from its clients; "" for all other endpoints.
    spark_token: str = ""


class EndpointHealth(Struct, frozen=True, array_like=True):
    """Whether the attempt of one endpoint answers requests."""

    n: Int64
    #: Counts the changes of this attempt, from 1 on. An older one changes nothing.
    change: Int64
    ready: bool
    #: The port on the loopback address of the worker.
    port: Annotated[int, Meta(ge=0, le=65535)]
    #: Why it does not answer, or which problem it has although it answers, or "".
    reason: Annotated[str, Meta(max_length=MAX_HEALTH_REASON)] = ""


class Health(Struct, frozen=True, array_like=True, tag="health"):
    """Reports endpoints of a worker."""

    session: Int64
    endpoints: list[EndpointHealth]
    #: HOST:PORT at which gateways reach the endpoints of this worker; "" if only gateways on the
    #: same machine can reach them.
    relay: Annotated[str, Meta(max_length=300)] = ""


class HealthAck(Struct, frozen=True, array_like=True, tag="health-ack"):
    """Acknowledges changes that are committed, or that came too late, as (n, change)."""

    session: Count
    done: list[tuple[int, int]]


#: The lane on which a worker offers its relay.
CALLBACKS = "callbacks"


class OfferRelay(Struct, frozen=True, array_like=True, tag="offer-relay"):
    """Asks a server whether it can dial the worker's relay. Answered by `RelayChecked`."""

    address: Annotated[str, Meta(max_length=300)]
    #: It couldn't the last time, so its gateways need not wait for the check.
    calls_back: bool = False


class RelayChecked(Struct, frozen=True, array_like=True, tag="relay-checked"):
    #: Why the server can't dial the relay, or "".
    problem: str


class CallBack(Struct, frozen=True, array_like=True, tag="call-back"):
    """Asks a worker to connect its relay to the server's node port, beginning with the ticket."""

    ticket: bytes
