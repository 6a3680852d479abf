"""Commands for attempts with booked resources."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.training.outcome import Cause, KeptFiles, Summary, Usage
from grampus.ledger.commands import Command
from grampus.ledger.runs.commands import ReportAttempt


class Placed(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Where a booked task, or one member of a gang, starts."""

    session: int
    #: UUIDs of its GPUs.
    gpus: tuple[str, ...] = ()
    #: `Register.address` and `Register.checkpoint_folder` of the worker.
    address: str = ""
    folder: str = ""


class StartBooked(Command, frozen=True, tag="start-booked"):
    """Starts the next attempt of a booked task: all members of a gang, or none.

    It makes the checks of StartAttempts. It also refuses a part of a gang, two members on one
    worker, another checkpoint folder, and shares of a GPU that add up to more than 1. Answer: the
    numbers `n` of the attempts in their worker sessions."""

    at: int
    epoch: int
    run: str
    index: int
    attempt: int
    #: In the order of their ranks. A task without `nodes` has one.
    members: tuple[Placed, ...]

    @property
    def tasks(self) -> list[tuple[int, int]]:
        """As in StartAttempts."""
        return [(self.index, self.attempt)]


class Preempt(Command, frozen=True, tag="preempt"):
    """Asks a live attempt of a preemptible task to end after its notice; for a member, its whole
    gang. Answer: False if it has ended or is ending already."""

    at: int
    epoch: int
    session: int
    n: int
    #: To what it gives way, such as `k3v9x2/train` or `the drain of w7`.
    for_whom: str


class ReportAttempt2(ReportAttempt, frozen=True, tag="report-2"):
    """Records a final state like ReportAttempt, with what else the worker knows about the end."""

    cause: Cause = ""
    usage: Usage | None = None
    summary: Summary | None = None
    files: KeptFiles | None = None
