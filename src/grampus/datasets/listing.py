"""Lists what a folder contains, and refuses what a dataset can't hold."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from grampus.datasets.entries import (
    MAX_PATH,
    Entry,
    Kind,
    Totals,
    link_problem,
    parent_of,
    show_path,
)
from grampus.datasets.holes import find_holes
from grampus.datasets.index import MAX_TIME, MIN_TIME
from grampus.datasets.progress import Meter
from grampus.datasets.scans import Stamp
from grampus.domain.datasets.formats import FIRST_FORMAT, NEWEST_FORMAT
from grampus.domain.datasets.versions import MAX_BYTES
from grampus.errors import TooLarge, UsageError
from grampus.system.portable import IS_WINDOWS

_JUNCTION = 0xA0000003


class Found(Struct, frozen=True, gc=False):
    #: Without chunks.
    entry: Entry
    #: None unless it is a file.
    stamp: Stamp | None = None
    #: The bytes of a file that isn't in the folder. It has chunks, and no stamp.
    data: bytes | None = None


def kind_of(status: os.stat_result) -> Kind | None:
    if stat.S_ISREG(status.st_mode):
        return "file"
    if stat.S_ISLNK(status.st_mode) or getattr(status, "st_reparse_tag", 0) == _JUNCTION:
        return "link"
    return "folder" if stat.S_ISDIR(status.st_mode) else None


def list_folder(
    top: bytes,
    base: Mapping[bytes, Entry],
    leave_out: Collection[bytes],
    meter: Meter,
    *,
    format: int = NEWEST_FORMAT,
    shown: str = "",
    on_special: Callable[[bytes, os.stat_result], object] = lambda path, status: None,
    skips_folders: bool = False,
    has_limits: bool = True,
) -> list[Found]:
    """Returns the contents of `top` in the order of their paths. See `commit` for `leave_out`.
    `shown` is the path at which a task saw the folder. Sockets, pipes and devices only go to
    `on_special`. A folder of several partitions has no limits."""
    found: list[Found] = []
    #: The device and inode of each file that has several names.
    linked: dict[bytes, tuple[int, int]] = {}
    totals, pending = Totals(), [b""]
    while pending:
        path = folder = pending.pop()
        try:
            with os.scandir(os.path.join(top, folder)) as items:
                for item in items:
                    path = folder + b"/" + item.name if folder else item.name
                    status = os.lstat(item.path)
                    kind = kind_of(status)
                    if path in leave_out and (skips_folders or kind != "folder"):
                        continue
                    if kind == "folder":
                        pending.append(path)
                    if kind is None:
                        on_special(path, status)
                        continue
                    entry = describe(path, kind, status, base.get(path))
                    if kind == "link":
                        entry = replace(entry, target=_read_link(top, path, os.fsencode(shown)))
                    elif kind == "file" and format > FIRST_FORMAT:
                        entry = _with_holes(entry, item.path, status)
                        if status.st_nlink > 1:
                            linked[path] = status.st_dev, status.st_ino
                    found.append(Found(entry, Stamp.of(status) if kind == "file" else None))
                    if has_limits and (limit := totals.add(entry)):
                        raise TooLarge(
                            f"with {show_path(path)}, the folder has more than {limit}, which is"
                            " the limit of a dataset. Delete some files, or use several datasets"
                        )
                    meter.add(1)
        except OSError as error:
            raise unreadable(path, error) from None
    found.sort(key=lambda each: each.entry.path)
    _mark_hard_links(found, linked)
    _fill_holes(found)
    return _without_emptied(found, base, leave_out) if leave_out else found


def unreadable(path: bytes, error: OSError) -> UsageError:
    if path and isinstance(error, FileNotFoundError):
        return changed(path)
    advice = ". Change its permissions, or remove it" if isinstance(error, PermissionError) else ""
    return UsageError(f"{show_path(path) or 'the folder'} can't be read: {error.strerror}{advice}")


def changed(path: bytes) -> UsageError:
    return UsageError(
        f"{show_path(path)} changed while the folder was being read."
        " Stop the program that writes to it, and try again"
    )


def describe(path: bytes, kind: Kind, status: os.stat_result, before: Entry | None) -> Entry:
    """Returns an entry with only a mode, a time and a size."""
    if len(path) > MAX_PATH:
        raise UsageError(
            f"the path {show_path(path[:100])}… is longer than {MAX_PATH:,} bytes. Shorten it"
        )
    mtime = max(MIN_TIME, min(MAX_TIME, status.st_mtime_ns))
    if kind == "link":
        return Entry(path, kind, mtime_ns=mtime)
    mode = _mode_on_windows(kind, before) if IS_WINDOWS else status.st_mode & 0o777
    return Entry(path, kind, mode, mtime, status.st_size if kind == "file" else 0)


def _with_holes(entry: Entry, full: bytes, status: os.stat_result) -> Entry:
    if not (holes := find_holes(full, status)):
        return entry
    return replace(entry, size=entry.size - sum(hole.length for hole in holes), holes=holes)


def _fill_holes(found: list[Found]) -> None:
    """Earlier releases can't read holes, so a version that has room lists their zeros instead."""
    if sum(each.entry.full_size for each in found) <= MAX_BYTES:
        for at, each in enumerate(found):
            if each.entry.holes:
                entry = replace(each.entry, size=each.entry.full_size, holes=())
                found[at] = replace(each, entry=entry)


def _mark_hard_links(found: list[Found], linked: Mapping[bytes, tuple[int, int]]) -> None:
    first: dict[tuple[int, int], bytes] = {}
    for at, each in enumerate(found):
        path = each.entry.path
        if path in linked and (other := first.setdefault(linked[path], path)) != path:
            found[at] = replace(each, entry=replace(each.entry, same_as=other))


def _read_link(top: bytes, path: bytes, shown: bytes) -> bytes:
    target = os.readlink(os.path.join(top, path))
    if IS_WINDOWS:
        target = target.replace(b"\\", b"/")
    elif link_problem(path, target) and (inside := _follow(top, path, target, shown)) is not None:
        target = os.path.relpath(b"/" + inside, b"/" + parent_of(path))
    problem = link_problem(path, target)
    if IS_WINDOWS and b":" in target:
        problem = "is an absolute path"
    if problem:
        raise UsageError(
            f"{show_path(path)} is a link to {show_path(target[:200])}, which {problem}. Replace it"
            " with a copy, or with a direct relative link to something in the dataset"
        )
    return target


def _follow(top: bytes, path: bytes, target: bytes, shown: bytes) -> bytes | None:
    """Returns the path in the dataset to which an absolute or roundabout link leads, if any."""
    real = os.path.realpath(top)
    for root in filter(None, (shown, os.path.abspath(top), real)):
        if (target + b"/").startswith(root + b"/"):
            rest = target.removeprefix(root).lstrip(b"/")
            if b".." not in rest.split(b"/"):
                return rest
            target = os.path.join(real, rest)
            break
    with suppress(OSError):
        end = os.path.realpath(os.path.join(real, parent_of(path), target), strict=True)
        if (end + b"/").startswith(real + b"/"):
            return end[len(real) + 1 :]
    return None


def _mode_on_windows(kind: Kind, before: Entry | None) -> int:
    """Windows has no modes, so it keeps those that the dataset has."""
    if before is not None and before.kind == kind:
        return before.mode
    return 0o755 if kind == "folder" else 0o644


def _without_emptied(
    found: list[Found], base: Mapping[bytes, Entry], leave_out: Collection[bytes]
) -> list[Found]:
    """Drops the new folders that are only there for what is left out."""
    suspects: set[bytes] = set()
    for path in leave_out:
        while path and path not in suspects:
            suspects.add(path)
            path = parent_of(path)
    kept: list[Found] = []
    needed: set[bytes] = set()
    for each in reversed(found):
        path = each.entry.path
        if each.entry.kind != "folder" or path in needed or path in base or path not in suspects:
            kept.append(each)
            needed.add(parent_of(path))
    return kept[::-1]
