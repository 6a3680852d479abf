"""Copies the tree of an unpacked bundle, and detects whether such a tree was modified.

All files and folders of a tree get the same modification time, `UNMODIFIED_MTIME_NS`. Writing to a
file changes its time; creating, removing or renaming a file changes that of its folder. Files that
Python compiles do not count as a modification: `__pycache__` folders are created in advance and
their contents are ignored.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Iterator
from contextlib import suppress

from grampus.system.file_times import UNMODIFIED_MTIME_NS

_CACHE = "__pycache__"
#: Files by which a folder declares that it is a cache or a virtual environment.
_CACHE_MARKS = frozenset({"CACHEDIR.TAG", "pyvenv.cfg"})


class TreeModified(OSError):
    """The tree to be copied was modified after it was unpacked."""


def mark_unmodified(folder: str) -> None:
    """Prepares a tree that was just written for the detection of modifications."""
    with os.scandir(folder) as found:
        entries = list(found)
    if any(entry.name.endswith(".py") for entry in entries):
        with suppress(FileExistsError):
            os.mkdir(f"{folder}/{_CACHE}", 0o700)
    for entry in entries:
        if entry.is_dir(follow_symlinks=False):
            mark_unmodified(entry.path)
        else:
            os.utime(entry.path, ns=(UNMODIFIED_MTIME_NS, UNMODIFIED_MTIME_NS))
    os.utime(folder, ns=(UNMODIFIED_MTIME_NS, UNMODIFIED_MTIME_NS))


def is_top_unmodified(folder: str) -> bool:
    """Returns False if the folder is missing, or if an entry was added to it or removed."""
    try:
        return os.lstat(folder).st_mtime_ns == UNMODIFIED_MTIME_NS
    except OSError:
        return False


def is_unmodified(folder: str) -> bool:
    """Returns False if the tree was modified or cannot be read."""
    if not is_top_unmodified(folder):
        return False
    try:
        with os.scandir(folder) as entries:
            return all(map(_is_entry_unmodified, entries))
    except OSError:
        return False


def _is_entry_unmodified(entry: os.DirEntry[str]) -> bool:
    if entry.is_dir(follow_symlinks=False):
        return entry.name == _CACHE or is_unmodified(entry.path)
    return entry.stat(follow_symlinks=False).st_mtime_ns == UNMODIFIED_MTIME_NS


def subfolders(folder: str) -> list[str]:
    """Returns what to append to `folder` to get each folder of its tree, beginning with ""."""
    found = []
    for parent, names, _ in os.walk(folder):
        names[:] = [name for name in names if name != _CACHE]
        found.append(parent[len(folder) :])
    return found


def written_files(
    folder: str, source: str = "", *, with_links: bool = False, skipped: Collection[str] = ()
) -> Iterator[str]:
    """Yields the paths of the files that were created or changed in a tree, except in caches and in
    the `skipped` folders, which are relative. With the tree's `source`, it also finds files that
    were moved, or copied with their time."""
    has_source = os.path.isdir(source)
    for parent, names, files in os.walk(folder):
        is_cache = os.path.basename(parent) == _CACHE or not _CACHE_MARKS.isdisjoint(files)
        if is_cache or parent[len(folder) + 1 :] in skipped:
            names.clear()
            continue
        names.sort()
        if with_links:  # A bundle has none, so they are all new.
            yield from filter(os.path.islink, (f"{parent}/{name}" for name in (*names, *files)))
        for name in sorted(files):
            with suppress(OSError):
                status = os.lstat(f"{parent}/{name}")
                is_new = status.st_mtime_ns != UNMODIFIED_MTIME_NS or (
                    has_source and not os.path.lexists(f"{source}{parent[len(folder) :]}/{name}")
                )
                if stat.S_ISREG(status.st_mode) and is_new:
                    yield f"{parent}/{name}"


def copy(source: str, target: str) -> int:
    """Copies a tree to the new folder `target` and returns the number of its entries. Raises
    TreeModified, OSError."""
    try:
        changed = os.lstat(source).st_mtime_ns
    except FileNotFoundError:  # Somebody has removed it, to get room on the disk.
        raise TreeModified(source) from None
    if changed != UNMODIFIED_MTIME_NS:
        raise TreeModified(source)
    os.mkdir(target, 0o700)
    count = 0
    with os.scandir(source) as entries:
        for entry in entries:
            path = f"{target}/{entry.name}"
            if entry.name == _CACHE:
                _link_all(entry.path, path)
            elif entry.is_dir(follow_symlinks=False):
                count += copy(entry.path, path)
            else:
                _copy_file(entry.path, path)
            count += 1
    os.utime(target, ns=(UNMODIFIED_MTIME_NS, UNMODIFIED_MTIME_NS))
    return count


def is_modified_at(folder: str, paths: set[str]) -> bool:
    """Returns True if a tree was modified at any of these paths, which start with "/"."""
    parents = {path.rpartition("/")[0] for path in paths}
    return not all(is_top_unmodified(folder + path) for path in paths | parents)


def repair(source: str, target: str, paths: set[str]) -> None:
    """Restores these paths of a copy, which start with "/". Raises TreeModified, OSError."""
    # All sources have the same time, so Python wouldn't notice a stale compiled file.
    compiled = {f"{path.rpartition('/')[0]}/{_CACHE}" for path in paths if path.endswith(".py")}
    restored: list[str] = []
    for path in sorted(paths | compiled, key=lambda path: path.split("/")):
        if restored and path.startswith(f"{restored[-1]}/"):
            continue
        restored.append(path)
        parent, _, name = path.rpartition("/")
        if not is_top_unmodified(source + parent):
            raise TreeModified(source)
        if os.path.isdir(target + path) and not os.path.islink(target + path):
            remove(target + path)
        with suppress(FileNotFoundError):
            os.unlink(target + path)
        if os.path.isdir(source + path):
            (_link_all if name == _CACHE else copy)(source + path, target + path)
        elif os.path.exists(source + path):
            _copy_file(source + path, target + path)
        os.utime(target + parent, ns=(UNMODIFIED_MTIME_NS, UNMODIFIED_MTIME_NS))


def remove(folder: str) -> None:
    """Removes a tree, including read-only folders such as caches of packages. Ignores errors."""
    import shutil  # Imported late: each fork of a shim would have to map its memory.

    shutil.rmtree(folder, ignore_errors=True)
    for parent, names, _ in os.walk(folder):
        for path in (parent, *(f"{parent}/{name}" for name in names)):
            if not os.path.islink(path):
                with suppress(OSError):
                    os.chmod(path, 0o700)
    shutil.rmtree(folder, ignore_errors=True)


def _link_all(source: str, target: str) -> None:
    """Links compiled files instead of copying them, because Python replaces such files and never
    modifies them. If a link cannot be created, the module is compiled again."""
    os.mkdir(target, 0o700)
    with os.scandir(source) as entries, suppress(OSError):
        for entry in entries:
            os.link(entry.path, f"{target}/{entry.name}")


def _copy_file(source: str, target: str) -> None:
    read = os.open(source, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        found = os.fstat(read)
        if found.st_mtime_ns != UNMODIFIED_MTIME_NS:
            raise TreeModified(source)
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
        write = os.open(target, flags, found.st_mode & 0o700)
        try:
            at = 0
            while at < found.st_size:
                at += os.sendfile(write, read, at, found.st_size - at)
            os.utime(write, ns=(UNMODIFIED_MTIME_NS, UNMODIFIED_MTIME_NS))
        finally:
            os.close(write)
    finally:
        os.close(read)
