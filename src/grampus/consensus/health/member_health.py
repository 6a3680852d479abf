"""The health of one server, as another one sees it."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.health.disks import DiskSpace
from grampus.domain.health.files import FileReport
from grampus.protocol.vitals import Stopping


class MemberHealth(Struct, frozen=True):
    """What a member has recently said about itself."""

    #: As in `Vitals`.
    space: DiskSpace | None = None
    sync_ms: float | None = None
    #: See `ClusterClock.offsets`.
    clock_offset: int | None = None
    is_outvoted: bool = False
    lags: bool = False
    #: Why it has stopped, and how long ago.
    stop: Stopping | None = None
    stopped_ms: int = 0
    #: True while it only votes, because its ledger is damaged.
    is_repairing: bool = False
    files: FileReport | None = None
