"""Messages between servers: those of Raft, requests that a follower forwards to the leader, and
snapshots.
"""

from __future__ import annotations

from msgspec import Struct

from grampus.protocol.handshake import Stamp


class RaftMessages(Struct, frozen=True, array_like=True, tag="raft"):
    """Messages from the Raft node of the sender, in order and in the encoding of Raft. They can be
    lost."""

    messages: list[bytes]
    #: True if a client of the sender waits for the next commit, so that the leader must notify it
    #: immediately.
    keen: bool = False
    #: State of the disk of the sender: 0 when it is healthy; from 2000 on, the time in ms for which
    #: a sync has been hanging; other values are the time in ms that syncs take repeatedly. None if
    #: the sender does not report it.
    disk: int | None = None


class StampUpdate(Struct, frozen=True, array_like=True, tag="stamped"):
    """Sends the newest stamp of the sender's data folder, or confirms the stamp of its Hello. It
    also confirms that the folder knows the stamp in `Welcome.seen`."""

    stamp: Stamp


class Propose(Struct, frozen=True, array_like=True, tag="propose"):
    """Forwards commands from a follower to the leader. Answered by Proposed."""

    commands: list[bytes]


class Proposed(Struct, frozen=True, array_like=True, tag="proposed"):
    """The outcome of a Propose."""

    #: `done`; `not-leader` or `overloaded`, if nothing happened; `unknown`, if the commands may
    #: have been applied.
    outcome: str
    #: The answers of `apply`, encoded by `ledger.results`.
    results: bytes = b""
    reason: str = ""
    #: A server that has applied this index has applied the commands.
    index: int = 0


class ReadIndex(Struct, frozen=True, array_like=True, tag="read-index"):
    """Requests the index that a linearizable read has to wait for. Answered by ReadIndexed."""


class ReadIndexed(Struct, frozen=True, array_like=True, tag="read-indexed"):
    """The answer to a ReadIndex."""

    #: 0 if the receiver does not lead.
    index: int


class PutSnapshot(Struct, frozen=True, array_like=True, tag="put-snapshot"):
    """Sends one part of a ledger snapshot, in order. Offset 0 starts a new transfer. Answered by
    PutSnapshotResponse.

    The last part also contains the Raft message that installs the snapshot."""

    manifest: bytes
    offset: int
    data: bytes
    last: bool
    message: bytes = b""


class PutSnapshotResponse(Struct, frozen=True, array_like=True, tag="took-snapshot"):
    """The answer to a PutSnapshot."""

    #: False if the complete snapshot does not have the size and hash in its manifest.
    ok: bool


class GetLedger(Struct, frozen=True, array_like=True, tag="get-ledger"):
    """Requests part of a copy of the ledger that has at least the entry `index`. Answered by
    LedgerPiece. It is only sent to a server whose vitals describe its ledger."""

    index: int
    offset: int


class LedgerPiece(Struct, frozen=True, array_like=True, tag="ledger-piece"):
    """The answer to a GetLedger. It is empty while the copy is being made."""

    index: int = 0
    manifest: bytes = b""
    data: bytes = b""
    last: bool = False
