"""Messages by which servers learn about each other's clocks and disks, and why one stops.

They are only sent to a server whose `Welcome` has `vitals`.
"""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

from grampus.domain.health.condition import Condition
from grampus.domain.health.disks import DiskSpace
from grampus.domain.health.files import FileReport
from grampus.domain.health.upkeep import UpkeepReport

#: Limit of `Stopping.reason`.
MAX_REASON = 280
#: Values of `Stopping.kind`: by a signal, because of damaged data, or after any other error.
PLANNED, DAMAGED, FAILED = "planned", "damaged", "failed"
#: The value of `Vitals.ledger` for an intact ledger. Every value but DAMAGED counts as that.
CHECKED = "checked"


class GetVitals(Struct, frozen=True, array_like=True, tag="get-vitals"):
    """Answered by `Vitals`."""

    #: The job that the server should start first: `backup`, `scrub`, or "" for none.
    start: str = ""


class Vitals(Struct, frozen=True, array_like=True, tag="vitals"):
    """The state of the answering server. Times are in ms."""

    #: The wall time of its machine, without any correction.
    now: int
    #: What it knows of other servers' clocks, by Raft id: how far each is ahead of `now` at least
    #: and at most, and how long ago that was measured.
    clocks: dict[int, tuple[int, int, int]] = {}
    #: True if it has found that its own clock disagrees with the majority.
    is_outvoted: bool = False
    applied: int = 0
    space: DiskSpace | None = None
    #: The median duration of recent syncs of its log.
    sync_ms: float | None = None
    #: True if it has checked `now` against an earlier trusted time, and has no doubt about it.
    vouches: bool = False
    upkeep: UpkeepReport | None = None
    #: The state of its ledger.
    ledger: str = ""
    #: The first of its health conditions, while another server lags and so can't read them.
    conditions: tuple[Condition, ...] | None = None
    #: None from earlier releases, and while its ledger is damaged.
    files: FileReport | None = None


class Stopping(Struct, frozen=True, array_like=True, tag="stopping"):
    """Says why the sender is about to exit."""

    kind: str
    reason: Annotated[str, Meta(max_length=MAX_REASON)] = ""
