"""Defines the messages between the process of a gateway or relay and its parent process.

They are sent as frames of `rpc.wire.frames`. Both sides have the same version of Grampus: the
parent starts the process from its own installation, and a process that was started by another
version ends when it gets the first message of a new parent.
"""

from __future__ import annotations

import msgspec
from msgspec import Struct

from grampus.domain.unused import UNUSED_MS
from grampus.gateway.core.credentials import Keys
from grampus.gateway.core.load import Load
from grampus.gateway.core.tally import Counts
from grampus.gateway.core.token_holders import Holder
from grampus.gateway.core.visitors.site import Site
from grampus.ledger.services.queries.views import EndpointView, ScaledService, Wanted

#: Longest frame in bytes: 2,000 endpoints need less than one MiB, 10,000 logins about one, and a
#: user with many groups and grants some KiB.
MAX_FRAME_BYTES = 128 << 20
#: Increase it when a process of an earlier build must not be taken over.
MESSAGES_NUMBER = 9


class Certificate(Struct, frozen=True):
    """A certificate with its chain, and its key, both as PEM."""

    chain: bytes
    key: bytes
    #: Host names for which clients get this certificate. One without names is used for all others.
    names: tuple[str, ...] = ()


class Start(Struct, frozen=True, tag="start"):
    """The first message of each parent."""

    #: Keys of a gateway; None if the process is a relay.
    keys: Keys | None = None
    #: Server certificates. The first one has no names. Without certificates, the process speaks
    #: HTTP without TLS.
    certificates: tuple[Certificate, ...] = ()
    #: Certificate of the authority (CA) that signs the certificates of relays, as PEM; b"" without
    #: TLS.
    authority: bytes = b""
    #: Version of Grampus; for a gateway, followed by a space and MESSAGES_NUMBER.
    version: str = ""
    #: File of the access log; "" if requests are not logged.
    access_log: str = ""
    #: Networks of the proxies in front of the gateway.
    trusted_proxies: tuple[str, ...] = ()
    #: The folder for recorded requests; "" for a relay.
    records: str = ""
    #: The data folder, which has the socket for callbacks.
    folder: str = ""
    #: The process ends after this long without a client, in ms, once its table is empty.
    unused_ms: int = UNUSED_MS
    #: True beside the main gateway. The leader doesn't wait for this one, so any table lets it end.
    is_extra: bool = False


class Renewed(Struct, frozen=True, tag="renewed"):
    """Replaces the server certificates for later connections."""

    certificates: tuple[Certificate, ...]


class Endpoints(Struct, frozen=True, tag="endpoints"):
    """Replaces the table of endpoints. It has all endpoints that answer."""

    views: tuple[EndpointView, ...]
    #: How many replicas each service wants; None for one that is stopped.
    wanted: dict[str, Wanted] = {}
    #: The replicas that end after their open requests: since when, by run.
    retiring: dict[str, int] = {}

    @property
    def is_empty(self) -> bool:
        """True if nothing runs or is about to, so that the leader needs no reports."""
        counts = (n.replicas if isinstance(n, ScaledService) else n for n in self.wanted.values())
        return not (self.views or self.retiring or any(counts))


class Audience(Struct, frozen=True, tag="audience"):
    """Replaces what a gateway knows of users and addresses. It comes before the first table."""

    site: Site


class Callers(Struct, frozen=True, tag="callers"):
    """Names the workers whose relays a gateway can't dial, and which call back instead."""

    workers: frozenset[str]


class Ports(Struct, frozen=True, tag="ports"):
    """Replaces the table of a relay: the loopback port of each live attempt, by its secret."""

    ports: dict[str, int]

    @property
    def is_empty(self) -> bool:
        return not self.ports


class Stop(Struct, frozen=True, tag="stop"):
    """Ends the process. If the connection ends without this message, the process waits for its next
    parent."""


class CodeUsed(Struct, frozen=True, tag="code-used"):
    """The answer to the `UseCode` with the same id."""

    id: int
    #: Why the code gives no login, or "".
    refusal: str


class CheckToken(Struct, frozen=True, tag="check-token"):
    """Asks the server who holds the token of a user or a task."""

    token: str


class TokenChecked(Struct, frozen=True, tag="token-checked"):
    """The answer to a `CheckToken`."""

    token: str
    #: None if the server can't tell now.
    holder: Holder | None


class OpenPage(Struct, frozen=True, tag="open-page"):
    """Asks the server to add a kernel's page to the table of endpoints."""

    name: str


class PageRefused(Struct, frozen=True, tag="page-refused"):
    """The answer to an `OpenPage` that has failed."""

    name: str
    reason: str


class GetRecent(Struct, frozen=True, tag="get-recent"):
    """Asks a gateway for the recent requests to a service."""

    id: int
    service: str


class Recent(Struct, frozen=True, tag="recent"):
    """The answer to the `GetRecent` with the same id."""

    id: int
    #: A list of `Record`s, encoded.
    records: bytes


class Listening(Struct, frozen=True, tag="listening"):
    """Tells the parent that the process accepts connections."""

    pid: int


class Unused(Struct, frozen=True, tag="unused"):
    """Tells the parent that the process accepts no more connections, and ends for lack of use."""


class UseCode(Struct, frozen=True, tag="use-code"):
    """Asks the server to use up the code of a login."""

    id: int
    code: str


class Counted(Struct, frozen=True, tag="counted"):
    """The counts of all requests since the start of the process, or since the last change of the
    parent, by service and version. They are sent at most once a second, when they have changed."""

    versions: tuple[Counts, ...]
    #: While a service follows its load or a replica retires, the message is sent every second,
    #: changed or not.
    loads: tuple[Load, ...] = ()
    #: The fields of `protocol.traffic.IdleReplica`. A change is sent without delay.
    idle: tuple[tuple[str, int, int], ...] = ()


ToGateway = (
    Start
    | Renewed
    | Audience
    | Endpoints
    | Callers
    | Ports
    | CodeUsed
    | TokenChecked
    | PageRefused
    | GetRecent
    | Stop
)
FromGateway = Listening | Unused | UseCode | CheckToken | OpenPage | Counted | Recent

encode = msgspec.msgpack.Encoder().encode
