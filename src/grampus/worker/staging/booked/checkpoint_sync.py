"""Syncs the checkpoints of running attempts, and finds those that a power cut may have damaged.

Hardly any program syncs its checkpoints, so the worker does it every few seconds, and before it
reports the attempt. The file `FOLDER.synced` lists the files that have reached the disk. A file
that is missing there, and was written shortly before a power cut, is suspect. It stays as it is,
because it may be the only copy of days of work.
"""

from __future__ import annotations

import asyncio
import errno
import os
import stat
import time
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from pathlib import Path

import msgspec

SYNC_INTERVAL_S, FINAL_SYNC_TIMEOUT_S = 2.0, 120.0
#: After listing a folder, so many times that duration pass before the next round.
_PAUSE_FACTOR = 20
_MAX_NAMED = 3

#: Size, and modification time in ns, by relative path. Copies keep both.
_Versions = dict[str, tuple[int, int]]
#: Gets a wall time in ms: `PowerCuts.is_suspect`.
IsSuspect = Callable[[int], bool]


def sync_checkpoints(folder: Path, is_suspect: IsSuspect) -> float:
    """Syncs the files that have changed. Returns how many seconds it took to list the folder."""
    began = time.monotonic()
    known, found = _read_list(folder), _versions(folder)
    took = time.monotonic() - began
    synced = {name: version for name, version in found.items() if known.get(name) == version}
    for name in sorted(found.keys() - synced.keys()):
        if not is_suspect(found[name][1] // 1_000_000):
            with suppress(OSError):  # The task may have renamed it.
                _sync(folder / name)
                synced[name] = found[name]
    if synced != known:
        with suppress(OSError):
            _sync_folders(folder, synced.keys() - known.keys())
            _write_list(folder, synced)
    return took


def sync_copy(source: Path, draft: Path, target: Path) -> None:
    """Syncs a copy of `source` that is about to become `target`. Raises OSError."""
    names = _versions(draft)
    for name in names:
        _sync(draft / name)
    _sync_folders(draft, names)
    _write_list(target, _read_list(source))


def describe_suspects(folder: Path, is_suspect: IsSuspect) -> str:
    """Returns the warning for an attempt that resumes from this folder, or ""."""
    known = _read_list(folder)
    suspects = [
        f"{name} ({version[0]:,} bytes)"
        for name, version in sorted(_versions(folder).items())
        if known.get(name) != version and is_suspect(version[1] // 1_000_000)
    ]
    if not suspects:
        return ""
    named = ", ".join(suspects[:_MAX_NAMED])
    if more := len(suspects[_MAX_NAMED:]):
        named += f" and {more:,} more"
    return (
        "resumes from checkpoints that may be incomplete, because the machine lost power or crashed"
        f" right after they were written: {named}. If they are damaged, delete them from {folder}"
    )


async def keep_synced(
    folders: Callable[[], set[str]], sync: Callable[[str], Awaitable[float]]
) -> None:
    """Syncs the folders of the running attempts, until it is cancelled."""
    took = 0.0
    while True:
        await asyncio.sleep(max(SYNC_INTERVAL_S, _PAUSE_FACTOR * took))
        took = 0.0
        for folder in folders():
            took += await sync(folder)


def _versions(folder: Path) -> _Versions:
    found: _Versions = {}
    for parent, _, names in os.walk(folder):
        for path in (os.path.join(parent, name) for name in names):
            with suppress(OSError, UnicodeError):
                status = os.lstat(path)
                if stat.S_ISREG(status.st_mode):
                    name = os.path.relpath(path, folder)
                    name.encode()  # JSON can't hold other names.
                    found[name] = status.st_size, status.st_mtime_ns
    return found


def _read_list(folder: Path) -> _Versions:
    try:
        return msgspec.json.decode(Path(f"{folder}.synced").read_bytes(), type=_Versions)
    except (OSError, msgspec.DecodeError):
        return {}


def _write_list(folder: Path, versions: _Versions) -> None:
    # The members of a gang may write at the same time.
    draft = Path(f"{folder}.synced.{os.urandom(8).hex()}")
    try:
        draft.write_bytes(msgspec.json.encode(versions))
        _sync(draft)
        draft.rename(f"{folder}.synced")
    finally:
        draft.unlink(missing_ok=True)
    _sync(folder.parent)


def _sync_folders(folder: Path, names: Iterable[str]) -> None:
    for parent in {parent for name in names for parent in Path(name).parents}:
        _sync(folder / parent)


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno != errno.EINVAL:  # Some network file systems can't sync folders.
            raise
    finally:
        os.close(descriptor)
