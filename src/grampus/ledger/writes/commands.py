"""The command that carries a client's write. `gate.py` applies it."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import msgspec
from msgspec.structs import replace

from grampus.ledger.commands import Command, Refusal

LATE = Refusal("late", "the deadline of this request has passed")
SUPERSEDED = Refusal("superseded", "another copy of this request has arrived")


class Once(Command, frozen=True, tag="once"):
    """Applies `command`, unless it is late or its write belongs to another copy of the request.

    Answer: that of `command`, `LATE` or `SUPERSEDED`."""

    #: When the leader accepted it for the log: see `stamp_writes`.
    at: int
    deadline: int
    #: The write. All its copies have the same values, and none has a deadline after `until`.
    until: int
    id: bytes
    #: How often the client has sent the write, this time included.
    copy: int
    #: A random number from the server that has received this copy. A proxy may deliver one twice.
    receipt: int
    #: Identifies `command` within the write, so that a later copy gets the same answer. If it is
    #: empty, no answer is kept.
    step: bytes
    #: The encoded command. If it is empty, this only ends the other copies, and answers "taken".
    command: bytes


_DECODER, _ENCODER = msgspec.msgpack.Decoder(Once), msgspec.msgpack.Encoder()
_TAG = b"\xa4once"


def without_once(data: bytes) -> bytes:
    """Returns the command within an encoded `Once`, and any other command as it is."""
    return _DECODER.decode(data).command if data.startswith(_TAG, 1) else data


def stamp_writes(now: Callable[[], int], commands: Sequence[bytes]) -> list[bytes]:
    """Puts the present time into each `Once`. The leader calls it at the moment when it fixes their
    order, because a request can be held up anywhere before that."""
    at = now()
    return [
        _ENCODER.encode(replace(_DECODER.decode(data), at=at)) if data.startswith(_TAG, 1) else data
        for data in commands
    ]
