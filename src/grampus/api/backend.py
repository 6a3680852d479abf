"""Defines the interfaces through which the API uses its node. `processes/` passes the
implementations.

Rule: the API reads through `RunReaders`, writes through `ProposeCommands`, and uses nothing else of
the scheduler and the workers.
"""

from __future__ import annotations

import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import BinaryIO, Literal, Protocol

from msgspec import Struct

from grampus.api.opened_ports import OpenedPorts, Visit, no_visits
from grampus.api.run_counts import RunCounts
from grampus.api.service_calls import ServiceCall, ServiceReply
from grampus.api.topic_listeners import TopicListeners
from grampus.clock import Clock
from grampus.cluster.server_side.server import ClusterServer
from grampus.config import DEFAULT_NOTES_LIMIT
from grampus.consensus.membership.status import ClusterStatus
from grampus.domain.cluster.expiry import Expiring
from grampus.domain.health.condition import Condition
from grampus.domain.health.files import FileCheck
from grampus.domain.health.upkeep import UpkeepReport
from grampus.domain.resources.room import Room, Wish
from grampus.domain.secrets.connection import Connection, ConnectionKind
from grampus.domain.values.trailer import Trailer
from grampus.errors import NotFound, Refused, ServerUnreachable
from grampus.ledger.bucket.queries import StorageView
from grampus.ledger.commands import Command
from grampus.ledger.keys.join_tokens import TokenRow
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.reason_codes import Explanation
from grampus.ledger.runs.views import WorkerView
from grampus.protocol import Invocation, LogChunk, ReadLog, ServiceTraffic, Traffic


class ProposeCommands(Protocol):
    async def __call__(self, *commands: Command) -> list[object]:
        """Returns one answer or `Refusal` per command, after the commit.

        Raises Overloaded, Stopped, OutcomeUnknown, and InvalidInput if a command is too large."""
        ...


class Storage(Protocol):
    """The bucket of the cluster."""

    async def show(self) -> StorageView: ...

    async def prepare(self, url: str) -> str:
        """Checks access to a bucket, and returns its URL. Raises UsageError and Refused."""
        ...

    async def save_snapshot(self) -> tuple[str, int, int]:
        """Returns the URL and size of a new snapshot, and the number of blobs that it lacks."""
        ...


class _NoStorage:
    async def show(self) -> StorageView:
        return StorageView()

    async def prepare(self, url: str) -> str:
        raise Refused("this node can't use a bucket")

    async def save_snapshot(self) -> tuple[str, int, int]:
        raise Refused("this node can't use a bucket")


class Expiries(Protocol):
    """What expires, as this server sees it."""

    async def list(self) -> Sequence[Expiring]: ...

    def on_snapshot(self) -> None:
        """Records that a snapshot is complete."""
        ...

    def reissue_authority(self) -> bytes:
        """Returns a new certificate of the authority, and stores nothing. Raises Refused."""
        ...

    async def adopt_authority(self) -> None:
        """Starts using the certificate of the authority that the ledger has."""
        ...


class _NoExpiries:
    async def list(self) -> Sequence[Expiring]:
        return ()

    def on_snapshot(self) -> None:
        return

    def reissue_authority(self) -> bytes:
        raise Refused("this node has no certificate authority")

    async def adopt_authority(self) -> None:
        return


async def _no_upkeep(start: str) -> dict[str, UpkeepReport | None]:
    return {}


class BlobStore(Protocol):
    """Content-addressed files (see `blob_files`). A hash is 64 hexadecimal digits, lower case."""

    async def has(self, hash: str) -> bool:
        """Returns True if the blob is stored durably, so that a command can refer to it. Then it
        counts as new, so the cleanup of unused blobs keeps it for a day. Raises NoQuorum."""
        ...

    async def put(
        self, hash: str, pieces: AsyncIterator[bytes], *, for_bucket: bool = False
    ) -> None:
        """Stores a blob durably. Storing an existing blob again has no effect. With `for_bucket`,
        even a small one goes to the bucket, if there is one.

        Raises InvalidInput if the bytes have another hash, and any error of `pieces`. After an
        error or a cancellation, nothing is kept."""
        ...

    async def add(self, pieces: AsyncIterator[bytes]) -> tuple[str, int]:
        """Stores a blob like `put`, and returns its hash and its size."""
        ...

    async def put_many(self, contents: Mapping[str, bytes], *, for_bucket: bool = False) -> None:
        """Stores small blobs durably, much faster than one by one. `contents` is by hash."""
        ...

    async def sizes(self, hashes: Sequence[str]) -> dict[str, int]:
        """Does the same as `has` for many blobs, and returns the size of each, or -1."""
        ...

    async def least_spare_bytes(self) -> tuple[str, int]:
        """Returns the server whose disk can spare the fewest bytes, and their number. The name is
        "" on a single node."""
        ...

    async def read_local(self, sizes: Mapping[str, int]) -> dict[str, bytes]:
        """Returns those of these small blobs that this server has. `sizes` is by hash. For many
        blobs it is several times faster than `open`."""
        ...

    def distrust(self, hash: str) -> None:
        """Makes the next use of the blob check this server's copy again."""
        ...

    async def open_file(self, hash: str) -> BinaryIO:
        """Returns the blob as a file that the caller closes. Raises NotFound."""
        ...

    async def read_trailer(self, hash: str, *, with_outline: bool = False) -> Trailer:
        """Reads the end of a pickled result, if possible without the rest. Raises NotFound."""
        ...

    def open(self, hash: str) -> AsyncIterator[bytes]:
        """Yields the blob in pieces of at most 1 MiB. The first step raises NotFound if it does not
        exist."""
        ...


class LogReading(Protocol):
    async def __call__(self, request: ReadLog) -> LogChunk:
        """Returns the next piece of a log immediately; without data if there is none yet.

        Raises NotFound if the log has been deleted, and another GrampusError if it cannot be read
        now."""
        ...


class Explain(Protocol):
    async def __call__(self, run: str, task: str | None) -> Explanation | None:
        """Explains why a run or a task waits. Returns None if the run or task does not exist."""
        ...


class WorkerLoad(Struct, frozen=True):
    """Last report of a connected worker about itself. Fields are None before the first report."""

    #: CPU use of the machine in percent.
    cpu: int | None = None
    #: Free memory in bytes.
    memory: int | None = None
    #: How the worker contains its attempts: `pid-namespace`, `cgroup` or `subreaper`.
    containment: str | None = None
    #: Why the worker cannot start attempts, or "".
    trouble: str = ""
    #: Number of attempts of the worker that cannot be killed.
    stuck: int = 0
    #: When the leader last heard from it, in wall ms.
    heartbeat: int | None = None
    #: See `Register.definitions`.
    definitions: int = 0
    #: As in `Register`.
    isolation: str | None = None
    isolation_gap: str = ""
    route: str | None = None


class ConnectedWorkers(Protocol):
    async def __call__(self) -> Mapping[int, WorkerLoad] | None:
        """Returns the workers that are connected to the leader, by worker session; None if the
        leader does not answer."""
        ...


class ReadTraffic(Protocol):
    async def __call__(self, service: str, span: int = 0) -> ServiceTraffic | None:
        """Returns counts and latencies of the requests to a service, summed over all gateways; None
        if the leader does not answer. `span`: ms of history to include."""
        ...


#: Returns the archive of `grampus cluster diagnostics`. It takes the names of the nodes to ask, or
#: none for all; the workers; and more JSON files by name. Raises NotFound and Overloaded.
CollectDiagnostics = Callable[
    [Sequence[str], Sequence[WorkerView], Mapping[str, object]], Awaitable[bytes]
]


async def _no_diagnostics(*arguments: object) -> bytes:
    raise Refused("this server collects no diagnostics")


async def _no_invocation(run: str, task: str) -> Invocation:
    raise NotFound(f"run {run} has no task {task}")


async def _no_answer(call: ServiceCall) -> ServiceReply:
    raise ServerUnreachable("this server has no gateway")


async def _no_commands(session: int, id: str) -> socket.socket:
    raise Refused("this server has no workers")


async def _no_room(wishes: Sequence[Wish]) -> Room:
    return Room()


async def _no_traffic(service: str, span: int = 0) -> ServiceTraffic | None:
    return ServiceTraffic()


class CheckedClock(Clock, Protocol):
    """Clock of this server, with the decision whether schedules can rely on it."""

    @property
    def doubt(self) -> str:
        """Returns why schedules are held back, as a text; "" if they are not."""
        ...

    def leader_now(self) -> int:
        """Returns the time by which the deadlines of writes are judged."""
        ...

    def trust(self) -> None:
        """Accepts the present time as correct, after a user has confirmed it."""
        ...


class ClockStatus(Protocol):
    """State of the clock that schedules follow: the clock of the leader."""

    async def get_doubt(self) -> str:
        """Returns why schedules are held back, as a text; "" if they are not."""
        ...

    async def trust(self) -> str:
        """Accepts the time as correct. Returns why schedules were held back. Raises NoQuorum."""
        ...


class Status(Protocol):
    """Present state of this node. All methods answer from memory."""

    def not_ready_reason(self) -> str:
        """Returns why the node does not accept work, as a text; "" if it does."""
        ...

    def keys_not_ready_reason(self) -> str:
        """Returns why the node cannot serve keys and locks, which need no worker; "" if it can."""
        ...

    def not_voting_reason(self) -> str:
        """Returns why the server isn't a voter that has caught up; "" if it is."""
        ...

    def applied_index(self) -> int: ...

    def proposals_in_flight(self) -> int: ...

    def connected(self) -> Mapping[int, WorkerLoad]:
        """Returns the workers that are connected to this server, by worker session."""
        ...


LedgerState = Literal["same", "differs", "waits", "unclear"]


class LedgerSum(Struct, frozen=True):
    """Checksum that one server has reported for its ledger."""

    name: str
    #: `same`: equal to the majority; `waits`: not reported yet; `unclear`: there is no majority.
    state: LedgerState
    #: Checksum in hexadecimal, or "".
    sum: str


class LedgerCheck(Struct, frozen=True):
    """Comparison of the ledgers of all servers at one log entry."""

    index: int
    #: Checksum that most voters have; None while unknown.
    agreed: str | None
    servers: tuple[LedgerSum, ...]


class ServerView(Struct, frozen=True):
    """What this server knows about the cluster without asking another one."""

    status: ClusterStatus
    #: Number of new leaders that it has seen.
    leader_changes: int = 0


class Cluster(Protocol):
    """Operations on the cluster of this server."""

    async def view(self) -> ServerView: ...

    async def request(self, action: str, name: str, accepts_loss: bool = False) -> bytes:
        """Carries out `status`, `remove`, `replace` or `transfer`, the last three for the server
        `name`.

        Returns the state of the cluster afterwards, as JSON. Raises NotFound, Refused, NotLeader,
        NoQuorum and OutcomeUnknown."""
        ...

    async def snapshot(self) -> tuple[int, AsyncIterator[bytes]]:
        """Returns the size and the bytes of a snapshot of the ledger with its blobs."""
        ...

    async def make_token(
        self, role: str, name: str, life: int, group: str = "", reusable: bool = False
    ) -> tuple[str, int]:
        """Creates a join token that is valid for `life` ms. Returns its text and the time at which
        it expires, in wall ms.

        `role` is `server` or `worker`. Only the node `name` can use it, or any node if that is "".
        With `group`, the worker can only be in that group. Raises Refused."""
        ...

    async def begin_check(self) -> int:
        """Makes all servers compute a checksum of their ledger. Returns the index of the log entry
        at which they do so.

        Raises Refused if there is only one server, NoQuorum and OutcomeUnknown."""
        ...

    def check(self, index: int) -> LedgerCheck:
        """Returns the present outcome of a comparison. Raises NotFound if this server does not know
        it."""
        ...

    async def check_files(self) -> FileCheck:
        """Finds the stored files that no server can supply. Raises NoQuorum."""
        ...

    async def list_tokens(self) -> list[TokenRow]:
        """Returns all stored join tokens, newest first."""
        ...

    async def revoke(self, what: str, name: str) -> None:
        """Revokes a join token (`what` is "token", `name` its ID) or the key of a worker
        (`what` is "worker"). Raises NotFound."""
        ...


class Vault(Protocol):
    """Secrets and connections. `scope` is the pattern of the workflows that may read one, or
    None if nobody has chosen any, and `if_stamp` the revision of its last change (see
    `ledger.vault.commands`)."""

    def read(
        self,
        workflow: str,
        names: Iterable[str],
        defaulted: tuple[str, ...] = (),
        *,
        is_earlier: bool = False,
    ) -> dict[str, str]:
        """Returns the values that `workflow` may read, by names such as `secrets.NAME`. Raises
        SecretMissing and VaultLocked."""
        ...

    async def put_secret(
        self, name: str, value: str, *, scope: str | None, if_stamp: int | None, by: str
    ) -> bool | Refusal:
        """Encrypts and stores a secret. Returns True if it was created. Raises InvalidInput and
        VaultLocked."""
        ...

    async def put_connection(
        self,
        name: str,
        kind: ConnectionKind,
        fields: Mapping[str, str],
        *,
        scope: str | None,
        if_stamp: int | None,
        by: str,
    ) -> bool | Refusal:
        """Encrypts and stores a connection. See `put_secret`."""
        ...

    def read_connection(self, name: str, scope: str, kind: ConnectionKind) -> dict[str, str]:
        """Returns the fields of a connection. Raises InvalidInput and VaultLocked."""
        ...

    async def copy(self, name: str, source: str, scope: str, by: str) -> bool | Refusal:
        """Stores the value that an item has for the pattern `source` for a chosen pattern."""
        ...

    def read_variable(self, name: str, scope: str) -> str | None:
        """Returns an Airflow variable or connection by its full name. Raises VaultLocked."""
        ...

    async def put_variable(
        self,
        name: str,
        scope: str | None,
        kind: str,
        value: str,
        by: str,
        if_stamp: int | None = None,
    ) -> bool | Refusal:
        """Encrypts and stores an Airflow variable or connection. See `put_secret`."""
        ...

    def connection(self, name: str) -> Connection:
        """Returns a connection that the server itself uses. Raises SecretMissing, VaultLocked."""
        ...

    async def seal_wait(self, run: str, state: str) -> tuple[str, bytes]:
        """Encrypts the state of a deferred task. Returns the id of the key, and the result."""
        ...

    def open_wait(self, run: str, key: str, sealed: bytes) -> str:
        """Decrypts the state of a deferred task. Raises VaultLocked."""
        ...

    async def seal_password(self, user: str, hashed: str) -> tuple[str, bytes]:
        """Encrypts the hash of a user's password. Returns the id of the key, and the result."""
        ...

    def open_password(self, user: str, key: str, sealed: bytes) -> str:
        """Decrypts the hash of a user's password. Raises VaultLocked."""
        ...

    def locked(self) -> list[str]:
        """Returns the ids of the keys that stored items need and this server cannot open."""
        ...

    def check_lost(self, id: str) -> None:
        """Raises Refused if this server can open the key, and FolderError if it only cannot read
        its own folder."""
        ...

    def key_ids(self) -> list[str]:
        """Returns the ids of the keys that items need."""
        ...

    def backup_key(self) -> list[str]:
        """Returns these keys, as in `domain.secrets.backup_key`. Raises VaultLocked."""
        ...

    async def unlock(self, keys: Iterable[str], by: str) -> int:
        """Makes secrets readable with the keys of a backup, and records that the user `by` has
        these keys. Returns how many of them belong to this cluster."""
        ...

    def advice(self) -> list[str]:
        """Returns what an administrator should do, as sentences."""
        ...

    def needs_backup(self) -> bool:
        """Returns True while nobody has a copy of the key that decrypts the secrets."""
        ...


class GatewayStatus(Struct, frozen=True):
    """The gateway of this server, through which services are reached."""

    #: Port at which it listens, or will listen when the first endpoint exists; 0 without a gateway.
    port: int = 0
    tls: bool = False
    #: Why it cannot be reached, or "".
    problem: str = ""
    #: The setting of this name.
    service_domain: str | None = None
    #: The gateway at the port of the Workbench; None until there are users.
    workbench: GatewayStatus | None = None
    #: True while no process accepts clients.
    is_starting: bool = False
    #: Its address for clients that come through a proxy.
    public_url: str | None = None
    #: The gateway at the port of kernels' pages.
    pages: GatewayStatus | None = None


@dataclass(frozen=True, slots=True)
class Backend:
    """All parts of the node that the API uses."""

    propose: ProposeCommands
    reads: RunReaders
    blobs: BlobStore
    read_log: LogReading
    status: Status
    explain: Explain
    connected_workers: ConnectedWorkers
    clock: CheckedClock
    clock_status: ClockStatus
    #: Returns this number of random bytes.
    entropy: Callable[[int], bytes]
    cluster: Cluster
    #: Read barrier: a read after it includes every write that was answered before. Raises NoQuorum.
    barrier: Callable[[], Awaitable[None]]
    #: The metadata center of this server.
    keys: ClusterServer
    #: Keeps a session alive, and returns when the leader has confirmed it. Raises SessionUnknown,
    #: or the reason why it was not confirmed.
    keep_alive: Callable[[int], Awaitable[None]]
    vault: Vault
    storage: Storage = field(default_factory=_NoStorage)
    expiries: Expiries = field(default_factory=_NoExpiries)
    #: Starts a backup or a scrub on all servers, or nothing for "", and returns their reports by
    #: name. `upkeep` returns the last ones from memory.
    ask_upkeep: Callable[[str], Awaitable[dict[str, UpkeepReport | None]]] = _no_upkeep
    upkeep: Callable[[], dict[str, UpkeepReport | None]] = dict
    #: Returns the health conditions, errors first. It needs no leader.
    conditions: Callable[[], list[Condition]] = list
    #: Time in ms since this server last heard from the leader; 0 on the leader.
    unheard: Callable[[], int] = lambda: 0
    gateway: Callable[[], GatewayStatus] = GatewayStatus
    #: Sends a request to a service through that gateway. Raises ServerUnreachable.
    ask_service: Callable[[ServiceCall], Awaitable[ServiceReply]] = _no_answer
    #: Counts and latencies of the requests to services at the gateway of this server; None if there
    #: were none.
    traffic: Callable[[], Traffic | None] = lambda: None
    #: The same for one service, at the gateways of all servers.
    service_traffic: ReadTraffic = _no_traffic
    #: Returns the leader's bookings and queue, or, if there are wishes, only their problems. The
    #: result is empty if the leader does not answer.
    read_room: Callable[[Sequence[Wish]], Awaitable[Room]] = _no_room
    #: Sends a request to the worker of a running attempt.
    visit: Visit = no_visits
    #: Returns a connection to the command with this session and ID.
    connect_command: Callable[[int, str], Awaitable[socket.socket]] = _no_commands
    opened_ports: OpenedPorts = field(default_factory=OpenedPorts)
    listeners: TopicListeners = field(default_factory=TopicListeners)
    #: Returns what a task of a run gets, without secrets and credentials.
    read_invocation: Callable[[str, str], Awaitable[Invocation]] = _no_invocation
    #: The runs and attempts that this server has seen end.
    run_counts: RunCounts = field(default_factory=RunCounts)
    #: Returns the size of the copies of logs on this server. Called on a thread.
    log_bytes: Callable[[], int] = lambda: 0
    collect_diagnostics: CollectDiagnostics = _no_diagnostics
    #: The setting `notes_limit`, in bytes.
    notes_limit: int = DEFAULT_NOTES_LIMIT
    #: Returns HOST:PORT of the API of each member of the cluster; none on a single node.
    list_servers: Callable[[], Sequence[str]] = tuple
    #: The setting `url`.
    url: str | None = None
    #: Returns the address of a client, from that of the connection and the headers of its request.
    #: They differ behind a trusted proxy.
    find_client: Callable[[str, Sequence[tuple[bytes, bytes]]], str] = lambda peer, headers: peer
