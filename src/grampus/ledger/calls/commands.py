"""The commands of dynamic runs."""

from __future__ import annotations

import msgspec

from grampus.domain.flow.calls import Changes
from grampus.ledger.commands import Command


class AddCalls(Command, frozen=True, tag="add-calls"):
    """Adds to the history of a dynamic run, and ends the timers that are due."""

    at: int
    run: str
    #: The fencing token of the driver's attempt.
    token: int
    changes: Changes


class ParkDriver(Command, frozen=True, tag="park-driver"):
    """Offers the place of a waiting driver."""

    at: int
    run: str
    token: int
    #: How many outcomes the driver has. If there are more, nothing happens.
    received: int
    #: Why it has to keep its process, or "".
    keeps: str
    #: Suspends it even if its worker has room.
    has_waited_long: bool


class EndTimers(Command, frozen=True, tag="end-timers"):
    """Ends the due timers of some suspended runs."""

    at: int


#: What follows the length of the array in an encoded `AddCalls`.
_TAG = msgspec.msgpack.encode(AddCalls.__struct_config__.tag)
#: Enough for a few calls with small arguments.
_FEW_CALLS_BYTES = 512


def is_few_calls(data: bytes) -> bool:
    """Returns True if an encoded command is an `AddCalls` that is quick to apply."""
    return len(data) <= _FEW_CALLS_BYTES and data.startswith(_TAG, 1)
