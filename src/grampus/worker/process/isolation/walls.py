"""The one list of paths that both ways of isolation enforce."""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

#: How a warden isolates teams. With "", it can't.
MOUNTS, LANDLOCK = "mounts", "landlock"
#: Takes the source, the target, the type of file system, flags and options.
Mount = Callable[[bytes, bytes, bytes | None, int, bytes | None], None]


class Walls(Struct, frozen=True, array_like=True):
    """Paths are absolute, and the longest one that fits decides. All others stay as they are."""

    #: The folder with the files of the team's slots.
    slots: str
    closed: tuple[str, ...]
    read_only: tuple[str, ...]
    writable: tuple[str, ...]
    #: Only with mounts: each of the team's folders, and the machine's folder that it replaces.
    replacing: tuple[tuple[str, str], ...] = ()
    #: Inodes and times of change. A shim's walls miss what is created or replaced after its start.
    inodes: tuple[int, ...] = ()
    #: Only with mounts: a folder of the machine, and the other path at which the team can read it.
    moved: tuple[tuple[str, str], ...] = ()


class HiddenPaths(Struct, frozen=True):
    """The short list for work without a team, as absolute paths."""

    hidden: tuple[str, ...] = ()
    #: What stays visible within the hidden folders.
    kept: tuple[str, ...] = ()
    #: More folders to hide, which have to be created first.
    created: tuple[str, ...] = ()


def is_within(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")
