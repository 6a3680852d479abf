"""Commands that change the key space and its sessions. A command contains its own time and ids,
because `apply` reads no clock and no random numbers.

Commands are stored in the log and applied as the bytes that were proposed; unknown fields and
unknown tags are errors. A new field belongs to a new apply version (`ledger.commands.Command`).
`at` is the wall time of the proposer in milliseconds. The functions of `limits` check a request
before it becomes a command.

"Answer" is what `apply` returns for a command that is not refused.
"""

from __future__ import annotations

from typing import Literal

import msgspec
from msgspec import Struct

from grampus.domain.scalars.integers import Count
from grampus.ledger.commands import Command as Command
from grampus.ledger.commands import Refusal
from grampus.ledger.commands import encode_command as encode_command
from grampus.ledger.keys.values import KeyValue


class Origin(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The session that sends a request. A request with a `seq` above 0 is applied once: if it is
    repeated, it gets the same answer again. It is refused after the end of the session, so that no
    old request is applied late."""

    session: Count
    #: Number of the request in its session, from 1 on. The answer to a request with number 0 is not
    #: stored.
    seq: Count = 0
    #: The client has received the answers to all requests up to this number.
    acked: Count = 0


class Put(Command, frozen=True, tag="kv-put"):
    """Creates or replaces a key. Answer: `Written`."""

    at: int
    key: bytes
    value: bytes
    origin: Origin | None = None
    #: True if the key is deleted when the session of `origin` ends.
    ephemeral: bool = False


class Delete(Command, frozen=True, tag="kv-delete"):
    """Deletes the key `start`, or all keys from `start` to before `end`. Answer: `Deleted`.

    Refused for more than MAX_KEYS_PER_COMMAND keys: delete them in several steps."""

    at: int
    start: bytes
    end: bytes = b""
    origin: Origin | None = None


Target = Literal["value", "version", "created", "modified", "session"]
Sign = Literal["=", "!=", "<", ">"]


class Compare(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A condition on one key. All numbers of a key that does not exist are 0; a comparison with its
    value is false."""

    key: bytes
    target: Target
    sign: Sign
    value: int | bytes


class PutOp(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="put"):
    """Creates or replaces a key within a transaction."""

    key: bytes
    value: bytes
    ephemeral: bool = False


class DeleteOp(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="delete"):
    """Deletes a key or a range within a transaction."""

    start: bytes
    end: bytes = b""


class GetOp(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="get"):
    """Reads the key `start`, or at most `limit` keys from `start` to before `end`. With a limit
    of 0, it only tells whether there are any."""

    start: bytes
    end: bytes = b""
    limit: int = 100


Op = PutOp | DeleteOp | GetOp


class Txn(Command, frozen=True, tag="kv-txn"):
    """Executes `then` if all comparisons are true, otherwise `orelse`. All changes have one
    revision. Answer: `TxnDone`."""

    at: int
    compare: tuple[Compare, ...]
    then: tuple[Op, ...]
    orelse: tuple[Op, ...]
    origin: Origin | None = None


class BeginSession(Command, frozen=True, tag="kv-begin"):
    """Starts a session. Answer: its id. A repeated command with the same `instance` gets the same
    session."""

    at: int
    instance: str
    name: str
    ttl: int


class BeginWithKey(Command, frozen=True, tag="kv-begin-put"):
    """Starts a session and puts an ephemeral key, or does neither. Answer: the session's id. A
    repeated command gets the same session, and puts nothing."""

    begin: BeginSession
    key: bytes
    value: bytes


class EndSession(Command, frozen=True, tag="kv-end"):
    """Ends a session, and deletes its keys. Answer: "ended"."""

    at: int
    session: int
    reason: str


class Compact(Command, frozen=True, tag="kv-compact"):
    """Deletes history from before `before` (wall ms), the oldest first and a limited number of
    rows. Answer: True if more may be left."""

    at: int
    before: int


#: What clients do to keys and sessions.
Change = Put | Delete | Txn | BeginSession | BeginWithKey | EndSession

# Answers.


class Written(Struct, frozen=True, array_like=True, tag="written"):
    """The answer to a put."""

    revision: int


class Deleted(Struct, frozen=True, array_like=True, tag="deleted"):
    """The answer to a delete. `revision` is the newest of the ledger if there was nothing to
    delete."""

    revision: int
    count: int


class GetDone(Struct, frozen=True, array_like=True, tag="got"):
    """The result of a `GetOp`. `more` is true if the range contains further keys."""

    items: tuple[KeyValue, ...]
    more: bool


class TxnDone(Struct, frozen=True, array_like=True, tag="txn"):
    """The answer to a transaction: one result for each operation of the executed branch, in
    order."""

    revision: int
    succeeded: bool
    results: tuple[Written | Deleted | GetDone, ...]


Answer = Written | Deleted | TxnDone | Refusal

_ENCODER = msgspec.msgpack.Encoder()
_ANSWERS = msgspec.msgpack.Decoder(Answer)
_CHANGES = msgspec.msgpack.Decoder(Change)


def encode_answer(answer: Answer) -> bytes:
    return _ENCODER.encode(answer)


def decode_answer(data: bytes) -> Answer:
    answer: Answer = _ANSWERS.decode(data)
    return answer


def decode_change(data: bytes) -> Change | None:
    """Returns None for any other command, and for one that is malformed."""
    try:
        change: Change = _CHANGES.decode(data)
    except msgspec.MsgspecError:
        return None
    return change


#: The limits of a small transaction: its bytes, its comparisons and operations, and the keys of
#: each range that it reads.
SMALL_BYTES, SMALL_OPS, SMALL_RANGE = 4096, 5, 2


def is_small_key_command(data: bytes) -> bool:
    """Returns True if the encoded command reads and changes a few keys at most: a put, the deletion
    of one key, a new session, or a small transaction such as a compare-and-set."""
    if data[1:8] == b"\xa6kv-put":
        return True
    if data[2:5] != b"kv-" or len(data) > SMALL_BYTES:
        return False
    match decode_change(data):
        case Txn(compare=compare, then=then, orelse=orelse):
            ops = (*then, *orelse)
            return len(compare) + len(ops) <= SMALL_OPS and all(map(_is_small, ops))
        case Delete(end=b"") | BeginSession() | BeginWithKey():
            return True
    return False


def _is_small(op: Op) -> bool:
    if isinstance(op, PutOp) or not op.end:
        return True
    return isinstance(op, GetOp) and op.limit <= SMALL_RANGE
