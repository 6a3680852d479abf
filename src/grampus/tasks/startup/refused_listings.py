"""Fails a task that lists a folder above a closed one, which Landlock can't allow.

`glob` and `os.walk` hide the system's error, so the task would take the folder for empty.
"""

from __future__ import annotations

import json
import os
import sys
from contextlib import suppress
from functools import cache
from typing import Any

from grampus.tasks.reports.run_warnings import report_loss


@cache  # Python can't remove a hook.
def watch_listings(listed: str) -> None:
    """`listed` is a JSON list of the real paths of those folders."""
    folders = set(json.loads(listed))

    def on_event(event: str, arguments: tuple[Any, ...]) -> None:
        if event not in ("os.scandir", "os.listdir"):
            return
        with suppress(OSError, TypeError, ValueError):  # Such as for a file descriptor.
            if (folder := os.path.realpath(os.fsdecode(arguments[0] or "."))) in folders:
                report_loss(
                    f"it can't list {folder} on this worker, because it contains a restricted"
                    " folder, so a pattern such as *.csv finds nothing there. Keep shared files"
                    " in a subfolder"
                )

    sys.addaudithook(on_event)
