"""The command that reruns dependents. The rules of `ledger.runs.commands` apply."""

from __future__ import annotations

from msgspec import Struct

from grampus.ledger.backfills.commands import StartRepair
from grampus.ledger.runs.commands import RetryRun
from grampus.ledger.runs.flow_commands import SubmitPart
from grampus.ledger.windows.commands import WithWindows

Cause = StartRepair | RetryRun | SubmitPart | WithWindows


class DependentTick(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    tick: int
    run: str
    #: Separated by commas.
    tasks: str
    #: The backfills and ticks that have to succeed first. "" stands for the cause.
    needs: tuple[tuple[str, int], ...]
    #: A task or an event has started the run. It is skipped if the repair starts it again.
    is_started: bool = False


class WithDependents(
    Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="with-dependents"
):
    """Applies `command` and starts a backfill for each dependent schedule, or does neither.
    Answer: that of `command`."""

    at: int
    command: Cause
    backfills: tuple[tuple[StartRepair, tuple[DependentTick, ...]], ...]
