"""Answers requests of new nodes that join, and of nodes that renew their certificate.

Any client may send such requests. One without a certificate may only request that of the authority,
exchange a shared secret for a token, and join with a token.

Few of these clients are connected at a time, each for a short time, and one
network cannot use all connections. The token is checked before anything is proposed, so that a
client without a valid token cannot cause log entries. So is whether the members accept the server,
so that a refused one keeps its token. A certificate names the node as the token or
the old certificate allows, never as the request claims.
"""

from __future__ import annotations

import asyncio
import hmac
from collections.abc import Awaitable, Callable, Sequence

from msgspec.structs import replace

from grampus.clock import Clock
from grampus.cluster.join_token import secret_hash
from grampus.errors import (
    InvalidInput,
    Problem,
    ProtocolError,
    Refused,
    Unauthorized,
    VersionMismatch,
)
from grampus.ledger.commands import Refusal
from grampus.ledger.keys.join_token_commands import AdmitEphemeral, UseToken
from grampus.ledger.keys.join_tokens import TokenRow
from grampus.protocol import (
    AuthorityResponse,
    GetAuthority,
    GetStanding,
    GetToken,
    Hello,
    Join,
    Joined,
    Message,
    Renew,
    Renewed,
    version_mismatch_reason,
)
from grampus.rpc.certificates import request_key
from grampus.rpc.connection import Connection
from grampus.rpc.network_fairness import NetworkFairness
from grampus.rpc.subject import ROLES, SERVER, read_subject
from grampus.rpc.tls_folder import TlsFolder

#: Longest frame of such a connection, in bytes.
JOIN_FRAME = 32 * 1024
#: Maximum number of connections at a time, and maximum seconds for each.
MAX_JOINING = 32
JOIN_TIMEOUT = 15.0

Peer = Connection[Message]


class JoinHandler:
    """Handler of the connections whose Hello has the role `join`, and of the renewal requests of
    all others.
    """

    def __init__(
        self,
        cluster: str,
        history: str,
        *,
        tls: TlsFolder | None,
        server_secret: str,
        propose: Callable[[UseToken | AdmitEphemeral], Awaitable[object]],
        find_token: Callable[[str], Awaitable[TokenRow | None]],
        servers: Callable[[], Sequence[str]],
        clock: Clock,
        void: Callable[[str], str] = lambda key: "",
        newcomer_refusal: Callable[[int, str], str] = lambda id, name: "",
        answer_secret: Callable[[GetStanding | GetToken], Awaitable[Message]] | None = None,
    ) -> None:
        """`find_token` reads the ledger after a read barrier. `servers` returns the addresses for
        nodes. Without `tls`, servers use `server_secret`. `void` returns why the key of a server is
        no longer valid, or "". `newcomer_refusal` returns why a server with that Raft id and name
        cannot become a member, or "". `answer_secret` answers nodes that have a shared secret.
        """
        self._cluster = cluster
        self._history = history
        self._tls = tls
        self._server_secret = server_secret
        self._propose = propose
        self._find_token = find_token
        self._servers = servers
        self._clock = clock
        self._void = void
        self._answer_secret = answer_secret
        self._newcomer_refusal = newcomer_refusal
        self._joining: dict[Peer, asyncio.TimerHandle] = {}
        self._fairness: NetworkFairness[Peer] = NetworkFairness()
        #: True after a connection was closed because there were too many, until a new one is within
        #: the limit again, so that only the first is logged.
        self._overflow_logged = False

    # ---- connections that join

    def on_opened(self, connection: Peer) -> None:
        """Limits the time of a connection, and the number of connections.

        If there are too many, the oldest one from the network with the most of them is closed,
        because a regular client needs its connection only for a short time.
        """
        loop = asyncio.get_running_loop()
        self._joining[connection] = loop.call_later(
            JOIN_TIMEOUT, connection.close, f"it has not joined within {JOIN_TIMEOUT:g} s"
        )
        self._fairness.add(connection, connection.host, loop.time())
        if len(self._fairness) <= MAX_JOINING:
            self._overflow_logged = False
            return
        last = self._fairness.next_to_remove()
        self._fairness.remove(last)
        last.abort(f"{MAX_JOINING} others are joining", warn=not self._overflow_logged)
        self._overflow_logged = True

    def on_messages(self, connection: Peer, batch: list[Message]) -> None:
        raise ProtocolError("a joining node may only send requests")

    async def on_request(self, connection: Peer, message: Message) -> Message:
        match message:
            case GetAuthority():
                return AuthorityResponse(
                    b"" if self._tls is None else self._tls.authority_certificate()
                )
            case GetStanding() | GetToken():
                if self._answer_secret is None:
                    raise Unauthorized(
                        "the server was started without --secret-file: restart it with the secret,"
                        " or join with a token"
                    )
                return await self._answer_secret(message)
            case Join():
                hello = connection.greeting
                return await self._join(message, hello.id if isinstance(hello, Hello) else 0)
            case _:
                raise Refused("whoever joins asks for nothing else: show your certificate")

    def on_closed(self, connection: Peer, reason: str) -> None:
        self._fairness.remove(connection)
        if (timer := self._joining.pop(connection, None)) is not None:
            timer.cancel()

    # ---- requests

    async def _join(self, join: Join, id: int) -> Message:
        """Checks the join token, uses it up and returns certificate or credential. `id` is the Raft
        id of a server; 0 when it has not sent one."""
        self._check(join)
        hashed = secret_hash(join.secret)
        row = await self._find_token(join.token)
        if row is None or not hmac.compare_digest(row.hash, hashed):
            raise Unauthorized(
                "this join token is not known here, or has been removed: make another one on a"
                f" server{_how_to_make_token(join, named=False)}"
            )
        # A used token is left to the ledger: a repeated request gets the same answer again.
        if join.role == row.role == SERVER and row.used is None:
            if self._clock.now() < row.expires and (why := self._newcomer_refusal(id, join.name)):
                raise Refused(why)
        # Issued before the token is used up, because issuing may fail; returned afterwards.
        issued = self._issue(join)
        use = UseToken(self._clock.now(), join.token, hashed, join.role, join.name, join.key)
        answer = await self._propose(AdmitEphemeral(use.at, use) if join.ephemeral else use)
        if isinstance(answer, Refusal):
            spent = answer.code in ("no-token", "used", "expired")
            reason = answer.reason + _how_to_make_token(join, named=not spent)
            raise (Unauthorized if spent else Refused)(reason)
        return replace(issued, group=str(answer)) if join.ephemeral else issued

    def _check(self, join: Join) -> None:
        """Raises an error unless the request is valid, apart from its token."""
        if why := version_mismatch_reason(join.version):
            raise VersionMismatch(why)
        uri = f"grampus:{self._cluster}/{join.role}/{join.name}"
        if join.role not in ROLES or read_subject(uri, "") is None:
            raise InvalidInput([Problem("no node can have this role and name")])
        if self._tls is not None and request_key(join.request) != join.key:
            raise InvalidInput([Problem("the key is not that of the request for a certificate")])
        if join.role == SERVER and (why := self._void(join.key)):
            raise Refused(why)
        if self._tls is None and (join.request or len(join.key) != 64):
            raise Refused("this cluster has no TLS: its join tokens begin with grampus-join.plain")

    def _issue(self, join: Join) -> Joined:
        serves = join.role == SERVER
        credential, certificate, ca, ca_key = "", b"", b"", b""
        if self._tls is None:
            credential = self._server_secret if serves else ""
        else:
            authority = self._tls.authority()
            ca = authority.pem
            ca_key = self._tls.authority_key() if serves else b""
            certificate = authority.issue(
                join.request, self._cluster, join.role, join.name, join.hosts, self._clock.now()
            )
        return Joined(
            self._cluster, self._history, credential, certificate, ca, ca_key,
            tuple(self._servers()),
        )  # fmt: skip

    def renew(self, connection: Peer, message: Renew) -> Renewed:
        """Returns a new certificate for the owner of the old one, with the same name, role and key.

        Raises Refused and InvalidInput.
        """
        subject, hello = connection.subject, connection.greeting
        if self._tls is None or subject is None:
            raise Refused("only who has shown a certificate may have it renewed")
        if not isinstance(hello, Hello) or hello.role != subject.role:
            # A connection with the role `join` was not checked by `Admission`: the node may have
            # been removed.
            raise Refused("a certificate is renewed for who has come in by it")
        if request_key(message.request) != subject.key:
            raise Refused("a certificate is renewed for the key that it was issued for")
        return Renewed(
            self._tls.authority().issue(
                message.request, self._cluster, subject.role, subject.name, message.hosts,
                self._clock.now(),
            )
        )  # fmt: skip


def _how_to_make_token(join: Join, named: bool) -> str:
    """Returns the end of a refusal, with the command for a token that this node can use. A `named`
    token also admits a worker whose key has changed."""
    role = "" if join.role == SERVER else f" --role {join.role}"
    which = f" --name {join.name}" if named else ""
    if join.ephemeral:
        which = " --reusable"
    return f"; to make a new token: grampus cluster token{role}{which}"
