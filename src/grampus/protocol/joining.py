"""Messages by which a process becomes a node of a cluster, and renews its certificate."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.cluster.member import Member


class GetAuthority(Struct, frozen=True, array_like=True, tag="get-authority"):
    """Requests the certificate of the cluster's authority. It is sent before the server is
    trusted."""


class AuthorityResponse(Struct, frozen=True, array_like=True, tag="authority"):
    """Contains the certificate as PEM; empty without TLS. The joining process compares it with the
    hash in its join token."""

    certificate: bytes


class Join(Struct, frozen=True, array_like=True, tag="join"):
    """Requests to become a node. Answered by `Joined`. A repeated request with the same key gets
    the same response."""

    version: int
    #: Id and secret of the join token.
    token: str
    secret: str
    #: `server` or `worker`.
    role: str
    name: str
    #: Where a server listens for nodes, and its other host names.
    address: str
    hosts: tuple[str, ...]
    #: A certificate signing request (DER); empty without TLS.
    request: bytes
    #: Hash of the public key of the node; without TLS, hash of the credential that it will present.
    key: str
    #: True for a worker that the cluster should forget once it is gone.
    ephemeral: bool = False

    def __repr__(self) -> str:
        return f"Join(token={self.token!r}, role={self.role!r}, name={self.name!r})"


class Joined(Struct, frozen=True, array_like=True, tag="joined"):
    """The answer to Join: the credentials of the new node and the addresses of the servers."""

    cluster: str
    history: str
    #: Without TLS: the credential that a server presents to other servers. Empty for a worker,
    #: which has its own.
    credential: str
    #: With TLS: the certificate of the node followed by that of the authority, and the certificate
    #: of the authority alone, as PEM.
    certificate: bytes
    ca: bytes
    #: The private key of the authority; only for a server.
    ca_key: bytes
    #: Addresses where the servers listen for nodes.
    servers: tuple[str, ...]
    #: Keeps the position of the next field.
    unused: bool = False
    #: For an ephemeral worker: the group that its token names, or "".
    group: str = ""

    def __repr__(self) -> str:
        return f"Joined(cluster={self.cluster!r}, servers={self.servers!r})"


class Renew(Struct, frozen=True, array_like=True, tag="renew"):
    """Requests a new certificate for the key of a node, over a connection that uses the old
    certificate."""

    request: bytes
    hosts: tuple[str, ...] = ()


class Renewed(Struct, frozen=True, array_like=True, tag="renewed"):
    """Contains the new certificate as PEM."""

    certificate: bytes


class GetStanding(Struct, frozen=True, array_like=True, tag="get-standing"):
    """Asks a server whether it belongs to a cluster. It is sent before the server is trusted."""

    #: The group of a worker, or "" from a server. It selects the shared secret.
    group: str
    nonce: bytes
    proof: bytes


class Standing(Struct, frozen=True, array_like=True):
    """What a server says about itself to those who know a shared secret."""

    #: The address that it advertises.
    address: str
    #: The certificate of the authority that has issued its own, as PEM.
    authority: bytes = b""
    #: Its cluster and the Raft ids of the members, if it belongs to one.
    cluster: str = ""
    members: tuple[int, ...] = ()
    #: Otherwise its `--peers`, and a random number that stays the same only as long as it is empty
    #: and isn't trying to join. During such a try, the number is 0.
    peers: tuple[str, ...] = ()
    vacancy: int = 0


class SignedStanding(Struct, frozen=True, array_like=True, tag="standing"):
    """Contains a `Standing` as MessagePack, and proves that its sender knows the secret."""

    body: bytes
    proof: bytes


class GetToken(Struct, frozen=True, array_like=True, tag="get-token"):
    """Exchanges a shared secret for a join token, at a server that has proved that it knows it."""

    group: str
    proof: bytes
    #: From a server: itself, and the `members` of the standing that it has read.
    member: Member | None = None
    seen: tuple[int, ...] = ()

    def __repr__(self) -> str:
        return f"GetToken(group={self.group!r}, member={self.member!r})"


class TokenResponse(Struct, frozen=True, array_like=True, tag="token"):
    """Contains a join token for one node."""

    text: str

    def __repr__(self) -> str:
        return "TokenResponse()"
