"""Copies and repairs the tree of an unpacked bundle, and finds what an attempt has written there.

The top of a tree has the time `UNMODIFIED_MTIME_NS`, and all that is below has a deployed time (see
`own_changes`). Another time shows a change, but such a one proves nothing, because `cp -p` keeps it
(see `staging/checks`). Files that Python compiles do not count as a change: `__pycache__` folders
are created in advance.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Iterator
from contextlib import suppress

from grampus.system.file_times import UNMODIFIED_MTIME_NS
from grampus.system.own_changes import differs_from, is_deployed_time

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
        return is_deployed_time(os.lstat(folder).st_mtime_ns)
    except OSError:
        return False


def is_unmodified(folder: str) -> bool:
    """Returns False if a time shows that the tree was modified, or if it cannot be read."""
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
    return is_deployed_time(entry.stat(follow_symlinks=False).st_mtime_ns)


def written_files(
    folder: str,
    source: str = "",
    *,
    with_links: bool = False,
    skipped: Collection[str] = (),
    touched: Collection[str] | None = None,
) -> Iterator[str]:
    """Yields the paths of the files that were created or changed in a tree, except in caches and in
    the `skipped` folders, which are relative. With the tree's `source`, it also finds files that
    were moved, or copied with their time. If it is known which paths were `touched`, only those are
    compared with it; they start with "/"."""
    places = ("",) if touched is None else tuple(f"{path}/" for path in touched)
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
                path = f"{parent[len(folder) :]}/{name}"
                original = source + path if has_source and f"{path}/".startswith(places) else ""
                if stat.S_ISREG(status.st_mode) and differs_from(original, folder + path, status):
                    yield folder + path


def deleted_files(
    folder: str, source: str, skipped: Collection[str], touched: Collection[str] | None
) -> Iterator[str]:
    """Yields the relative paths of the files that a copy of `source` has lost. The other arguments
    are as for `written_files`."""
    places = ("",) if touched is None else tuple(f"{path}/" for path in touched)
    for parent, names, files in os.walk(source):
        if os.path.basename(parent) == _CACHE or parent[len(source) + 1 :] in skipped:
            names.clear()
            continue
        for name in files:
            path = f"{parent[len(source) :]}/{name}"
            if f"{path}/".startswith(places) and not os.path.lexists(folder + path):
                yield path[1:]


def copy(source: str, target: str) -> None:
    """Copies a tree to the new folder `target`. Raises TreeModified, OSError."""
    try:
        changed = os.lstat(source).st_mtime_ns
    except FileNotFoundError:  # Somebody has removed it, to get room on the disk.
        raise TreeModified(source) from None
    if not is_deployed_time(changed):
        raise TreeModified(source)
    os.mkdir(target, 0o700)
    with os.scandir(source) as entries:
        for entry in entries:
            path = f"{target}/{entry.name}"
            if entry.name == _CACHE:
                _copy_compiled(entry.path, path)
            elif entry.is_dir(follow_symlinks=False):
                copy(entry.path, path)
            else:
                _copy_file(entry.path, path)
    os.utime(target, ns=(changed, changed))


def repair(source: str, target: str, paths: set[str]) -> None:
    """Restores these paths of a copy, which start with "/". Raises TreeModified, OSError."""
    # Sources can have the same time, so Python might not notice a stale compiled file.
    compiled = {f"{path.rpartition('/')[0]}/{_CACHE}" for path in paths if path.endswith(".py")}
    compiled |= {path.rpartition("/")[0] for path in paths if f"/{_CACHE}/" in path}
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
            if name == _CACHE:
                os.mkdir(target + path, 0o700)
            else:
                copy(source + path, target + path)
        elif os.path.exists(source + path):
            _copy_file(source + path, target + path)
        changed = os.lstat(source + parent).st_mtime_ns
        os.utime(target + parent, ns=(changed, changed))


def remove(folder: str) -> None:
    """Removes a tree, including read-only folders such as caches of packages. Ignores errors."""
    import shutil  # Imported late: each fork of a shim would have to map its memory.

    if os.path.islink(folder):  # `os.walk` would follow it.
        return
    shutil.rmtree(folder, ignore_errors=True)
    for parent, names, _ in os.walk(folder):
        for path in (parent, *(f"{parent}/{name}" for name in names)):
            if not os.path.islink(path):
                with suppress(OSError):
                    os.chmod(path, 0o700)
    shutil.rmtree(folder, ignore_errors=True)


def _copy_compiled(source: str, target: str) -> None:
    """Python compiles a module again if its file can't be copied."""
    os.mkdir(target, 0o700)
    for name in os.listdir(source):
        with suppress(OSError):
            _copy_file(f"{source}/{name}", f"{target}/{name}")


def _copy_file(source: str, target: str) -> None:
    read = os.open(source, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        found = os.fstat(read)
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
        write = os.open(target, flags, found.st_mode & 0o700)
        try:
            at = 0
            while at < found.st_size and (sent := os.sendfile(write, read, at, found.st_size - at)):
                at += sent
            os.utime(write, ns=(found.st_mtime_ns, found.st_mtime_ns))
        finally:
            os.close(write)
    finally:
        os.close(read)
