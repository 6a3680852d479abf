"""Commands of the leader about deadlines. The rules of `ledger.runs.commands` apply here.

The leader computes moments and ticks, because `apply` knows no time zones. `apply` decides whether
a workflow or a run is late.
"""

from __future__ import annotations

from grampus.ledger.commands import Command


class PlanDeadline(Command, frozen=True, tag="plan-deadline"):
    """Sets the next moment by which a workflow has to be done, without deciding about an earlier
    one. Compare-and-set on `last`. Answer: "planned"."""

    at: int
    epoch: int
    workflow: str
    version: int
    #: The moment that is stored now; None if the version is new.
    last: int | None
    moment: int | None


class PassDeadline(Command, frozen=True, tag="pass-deadline"):
    """Decides whether a workflow was done by `moment`, which has passed, and sets the next one.
    Compare-and-set on `moment`. Answer: "done", "late", or "open" if nothing was expected."""

    at: int
    epoch: int
    workflow: str
    version: int
    moment: int
    #: The newest planned tick before `moment`; for a workflow without a schedule, the previous
    #: moment. None if there is none.
    tick: int | None
    next_moment: int | None
    #: Difference between local time and UTC at `moment`, in ms. Only texts use it.
    offset: int


class PassRunDeadline(Command, frozen=True, tag="pass-run-deadline"):
    """Reports that a run exceeds its maximum duration. Compare-and-set on `due`. Answer: "late"."""

    at: int
    epoch: int
    run: str
    due: int
    #: As in PassDeadline.
    offset: int
