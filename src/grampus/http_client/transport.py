"""Sends HTTP requests to the first server that answers. Every failure is a `GrampusError`.

A request has one deadline, which the addresses share that are tried for it. A request that is
idempotent is repeated: at the next address when one does not answer, and after `Retry-After` when
a server is overloaded. Both have limits. `address_order` decides which address is next.
While there are further addresses, a server that hangs or cannot be reached delays a request by a
few seconds, and not by the whole deadline.
A request that may change something has an ID and a deadline (`writes`). If a copy of it gets no
response, the call ends only when that copy can't take effect any more.
The proxies of the environment are not used, because a token must not pass through them.
"""

from __future__ import annotations

import math
import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from copy import copy
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, NoReturn, TypeVar
from urllib.parse import urlencode

import msgspec

from grampus.clock import SystemClock
from grampus.domain.templates.value_text import UnwritableError, to_plain
from grampus.errors import (
    GrampusError,
    Lagging,
    NoQuorum,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    Refused,
    ServerUnreachable,
    UsageError,
    WrongCluster,
    WrongHistory,
)
from grampus.http_client.address import Address
from grampus.http_client.address_order import AddressOrder
from grampus.http_client.author import author_header, run_header
from grampus.http_client.connections import (
    ConnectionPool,
    ConnectTimedOut,
    ExchangeFailed,
    NotConnected,
    Response,
    StreamedResponse,
    TimedOut,
)
from grampus.http_client.file_body import FileBody
from grampus.http_client.known_servers import SERVERS_HEADER, KnownServers
from grampus.http_client.problems import (
    describe_failure,
    outcome_unknown_error,
    raise_problem,
    unreachable_error,
)
from grampus.http_client.writes import WRITE_HEADER, ClusterTime, Write
from grampus.system.portable import BINARY, IS_WINDOWS, NO_FOLLOW

T = TypeVar("T")

#: Has the apply version of the definitions that it can read (`api/http/old_clients.py`).
USER_AGENT = "grampus/15"
#: Total time for which one request waits for overloaded servers by default.
MAX_OVERLOAD_WAIT_MS = 30_000
#: Maximum of a single wait, even if `Retry-After` is longer.
MAX_RETRY_AFTER_S = 10
#: A request with a larger body gets UPLOAD_TIMEOUT_S, because sending it takes long.
LARGE_UPLOAD_BYTES = 1 << 20
UPLOAD_TIMEOUT_S = 60.0
#: With `refuse`, a server doesn't queue a large request, but responds with this header. The client
#: then sends it again, and allows it so many more seconds.
LARGE_HEADER, LARGE_WORK_S = "Grampus-Large", 180
#: Speed at which a busy server checks a definition. An idle one is more than ten times as fast.
CHECKED_BYTES_PER_S = 5_000
#: Seconds without a byte after which a download fails.
DOWNLOAD_TIMEOUT_S = 60.0
#: Timeout in seconds for a connection to one address while there are further ones.
CONNECT_TIMEOUT_S = 3.0
#: How often a write is sent again at once because of its deadline.
MAX_DEADLINE_REFUSALS = 4
#: Seconds between two tries to end the lost copies of a write.
SETTLE_PAUSE_S = 0.2
#: Path and timeout in seconds of a request that is only sent for its headers: to hear of new
#: servers, or to end the lost copies of a write.
REFRESH_PATH, REFRESH_TIMEOUT_S = "/api/v1/me", 1.0
#: The only path of the cluster API whose answer may be stale.
SNAPSHOT = "/api/v1/cluster/snapshot"
BACKUP_KEY = "/api/v1/cluster/backup-key"
#: Header with the id of the cluster that a request is for, or that answers.
CLUSTER_HEADER = "Grampus-Cluster"
#: Header with the newest state of the keys that the client has seen, `HISTORY:REVISION`.
SEEN_HEADER = "Grampus-Seen"
#: Header of an answer that may be outdated. Its value is the time in ms since its server last heard
#: from a leader.
STALE_HEADER = "Grampus-Stale"
#: Header of a stream with the seconds between its signs of life.
HEARTBEAT_HEADER = "Grampus-Heartbeat"
#: The statuses with which a server or a proxy stops waiting for a write that may still go on.
_UNKNOWN_OUTCOME = (502, 504)


class Transport:
    """Requests to the servers of one cluster. Close it after use."""

    def __init__(
        self,
        addresses: Sequence[Address],
        timeout: float,
        stale: bool = False,
        find: Callable[[Sequence[str]], Sequence[Address]] = lambda urls: (),
        max_overload_wait_ms: int = MAX_OVERLOAD_WAIT_MS,
        address_timeout: float = math.inf,
        known: KnownServers | None = None,
    ) -> None:
        """`timeout`: seconds for a request, over all addresses. `stale`: reads may return the state
        of a single server, which may be behind; they succeed without a majority too. `find` returns
        the addresses of these URLs with their present tokens: a node that has just started was not
        known when `addresses` were found. `max_overload_wait_ms`: how long a request waits in all
        for servers that are overloaded. `address_timeout`: seconds that one address has at most.
        `known` collects the servers that the cluster names. Without it, none are learned."""
        self.known = known
        self._order = AddressOrder(addresses)
        #: False in a transport for a single server, which only reports what it hears.
        self._uses_spares = True
        self._find = find
        self._stale = stale
        self._timeout = timeout
        self._address_timeout = address_timeout
        self._max_overload_wait_ms = max_overload_wait_ms
        self._clock = SystemClock()
        self._time = ClusterTime()
        self._connections = ConnectionPool()
        #: Id of the cluster that answered first, or "". Requests name it from then on, so that
        #: servers of another cluster refuse them.
        self._cluster = ""
        #: Time in ms since the server of the newest answer last heard from a leader; None if that
        #: answer is not outdated.
        self.unheard: int | None = None
        #: Called with `unheard` for each answer that may be behind.
        self.on_stale: Callable[[int], None] = lambda unheard: None
        #: Called by streams: with a reason when no server has answered for a while, with "" when
        #: one does again.
        self.on_silence: Callable[[str], None] = lambda reason: None
        #: Is told the size of a large bundle, and how many of its bytes have been sent.
        self.on_upload: Callable[[int, int], object] = lambda size, sent: None

    def close(self) -> None:
        """Closes the idle connections. A request in progress ends by itself."""
        self._connections.close()

    def with_timeout(self, timeout: float) -> Transport:
        """Returns another transport to the same addresses, with `timeout` seconds for each of them.
        Close it separately."""
        other = self._copy(self._order.addresses, timeout * len(self._order.in_use))
        other._order, other._address_timeout = copy(self._order), timeout
        return other

    def for_each_address(self, timeout: float) -> list[Transport]:
        """Returns one transport for each address, with `timeout` seconds for a request. Close them
        separately."""
        return [each for _, each in self.each_address(timeout)]

    def each_address(self, timeout: float) -> list[tuple[Address, Transport]]:
        """Returns the addresses, each with its transport of `for_each_address`."""
        return [(address, self.for_address(address, timeout)) for address in self._order.in_use]

    def for_address(self, address: Address, timeout: float) -> Transport:
        """Returns a transport that only sends to this address. Close it separately."""
        other = self._copy([address], timeout)
        other._uses_spares = False
        return other

    def all_addresses(self) -> list[Address]:
        """Returns the given addresses and the present spares, in the order of the next request."""
        if self.known is not None and self._uses_spares:
            self._order.set_members(self.known.addresses)
        return self._order.addresses

    def refresh_servers(self) -> None:
        """Asks for the cluster's servers if none has named them lately. Call it regularly while
        reading a stream, which may outlast all the servers that were known when it began."""
        if self.known is not None and self.known.take_turn_to_ask():
            one = self.for_address(self.address, REFRESH_TIMEOUT_S)
            one._connections = self._connections
            with suppress(GrampusError):
                one.request("GET", REFRESH_PATH, retry_overloaded=False)

    def _in_turn(self, has_time: Callable[[], bool]) -> Iterator[tuple[Address, int]]:
        self.all_addresses()
        return self._order.in_turn(has_time)

    def _copy(self, addresses: Sequence[Address], timeout: float) -> Transport:
        other = Transport(addresses, timeout, find=self._find, known=self.known)
        other._cluster, other._time = self._cluster, self._time
        return other

    def demote_first(self) -> None:
        """Moves the first address to the end, so that the next request tries another one first."""
        self._order.demote(self.address)

    @property
    def cluster(self) -> str:
        """Id of the cluster that has answered, or "" before the first answer."""
        return self._cluster

    @property
    def address(self) -> Address:
        """The address that is tried first."""
        return self._order.addresses[0]

    @property
    def urls(self) -> list[str]:
        return [a.url for a in self._order.addresses]

    def request(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, Any] | None = None,
        body: Any = None,
        content: bytes | FileBody | None = None,
        headers: Mapping[str, str] | None = None,
        idempotent: bool = True,
        allow_missing: bool = False,
        retry_overloaded: bool = True,
        wait: int = 0,
        work: int = 0,
        is_write: bool = True,
    ) -> Response:
        """Returns the response if its status is 2xx, else raises GrampusError.

        `body` is sent as JSON, `content` as it is.
        `idempotent`: the request may be repeated when it is unknown whether a server has got it.
        `allow_missing`: return a response with status 404 too.
        `retry_overloaded`: repeat the request later when a server is overloaded.
        `wait`: seconds for which the server may delay its answer until what is asked for has
            happened (`Prefer: wait`). They are not part of the timeout.
        `work`: seconds that the server may need for this request beyond the timeout.
        `is_write`: False if it does no harm when the request arrives late or twice. That is
            assumed for reads, and for files, because nobody knows how long their upload takes.
        """
        sent = {"Accept": "application/json", **(headers or {})}
        if wait:
            sent["Prefer"] = f"wait={wait}"
        if body is not None:
            content = encode_json(body)
            sent["Content-Type"] = "application/json"
        if path.startswith("/api/v1/") and len(content or b"") <= LARGE_UPLOAD_BYTES:
            sent[LARGE_HEADER] = "refuse"
        is_write = is_write and method not in ("GET", "HEAD") and path.startswith("/api/v1/")
        is_write = is_write and not isinstance(content, FileBody)
        write = Write(self._time, self._clock, idempotent) if is_write else None
        target = _target(path, self._parameters(method, path, query))
        send = partial(self._send, method, target, content, sent, idempotent, write)
        ask = partial(self._ask, send, sent, wait + work, write, allow_missing, retry_overloaded)
        if write is None:
            return self.patiently(ask, idempotent=idempotent)
        try:
            response = self.patiently(ask, idempotent=idempotent)
        except Exception as error:
            self._settle(write)
            # These errors say that nothing has happened, which only holds for the last copy.
            is_denial = isinstance(error, ServerUnreachable | Overloaded | NotLeader | Lagging)
            if write.has_lost_copy and is_denial and not isinstance(error, OutcomeUnknown):
                raise outcome_unknown_error([str(error)]) from error
            raise
        self._settle(write)
        return response

    def patiently(self, send: Callable[[], T], *, idempotent: bool = True) -> T:
        """Calls `send`. A subclass may repeat it through an outage."""
        return send()

    def _settle(self, write: Write) -> None:
        """Returns when no lost copy of the write can take effect any more: a server has ended them,
        their deadline has passed, or no server is running that could still have one."""
        while write.time_left:
            are_all_down = True
            for address in self.all_addresses():
                if not (left := write.time_left):
                    return
                timeout = min(left, REFRESH_TIMEOUT_S)
                headers = {**self._own_headers(address), WRITE_HEADER: write.header(timeout)}
                try:
                    body = self._connections.send(
                        address, "GET", REFRESH_PATH, None, headers,
                        connect_timeout=timeout, read_timeout=timeout,
                    )  # fmt: skip
                    with closing(body):
                        write.on_response(body.read())
                    are_all_down = False
                except ExchangeFailed as error:
                    are_all_down &= isinstance(error.__cause__, ConnectionRefusedError)
            if are_all_down:
                return
            time.sleep(min(write.time_left, SETTLE_PAUSE_S))

    def _ask(
        self,
        send: Callable[[int], Response],
        sent: dict[str, str],
        wait: int,
        write: Write | None,
        allow_missing: bool,
        retry_overloaded: bool,
    ) -> Response:
        """Sends a request again for as long as the responses call for that. `send` takes the
        seconds beyond the timeout, and sends the headers `sent`."""
        deadline = self._clock.ticks() + self._max_overload_wait_ms
        other_addresses, refusals = len(self.all_addresses()) - 1, 0
        while True:
            response = send(wait)
            if write is not None and response.status_code in _UNKNOWN_OUTCOME:
                write.on_failed(may_have_arrived=True)
            if write is not None and write.on_response(response):
                if (refusals := refusals + 1) <= MAX_DEADLINE_REFUSALS:
                    continue
            if response.status_code == 401 and self._refresh_token():
                continue
            if response.headers.get(LARGE_HEADER) and sent.pop(LARGE_HEADER, None):
                wait += LARGE_WORK_S
                continue
            if response.is_success or (allow_missing and response.status_code == 404):
                return response
            try:
                self._raise_problem(response)
            except (Lagging, NoQuorum, NotLeader, WrongCluster, WrongHistory):
                # The server has done nothing, and another one may succeed: it may have applied
                # more, know the leader, reach a majority, or be of the right cluster and history.
                if not other_addresses:
                    raise
                other_addresses -= 1
                self.demote_first()
            except Overloaded as error:
                pause = min(max(error.retry_after, 0.1), MAX_RETRY_AFTER_S)
                if not retry_overloaded or self._clock.ticks() + pause * 1000 > deadline:
                    raise
                if response.status_code == 503:
                    # The server is starting or stopping. Another one may be ready.
                    self.demote_first()
                time.sleep(pause)

    @contextmanager
    def stream(
        self,
        path: str,
        *,
        query: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
        read_timeout: float,
    ) -> Iterator[StreamedResponse]:
        """Sends a GET and yields the response while its body is still arriving. Each address is
        tried once.

        `read_timeout`: seconds without a byte after which reading fails. While there are further
            addresses, a server that hangs delays the response by a few seconds only.
        Raises GrampusError when no server answers or the status is not 2xx, and ExchangeFailed when
        the body breaks off.
        """
        deadline = self._clock.ticks() + round(self._timeout * 1000)
        tried: list[str] = []
        refusal: GrampusError | None = None
        for address, left in self._in_turn(lambda: self._clock.ticks() < deadline):
            timeout = self._share_of(deadline, left)
            try:
                response = self._connections.send(
                    address,
                    "GET",
                    _target(path, self._parameters("GET", path, query)),
                    None,
                    {**self._own_headers(address), **(headers or {})},
                    connect_timeout=timeout,
                    read_timeout=read_timeout,
                    is_alive=partial(self._connections.is_alive, address) if left > 1 else None,
                    names_ends=self.known is not None,
                )
            except ExchangeFailed as error:
                tried.append(describe_failure(address, error))
                continue
            try:
                self.prefer(address)
                self._read_headers(response, address)
                if response.status_code == 401 and self._refresh_token():
                    response.close()
                    with self.stream(
                        path, query=query, headers=headers, read_timeout=read_timeout
                    ) as second:
                        yield second
                    return
                if response.status_code >= 300:
                    try:
                        self._raise_problem(response.read())
                    except (
                        NoQuorum, WrongCluster, Overloaded, Lagging, WrongHistory
                    ) as error:  # fmt: skip
                        # This server may be cut off from the others or behind them, stop, or have
                        # too many streams. Another one may not, and gets the next request first.
                        self.demote_first()
                        refusal = error
                        continue
                yield response
            finally:
                response.close()
            return
        raise refusal or self._unreachable(tried)

    def download(
        self,
        path: str,
        file: Path,
        headers: Mapping[str, str] | None = None,
        on_bytes: Callable[[int], object] = int,
    ) -> int:
        """Writes the body of a GET to `file`, readable by its owner only, and returns its size in
        bytes. The file appears when it is complete and synced. `on_bytes` gets the size so far.
        Raises GrampusError."""
        partial = file.with_name(file.name + ".part")
        try:
            with (
                self.stream(path, headers=headers, read_timeout=DOWNLOAD_TIMEOUT_S) as response,
                create_private(partial) as out,
            ):
                for block in response.iter_bytes():
                    out.write(block)
                    on_bytes(out.tell())
                out.flush()
                os.fsync(out.fileno())
            partial.replace(file)
            return file.stat().st_size
        except ExchangeFailed as error:
            raise ServerUnreachable(f"the download was interrupted: {error}") from error
        except OSError as error:
            raise Refused(f"{file} cannot be written: {error.strerror or error}") from error
        finally:
            partial.unlink(missing_ok=True)

    def _send(
        self,
        method: str,
        target: str,
        content: bytes | FileBody | None,
        headers: Mapping[str, str],
        idempotent: bool,
        write: Write | None,
        wait: int,
    ) -> Response:
        """Returns the first response of any address, with any HTTP status."""
        deadline = self._clock.ticks() + round(self._timeout * 1000)
        tried: list[str] = []

        def has_time() -> bool:
            return self._clock.ticks() < deadline

        for address, left in self._in_turn(has_time):
            timeout = self._share_of(deadline, left)
            connect_timeout = min(timeout, CONNECT_TIMEOUT_S) if left > 1 else timeout
            if not idempotent:
                # Once it is sent, no other address gets it, so this one has all the time.
                timeout = self._share_of(deadline, 1)
            # The last address gets no health checks, because all servers may be slow.
            is_watched = idempotent and left > 1
            is_alive = partial(self._connections.is_alive, address) if is_watched else None
            is_large = content is not None and len(content) > LARGE_UPLOAD_BYTES
            read_timeout = (UPLOAD_TIMEOUT_S if is_large else timeout) + wait
            all_headers = {**self._own_headers(address), **headers}
            begun = self._clock.ticks()
            for may_repeat in (idempotent, False):
                if write is not None:
                    all_headers[WRITE_HEADER] = write.header(read_timeout)
                try:
                    if is_large and is_alive is not None and not is_alive():
                        # A hanging server would accept a part of the body, and then delay the
                        # request by the whole UPLOAD_TIMEOUT_S.
                        raise ConnectTimedOut("it has stopped responding")
                    body = self._connections.send(
                        address, method, target, content, all_headers,
                        connect_timeout=connect_timeout, read_timeout=read_timeout,
                        is_alive=is_alive, names_ends=self.known is not None,
                    )  # fmt: skip
                    with closing(body):
                        response = body.read()
                except ExchangeFailed as error:
                    if write is not None:
                        write.on_failed(may_have_arrived=not isinstance(error, NotConnected))
                    # The server may have just closed an idle connection. A new one may work.
                    if may_repeat and not isinstance(error, TimedOut | NotConnected):
                        continue
                    tried.append(describe_failure(address, error))
                    if not idempotent and not isinstance(error, NotConnected):
                        # The next request begins with another address: this server may hang.
                        self._order.demote(address)
                        raise outcome_unknown_error(tried) from error
                    break
                self.prefer(address)
                self._read_headers(response, address)
                return response
            # The time for which this server was allowed to delay its answer does not reduce the
            # time of the others.
            overtime = self._clock.ticks() - begun - round(timeout * 1000)
            deadline += min(max(overtime, 0), wait * 1000)
        is_unknown = write is not None and write.has_lost_copy
        raise (outcome_unknown_error if is_unknown else self._unreachable)(tried)

    def _raise_problem(self, response: Response) -> NoReturn:
        raise_problem(response)

    def _unreachable(self, tried: Sequence[str]) -> ServerUnreachable:
        return unreachable_error(tried)

    def _parameters(
        self, method: str, path: str, query: Mapping[str, Any] | None
    ) -> dict[str, Any]:
        """Returns the parameters of `query` that are not None, with `stale` for reads that may
        be."""
        found = {key: value for key, value in (query or {}).items() if value is not None}
        if (
            self._stale
            and method == "GET"
            and ("/cluster" not in path or path in (SNAPSHOT, BACKUP_KEY))
        ):
            found["stale"] = "true"
        return found

    def _own_headers(self, address: Address) -> dict[str, str]:
        """Returns the headers with the token, the cluster, the run and the author."""
        token = _current_token(address)
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        headers |= {"User-Agent": USER_AGENT, **run_header(), **author_header()}
        return {**headers, CLUSTER_HEADER: self._cluster} if self._cluster else headers

    def _read_headers(self, response: Response | StreamedResponse, address: Address) -> None:
        """Remembers the cluster that answers, its servers, and whether the answer may be behind."""
        if not self._cluster:
            self._cluster = response.headers.get(CLUSTER_HEADER, "")
        if self.known is not None:
            self.known.on_named(response.headers.get(SERVERS_HEADER, ""), address)
        unheard = response.headers.get(STALE_HEADER, "")
        self.unheard = int(unheard) if unheard.isascii() and unheard.isdigit() else None
        if self.unheard is not None:
            self.on_stale(self.unheard)

    def _refresh_token(self) -> bool:
        """Looks for a new token of the first address, which has just refused the present one.
        Returns True if there is one: a node may have started there since."""
        refused = self.address
        try:
            found = [a for a in self._find([refused.url]) if a.token not in (None, refused.token)]
        except UsageError:
            return False
        if found:
            self._order.replace(refused.url, found)
        return bool(found)

    def _share_of(self, deadline: int, addresses: int) -> float:
        """Returns the seconds until `deadline` for one of `addresses` that are still to be
        tried."""
        share = (deadline - self._clock.ticks()) / 1000 / addresses
        return min(max(share, 0.05), self._address_timeout)

    def prefer(self, address: Address) -> None:
        """Makes `address` the first one."""
        self._order.prefer(address)


def time_to_check(definition: bytes) -> int:
    """Returns the seconds that a busy server may need to check and store a definition."""
    return min(len(definition) // CHECKED_BYTES_PER_S, round(UPLOAD_TIMEOUT_S))


def encode_json(value: object) -> bytes:
    """Returns the value as JSON. Raises UsageError if JSON cannot hold it."""
    try:
        return msgspec.json.encode(value, enc_hook=_to_json)
    except UnicodeEncodeError as error:
        raise _not_utf8(error) from None


def _not_utf8(error: UnicodeEncodeError) -> UsageError:
    near = error.object[max(error.start - 40, 0) : error.end + 40]
    return UsageError(
        f"{near!r} cannot be sent, because it is not valid UTF-8: if it is the name of a file,"
        " rename the file"
    )


def _to_json(value: object) -> object:
    """Encodes values that msgspec does not know and params may contain, such as paths and numbers
    of numpy. Raises UsageError for others."""
    try:
        return to_plain(value)
    except UnwritableError:
        kind = type(value).__name__
        raise UsageError(
            f"a value of type {kind} cannot be sent: pass a JSON-serializable value"
        ) from None


def _current_token(address: Address) -> str | None:
    """Returns the token for an address. In place of the credential of a task it is that of the
    running attempt, because with `reuse` a client can outlive the attempt that has made it."""
    if address.is_of_task and address.url in os.environ.get("GRAMPUS_API", "").split(","):
        return os.environ.get("GRAMPUS_API_CREDENTIAL", address.token)
    return address.token


def _target(path: str, query: Mapping[str, Any]) -> str:
    """Returns the path with its query. A list or tuple gives one parameter for each item."""
    try:
        return f"{path}?{urlencode(query, doseq=True)}" if query else path
    except UnicodeEncodeError as error:
        raise _not_utf8(error) from None


def create_private(file: Path) -> BinaryIO:
    """Opens a new file that only its owner can read: a copy of the ledger may contain secrets."""
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | NO_FOLLOW | BINARY
    out = open(os.open(file, flags, 0o600), "wb")
    if not IS_WINDOWS:
        os.fchmod(out.fileno(), 0o600)
    return out
