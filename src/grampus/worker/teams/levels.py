"""Says how well a worker isolates teams, and what is missing."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.access.isolation import FILES, FULL, NONE
from grampus.worker.process.isolation.walls import MOUNTS

#: What teams can do before each version of Landlock's ABI.
_LANDLOCK_GAPS = {3: "truncate each other's files", 6: "signal each other", 9: "use all sockets"}
_NAMESPACES = "Allow user namespaces, and restart it with --containment pid-namespace"


class Level(NamedTuple):
    name: str
    gap: str


def find_level(method: str, why_not: str, *, is_root: bool, abi: int, gap: str | None) -> Level:
    """The first two are from the warden's `Ready`, and `gap` from `gaps.py`."""
    if not method:
        return Level(NONE, f"{why_not}. {_NAMESPACES}")
    if method != MOUNTS:
        more = "".join(f", and can {act}" for since, act in _LANDLOCK_GAPS.items() if abi < since)
        shared = f"teams share /tmp, terminals and cgroups, and can chmod all files{more}"
        return Level(FILES, f"it has no namespaces, so {shared}. {_NAMESPACES}")
    if is_root:
        return Level(FILES, "root's tasks can undo the mounts. Run it as an ordinary user")
    if gap is None:
        return Level(FILES, "it hasn't checked its folders yet")
    return Level(FILES if gap else FULL, gap)
