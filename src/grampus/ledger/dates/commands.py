"""Commands about dates."""

from __future__ import annotations

from grampus.ledger.commands import Command


class AcceptTicks(Command, frozen=True, tag="accept-ticks"):
    """Marks the dates from `first` to `last` as done elsewhere."""

    at: int
    #: The full name of a schedule. Without `ticks`, it is a workflow.
    name: str
    first: int
    last: int
    #: Its planned ticks in that time. Without any, the two ends are as in `accepted_time`.
    ticks: tuple[int, ...]
    #: The subset of `ticks` for which another schedule of the workflow has yet to succeed.
    incomplete: tuple[int, ...] = ()
    #: True if it also settles failed runs between the ticks, which may be of any schedule.
    is_whole: bool = False
    #: The run that makes the workflow fail, if it is one of those.
    failed_run: str = ""
