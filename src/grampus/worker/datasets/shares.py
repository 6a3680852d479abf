"""Decides which readers share a copy, and checks that copy without changing it."""

from __future__ import annotations

import os
from fnmatch import fnmatch
from pathlib import Path
from typing import NamedTuple

from grampus.datasets.listing import Found, list_folder
from grampus.datasets.progress import Meter, Progress
from grampus.datasets.reading import hash_file
from grampus.domain.workflow import Task
from grampus.errors import UsageError
from grampus.worker.datasets.versions import Opened


class Share(NamedTuple):
    #: Equal for all readers that have to see the same.
    key: object
    #: What the first reader has opened.
    opened: Opened
    listing: list[Found]

    def is_intact(self, folder: Path, progress: Progress) -> bool:
        """Reads all its bytes, so it blocks."""
        top, opened = bytes(folder), self.opened
        stored = {x.path: x for x in opened.files if x.name not in opened.adapted and x.size}
        meter = Meter(progress, "reading", sum(entry.size for entry in stored.values()))
        try:
            if list_copy(folder, progress) != self.listing:
                return False
            for found in self.listing:
                if (entry := stored.get(found.entry.path)) is not None:
                    if (
                        hash_file(top, Found(entry, found.stamp), None, None, meter)
                        != entry.digests
                    ):
                        return False
            shown = set(opened.deployed.shown) - opened.adapted
            return all(opened.deployed.is_unchanged(str(folder), path) for path in shown)
        except (UsageError, OSError):
            return False


def list_copy(folder: Path, progress: Progress) -> list[Found] | None:
    try:
        return list_folder(bytes(folder), {}, (), Meter(progress, "listing"), has_limits=False)
    except UsageError:
        return None


def can_share(task: Task, folder: str) -> bool:
    """`folder` is that of a read-only dataset. The worker collects `files` outside the attempt's
    mounts, so it only finds them in a copy that is in the working directory."""
    return not any(_may_reach(os.path.join(task.cwd or "", each), folder) for each in task.files)


def _may_reach(pattern: str, folder: str) -> bool:
    for step, name in zip(os.path.normpath(pattern).split("/"), folder.split("/"), strict=False):
        if step in ("", ".") or "**" in step or "{{" in step:
            return True
        if step != name and not fnmatch(name, step):
            return False
    return True
