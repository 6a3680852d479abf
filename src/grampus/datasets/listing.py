"""Lists what a folder contains, and refuses what a dataset can't hold."""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Mapping

from msgspec import Struct

from grampus.datasets.entries import (
    MAX_PATH,
    Entry,
    Kind,
    Totals,
    link_problem,
    parent_of,
    show_path,
)
from grampus.datasets.index import MAX_TIME, MIN_TIME
from grampus.datasets.progress import Meter
from grampus.datasets.scans import Stamp
from grampus.errors import TooLarge, UsageError
from grampus.system.portable import IS_WINDOWS

_JUNCTION = 0xA0000003
_SPECIAL = {stat.S_IFIFO: "a named pipe", stat.S_IFSOCK: "a socket"}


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
    top: bytes, base: Mapping[bytes, Entry], leave_out: Collection[bytes], meter: Meter
) -> list[Found]:
    """Returns the contents of `top` in the order of their paths. See `commit` for `leave_out`."""
    found: list[Found] = []
    totals, pending = Totals(), [b""]
    while pending:
        path = folder = pending.pop()
        try:
            with os.scandir(os.path.join(top, folder)) as items:
                for item in items:
                    path = folder + b"/" + item.name if folder else item.name
                    status = os.lstat(item.path)
                    if kind_of(status) == "folder":
                        pending.append(path)
                    elif path in leave_out:
                        continue
                    found.append(_describe(item.path, path, status, base))
                    if limit := totals.add(found[-1].entry):
                        raise TooLarge(
                            f"with {show_path(path)}, the folder has more than {limit}, which is"
                            " the limit of a dataset. Delete some files, or use several datasets"
                        )
                    meter.add(1)
        except OSError as error:
            raise unreadable(path, error) from None
    found.sort(key=lambda each: each.entry.path)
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


def _describe(
    full: bytes, path: bytes, status: os.stat_result, base: Mapping[bytes, Entry]
) -> Found:
    kind = kind_of(status)
    if len(path) > MAX_PATH:
        raise UsageError(
            f"the path {show_path(path[:100])}… is longer than {MAX_PATH:,} bytes. Shorten it"
        )
    if kind is None:
        what = _SPECIAL.get(stat.S_IFMT(status.st_mode), "a device")
        raise UsageError(
            f"{show_path(path)} is {what}, but a dataset holds only files, folders and links."
            " Remove it, or create it in another folder"
        )
    if kind == "link":
        return Found(Entry(path, kind, target=_read_link(full, path)))
    mode = _mode_on_windows(kind, base.get(path)) if IS_WINDOWS else status.st_mode & 0o777
    if kind == "folder":
        return Found(Entry(path, kind, mode))
    mtime = max(MIN_TIME, min(MAX_TIME, status.st_mtime_ns))
    return Found(Entry(path, kind, mode, mtime, status.st_size), Stamp.of(status))


def _read_link(full: bytes, path: bytes) -> bytes:
    target = os.readlink(full)
    if IS_WINDOWS:
        target = target.replace(b"\\", b"/")
    problem = link_problem(path, target)
    if IS_WINDOWS and b":" in target:
        problem = "is an absolute path"
    if problem:
        raise UsageError(
            f"{show_path(path)} is a link to {show_path(target[:200])}, which {problem}. Replace it"
            " with a copy, or with a direct relative link to something in the dataset"
        )
    return target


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
