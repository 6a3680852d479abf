"""The first message in each direction of a connection, and the message that closes a connection
with a reason.

The connecting side sends `Hello` with its identity and the lane. The other side answers with
`Welcome`, or with `Goodbye` and the reason. Between servers, these messages also carry the data by
which a rollback of a data folder is detected (`consensus.peers.rollback_detector`).
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from grampus.domain.cluster.member import Member
from grampus.errors import NOT_ADMITTED, GrampusError, ProtocolError, Refused
from grampus.protocol.vitals import Vitals

#: `Goodbye.kind` by which a former leader ends a registration, but leaves the connection open.
DEPOSED = "deposed"


class Stamp(Struct, frozen=True, array_like=True):
    """Evidence that the data folder of a server was in use at some time; see
    `consensus/peers/rollback_detector.py`."""

    number: int
    value: int


class Hello(Struct, frozen=True, array_like=True, tag="hello"):
    """The first message of a connection, sent by the connecting side."""

    version: int
    #: `control`, `bulk`, `blobs`, `keys`, `passages` or `callbacks`.
    lane: str
    #: `worker`, `server`, or `join` for a process that is not a node yet.
    role: str
    node: str
    #: Id of the cluster; empty when it is not known yet.
    cluster: str
    #: Empty if a certificate proves the identity.
    credential: str
    #: Only from a server: the id of its cluster history.
    history: str = ""
    #: Only from a server, or a node that joins as a server: its Raft id.
    id: int = 0
    #: Only from a server: the addresses where it listens. Needed by servers whose ledger does not
    #: contain it yet.
    listens: Member | None = None
    #: Only from a server, or a node that joins as a server: the newest apply version that it knows.
    apply: int = 0
    #: Only from a server: the newest stamp of its data folder, its term, and the last entry of its
    #: log.
    stamp: Stamp | None = None
    term: int = 0
    last: int = 0
    #: Only from a server: the number of earlier cluster histories; -1 when it is not known.
    age: int = -1
    #: Only from a server: a random number that identifies its process.
    instance: int = 0

    def __repr__(self) -> str:
        return f"Hello(lane={self.lane!r}, role={self.role!r}, node={self.node!r})"


class Welcome(Struct, frozen=True, array_like=True, tag="welcome"):
    """Accepts a connection."""

    version: int
    node: str
    cluster: str
    #: Only between servers: the newest apply version that the answering server knows.
    apply: int = 0
    #: To a server: True if it should send its stamps; and the newest stamp that was received from
    #: it.
    stamps: bool = False
    seen: Stamp | None = None
    #: To a worker, and on the lane for keys: the cluster history, and the newest revision of the
    #: ledger.
    history: str = ""
    revision: int = 0
    #: To a server: the term of the answering server, and the last log entry that the connecting
    #: server acknowledged to it in this term.
    term: int = 0
    acknowledged: int = 0
    #: To a server, so that it has compared clocks before it can win a vote.
    vitals: Vitals | None = None


class LedgerRank(Struct, frozen=True, array_like=True, order=True):
    """How much a stopped server has. Of a cluster's old ledgers, the highest one is migrated."""

    #: Those of its last log entry. By Raft's rules, the newest log has every confirmed write.
    term: int
    last: int
    #: The last entry in its ledger, and its Raft id.
    applied: int
    id: int


class Goodbye(Struct, frozen=True, array_like=True, tag="goodbye"):
    """Closes a connection, and states the reason."""

    reason: str
    #: A name in `errors.NOT_ADMITTED` if the sender was not admitted, DEPOSED, or "".
    kind: str = ""
    #: Only between servers, from one that waits to migrate its ledger.
    rank: LedgerRank | None = None

    def __str__(self) -> str:
        """Leaves out the advice to empty a folder, which may hold the last copy of a file. It is
        still sent, because earlier releases recognize some reasons by their whole text."""
        return self.reason.partition(": empty ")[0]

    def error(self, text: str, otherwise: type[GrampusError] = Refused) -> GrampusError:
        """Returns the error for the side that receives this message. `text` describes what was
        refused and by whom; the reason is appended."""
        return NOT_ADMITTED.get(self.kind, otherwise)(f"{text}: {self}")


def accept_welcome(
    frame_limit: int, refusal: str, otherwise: type[GrampusError] = Refused
) -> Callable[[object], int]:
    """Returns the argument `accept` of `rpc.client.connect`, a function that checks the answer to
    a Hello.

    That function returns `frame_limit` (bytes) for a Welcome. It raises the error of a Goodbye,
    with the text `refusal` in front of the reason, and ProtocolError for any other message.
    """

    def accept(answer: object) -> int:
        if isinstance(answer, Goodbye):
            raise answer.error(refusal, otherwise)
        if not isinstance(answer, Welcome):
            raise ProtocolError(f"Hello got the unexpected response {type(answer).__name__}")
        return frame_limit

    return accept
