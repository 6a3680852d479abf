"""Finds the files that a reader has changed in its copy, which are dropped."""

from __future__ import annotations

import os

from grampus.datasets.entries import Entry, show_path
from grampus.datasets.listing import Found, list_folder
from grampus.datasets.progress import Meter, Progress
from grampus.datasets.reading import hash_file
from grampus.worker.datasets.database_logs import LOG_ENDINGS, database_of
from grampus.worker.datasets.versions import Opened

_LOGS = tuple(map(os.fsencode, LOG_ENDINGS))


def find_changes(folder: str, opened: Opened, lent_ns: int, progress: Progress) -> list[str]:
    """Returns the files that are new, changed or gone since the change time `lent_ns`. It blocks,
    and raises what `commit` does."""
    top, before = os.fsencode(folder), {entry.path: entry for entry in opened.files}
    listing = list_folder(
        top, before, (), Meter(progress, "listing"), has_limits=not opened.is_partitioned
    )
    now = {each.entry.path: each for each in listing if each.entry.kind != "folder"}
    changed = []
    for name in opened.deployed.shown:
        now.pop(os.fsencode(name), None)
        if not opened.deployed.is_unchanged(folder, name):
            changed.append(name)
    # Merely opening a database moves a log that its writer has left into it.
    logs = [path for path, entry in before.items() if path.endswith(_LOGS)]
    databases = (database_of(os.fsdecode(path)) for path in logs if before[path].size)
    ignored = {*logs, *map(os.fsencode, databases)}
    meter = Meter(progress, "reading", sum(entry.size for entry in before.values()))
    for path in (before.keys() | now.keys()) - ignored:
        found, old = now.get(path), before.get(path)
        if _is_scratch(path, found):
            continue
        if found is None or old is None or not _is_same(top, found, old, lent_ns, meter):
            changed.append(show_path(path))
    return sorted(set(changed) - opened.adapted)


def _is_scratch(path: bytes, found: Found | None) -> bool:
    is_empty_log = found is not None and path.endswith(_LOGS) and not found.entry.size
    return is_empty_log or path.endswith(b"-shm") or b"__pycache__" in path.split(b"/")


def _is_same(top: bytes, found: Found, old: Entry, lent_ns: int, meter: Meter) -> bool:
    new = found.entry
    if (new.kind, new.full_size, new.target) != (old.kind, old.full_size, old.target):
        return False
    if found.stamp is None:
        return True
    is_untouched = new.mtime_ns == old.mtime_ns and found.stamp.ctime_ns < lent_ns
    return is_untouched or hash_file(top, found, old, None, meter) == old.digests
