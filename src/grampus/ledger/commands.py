"""What all commands share, and the commands about the ledger as a whole.

Those belong to no apply version: every released program can decode them, so that a program that is
too old can detect it.
"""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec import Struct
from msgspec.structs import astuple

from grampus.ledger.apply_versions import NEW_COMMANDS, NEW_FIELDS


class Command(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A change of the ledger. The log stores it as an array of its tag and its fields, so a field
    can only be added at the end, with a default and an entry in `NEW_FIELDS`."""


class Refusal(Struct, frozen=True, array_like=True, tag="refused"):
    """The answer to a command that was refused. Refusals are normal; the ledger did not change."""

    #: `conflict`, `not-found`, `stale-epoch`, `no-slot`, `not-due`, `not-active`, `no-session`,
    #: `no-space`, `too-many`, `forgotten`, `no-token`, `expired`, `used`, `reserved`
    code: str
    reason: str


#: The answer to a command that contains one which the apply version doesn't have.
UNKNOWN_COMMAND = Refusal("conflict", "this needs the newest Grampus on every server")


class RaiseVersion(Command, frozen=True, tag="raise-version"):
    """Raises the ledger to apply version `to`: the schema scripts run within this command, and
    later commands are applied by the handlers of `to`. A lower or equal version changes nothing.

    Answer: the apply version afterwards."""

    at: int
    to: int


class TakeChecksum(Command, frozen=True, tag="take-sum"):
    """Makes every server compute a checksum of its ledger as it is after this entry.

    Answer: the index of the entry."""

    at: int


class ReportChecksum(Command, frozen=True, tag="tell-sum"):
    """Reports the checksum that one server computed. Answer: "told"."""

    at: int
    #: Index of the entry with the `TakeChecksum`.
    index: int
    #: Raft id of the reporting server. It is negative if the ledger is a copy that has not been
    #: compared yet, so that no release counts it as a voter's.
    server: int
    sum: str


COMMAND_TYPES = (RaiseVersion, TakeChecksum, ReportChecksum)

_ENCODER = msgspec.msgpack.Encoder()


def encode_command(command: Command) -> bytes:
    """Encodes a command. Unless it uses a new field, the previous release can decode it."""
    data = _ENCODER.encode(command)
    for tag in NEW_FIELDS:
        # Searching for the tag spares most commands the walk through their fields.
        if _ENCODER.encode(tag) in data:
            return _ENCODER.encode(without_unused_fields(command))
    return data


def without_unused_fields(value: object) -> Any:
    """Returns what to encode for a command or a sequence of them: arrays that end before the new
    fields which have their defaults."""
    if isinstance(value, list | tuple):
        return [without_unused_fields(each) for each in value]
    if not isinstance(value, Command):
        return value
    tag, names = _tag_of(value), list(value.__struct_fields__)
    while names and names[-1] in NEW_FIELDS.get(tag, ()) and _has_default(value, names[-1]):
        names.pop()
    return [tag, *(without_unused_fields(getattr(value, name)) for name in names)]


def needed_version(value: object) -> int:
    """Returns the apply version that brings a command, the fields that it uses, and the commands in
    these. Returns 0 if none of them is new."""
    if isinstance(value, list | tuple):
        return max(map(needed_version, value), default=0)
    if not isinstance(value, Command):
        return 0
    tag = _tag_of(value)
    new = NEW_FIELDS.get(tag, {})
    used = (version for name, version in new.items() if not _has_default(value, name))
    return max(NEW_COMMANDS.get(tag, 0), *used, needed_version(astuple(value)))


def _tag_of(command: Command) -> str:
    return str(command.__struct_config__.tag)


def _has_default(command: Command, name: str) -> bool:
    position_from_end = command.__struct_fields__.index(name) - len(command.__struct_fields__)
    return bool(getattr(command, name) == command.__struct_defaults__[position_from_end])
