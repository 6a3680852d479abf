"""Finds files that Java executors have written to their own working directories.

Spark fetches its JARs into those directories, so they can't be the task's folder.
"""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from itertools import islice
from pathlib import Path

_SPARK_PREFIXES = ("stdout", "stderr", "fetchFileTemp", "resource-executor-", ".")
_MAX_ENTRIES = 20_000


def find_leftover(work: str, since: float) -> str:
    """`work` has a folder for each application and executor. Spark makes the files that it fetches
    executable, and `GrampusPlugin.java` marks the archives that it unpacks."""
    for folder in Path(work).glob("*/*"):
        for path in islice(folder.rglob("*"), _MAX_ENTRIES):
            name = os.fsencode(path.relative_to(folder)).decode(errors="replace")
            if name.startswith(_SPARK_PREFIXES) or "__pycache__" in name:
                continue
            if os.path.exists(f"{folder}/.archive-{path.relative_to(folder).parts[0]}"):
                continue
            with suppress(OSError):
                status = path.lstat()
                if not status.st_mode & stat.S_IXUSR and status.st_size and status.st_mtime > since:
                    return name
    return ""
