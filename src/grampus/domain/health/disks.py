"""The conditions of a server's disk, in a cluster or on a single node."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.health.condition import Condition
from grampus.domain.scalars.size import describe_size

#: In a remedy, it comes before names that may be another team's.
LARGEST = ". The largest: "


class DiskSpace(Struct, frozen=True, array_like=True):
    #: Free bytes, and how many of them are reserved for the log and the ledger.
    free: int
    reserve: int
    #: True if a result or a file has lately been too large for the rest.
    has_refused: bool = False


def low_mark(reserve: int) -> int:
    """Returns the number of free bytes below which a disk counts as nearly full."""
    return reserve * 3 // 2


def low_disk(server: str, space: DiskSpace | None) -> list[Condition]:
    """Warns before the reserve is reached, because results are refused from there on."""
    if space is None:
        return []
    limit = low_mark(space.reserve)
    if space.has_refused or space.free <= space.reserve:
        cause = f"the disk of server {server} has no room for results and files"
    elif space.free < limit:
        cause = (
            f"server {server} has less than {describe_size(limit)} of free disk space. It refuses"
            f" large results below {describe_size(space.reserve)}, and stops when the disk is full"
        )
    else:
        return []
    remedy = "free some space on the disk of its data folder, delete old runs, or enlarge it"
    return [Condition("low_disk", server, cause, remedy)]


def slow_disk(server: str, sync_ms: int) -> Condition:
    return Condition(
        "slow_disk",
        server,
        f"the disk of server {server} is slow: a write takes {sync_ms / 1000:.1f} s",
        "check what else uses that disk (iostat -x 1) and the kernel's messages (dmesg), or move"
        " the data folder to a faster disk",
    )


def hanging_disk(server: str) -> Condition:
    return Condition(
        "hanging_disk",
        server,
        f"the disk of server {server} does not respond",
        "check that disk and the kernel's messages (dmesg). Don't restart the server: it continues"
        " by itself when its disk responds",
    )
