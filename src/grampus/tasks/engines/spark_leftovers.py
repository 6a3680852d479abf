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
    executable, and those from an archive keep their older times."""
    for folder in Path(work).glob("*/*"):
        for path in islice(folder.rglob("*"), _MAX_ENTRIES):
            name = os.fsencode(path.relative_to(folder)).decode(errors="replace")
            if name.startswith(_SPARK_PREFIXES) or "__pycache__" in name:
                continue
            with suppress(OSError):
                status = path.lstat()
                if status.st_mode & stat.S_IXUSR or _is_unpacked(status, since):
                    continue
                if status.st_size:
                    return name
    return ""


def _is_unpacked(status: os.stat_result, since: float) -> bool:
    """An archive may be newer than the cluster, but most have their times in whole seconds."""
    is_rounded = status.st_mtime.is_integer() and status.st_mtime != status.st_ctime
    return is_rounded or status.st_mtime <= since
