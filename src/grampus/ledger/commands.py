"""Commands about the ledger as a whole, and `Refusal`, the answer to any command that is refused.

The rules of `ledger.keys.commands` apply here. These commands belong to no apply version: every
released program can decode them, so that a program that is too old can detect it.
"""

from __future__ import annotations

import msgspec
from msgspec import Struct


class Refusal(Struct, frozen=True, array_like=True, tag="refused"):
    """The answer to a command that was refused. Refusals are normal; the ledger did not change."""

    #: `conflict`, `not-found`, `stale-epoch`, `no-slot`, `not-due`, `not-active`, `no-session`,
    #: `no-space`, `too-many`, `forgotten`, `no-token`, `expired`, `used`, `reserved`
    code: str
    reason: str


#: The answer to a command that contains one which the apply version doesn't have.
UNKNOWN_COMMAND = Refusal("conflict", "this needs the newest Grampus on every server")


class RaiseVersion(
    Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="raise-version"
):
    """Raises the ledger to apply version `to`: the schema scripts run within this command, and
    later commands are applied by the handlers of `to`. A lower or equal version changes nothing.

    Answer: the apply version afterwards."""

    at: int
    to: int


class TakeChecksum(
    Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="take-sum"
):
    """Makes every server compute a checksum of its ledger as it is after this entry.

    Answer: the index of the entry."""

    at: int


class ReportChecksum(
    Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="tell-sum"
):
    """Reports the checksum that one server computed. Answer: "told"."""

    at: int
    #: Index of the entry with the `TakeChecksum`.
    index: int
    #: Raft id of the reporting server. It is negative if the ledger is a copy that has not been
    #: compared yet, so that no release counts it as a voter's.
    server: int
    sum: str


Command = RaiseVersion | TakeChecksum | ReportChecksum
COMMAND_TYPES = (RaiseVersion, TakeChecksum, ReportChecksum)

_ENCODER = msgspec.msgpack.Encoder()


def encode_command(command: Command) -> bytes:
    return _ENCODER.encode(command)
