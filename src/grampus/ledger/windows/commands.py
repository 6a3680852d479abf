"""The commands that give windows to new runs. The rules of `ledger.runs.commands` apply."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.schedules.window import Window
from grampus.ledger.backfills.commands import FireBackfill
from grampus.ledger.commands import Command
from grampus.ledger.dates.commands import AcceptTicks
from grampus.ledger.following.commands import FireFollower
from grampus.ledger.runs.commands import FireTick, SubmitRun
from grampus.ledger.runs.flow_commands import DecideTasks, SubmitPart


class NewWindow(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The window of a run that a command may create."""

    #: The new run, with the index None. For a sub-run: the run and the task that start it.
    run: str
    index: int | None
    window: Window


class WithWindows(Command, frozen=True, tag="with-windows"):
    """Applies `command`, and stores the windows of the runs that it has created. Answer: that of
    `command`.

    The end of a window becomes the tick of its run. That alone does not make it a run of a planned
    tick: `command` decides this."""

    at: int
    command: SubmitRun | SubmitPart | FireFollower | DecideTasks
    windows: tuple[NewWindow, ...]


class FireTickWindow(FireTick, frozen=True, tag="fire-tick-window"):
    """Also stores the window of the run."""

    window: Window


class FireBackfillWindow(FireBackfill, frozen=True, tag="fire-backfill-window"):
    """Also stores the window of the run."""

    window: Window


class AcceptWindows(AcceptTicks, frozen=True, tag="accept-windows"):
    """Also counts the windows of the ticks as covered."""

    #: Where the window of the first tick begins.
    start: int | None = None


class NoteTickRead(Command, frozen=True, tag="note-tick-read"):
    """Records that an attempt has read its tick from `context()`, so that its workflow is dated."""

    at: int
    session: int
    n: int
    has_window: bool


def with_window(command: SubmitRun | SubmitPart | FireFollower, window: Window) -> WithWindows:
    """Returns the command that creates the run of `command` with this window."""
    return WithWindows(command.at, command, (NewWindow(command.run, None, window),))
