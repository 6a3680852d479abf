"""Commands about links."""

from __future__ import annotations

from msgspec import Struct

from grampus.ledger.commands import Command


class FoundLink(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The task `index` of a run has used the ticks of `used` from `first` to `last`."""

    run: str
    #: None if the run followed `used`.
    index: int | None
    used: str
    first: int
    last: int


class EarlierLink(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A link of a run from before this version."""

    link: FoundLink
    #: One of the ticks that has succeeded since the run used it, or None.
    changed: int | None = None
    #: False if the runs that would show such a change have been deleted.
    is_known: bool = True


class LinkWait(Command, frozen=True, tag="link-wait"):
    """Records what a wait has used, or is still waiting for. It precedes its `DecideWaits`, and
    does nothing once the wait has ended."""

    at: int
    link: FoundLink
    #: As in `WaitDecision`.
    opened: int
    warning: str = ""
    #: False while it goes on. A user may end it, and then the run has done without those ticks.
    is_over: bool = True


class CloseLink(Command, frozen=True, tag="close-link"):
    """Sets the period that a run of a schedule with `per` has used. `apply` can't compute it,
    because it knows no time zones."""

    at: int
    run: str
    first: int
    last: int


class CloseLinks(CloseLink, frozen=True, tag="close-links"):
    """For a run that has used other ticks of some of the workflows that it follows."""

    others: dict[str, tuple[int, int]]


class FillLinks(Command, frozen=True, tag="fill-links"):
    """Records the links of the runs from before this version whose `seq` is at least `reached` and
    less than `below`. Compare-and-set on `below`. With a `reached` of 0, that work is done."""

    at: int
    below: int
    reached: int
    links: tuple[EarlierLink, ...]


class AcceptDates(Command, frozen=True, tag="accept-dates"):
    """Marks outdated ticks as current, without running them."""

    at: int
    #: The full name of a schedule.
    name: str
    ticks: tuple[int, ...]
    #: The revision at which the user saw them. What has changed since stays outdated.
    revision: int
    #: Ticks, each with a name that it has used and that is still outdated itself.
    overruled: tuple[tuple[int, str], ...]
