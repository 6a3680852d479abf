"""The commands that start several backfills together. The rules of `ledger.runs.commands` apply."""

from __future__ import annotations

import zlib
from collections.abc import Sequence

import msgspec
from msgspec import Struct

from grampus.ledger.backfills.commands import StartRepair
from grampus.ledger.commands import Command
from grampus.ledger.runs.commands import RetryRun
from grampus.ledger.runs.flow_commands import SubmitPart
from grampus.ledger.windows.commands import WithWindows

Cause = StartRepair | RetryRun | SubmitPart | WithWindows


class DependentTick(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    tick: int
    #: "" if it has no run, or if the backfill takes whichever is the newest.
    run: str
    #: Separated by commas. "" and `NEW_RUN` run the whole workflow.
    tasks: str
    #: The backfills and ticks that have to succeed first. "" stands for the cause.
    needs: tuple[tuple[str, int], ...]
    #: A task or an event has started the run. It is skipped if the repair starts it again.
    is_started: bool = False


class WithDependents(Command, frozen=True, tag="with-dependents"):
    """Applies `command` and starts a backfill for each dependent schedule, or does neither.
    Answer: that of `command`."""

    at: int
    command: Cause
    backfills: tuple[tuple[StartRepair, tuple[DependentTick, ...]], ...]


class RepairOutdated(Command, frozen=True, tag="repair-outdated"):
    """Starts all these backfills or none. The first one is the cause of the
    others. Answer: as for its `StartRepair`."""

    at: int
    backfills: tuple[StartRepair, ...]
    #: The ticks of each backfill, from `pack_ticks`.
    ticks: bytes


def pack_ticks(ticks: Sequence[Sequence[DependentTick]]) -> bytes:
    return zlib.compress(msgspec.msgpack.encode(ticks))


def unpack_ticks(packed: bytes) -> list[list[DependentTick]]:
    return msgspec.msgpack.decode(zlib.decompress(packed), type=list[list[DependentTick]])
