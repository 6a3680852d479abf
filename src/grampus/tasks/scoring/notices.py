"""Reports what scoring has left out or had to assume."""

from __future__ import annotations

import os
from contextlib import suppress

from grampus.tasks.reports.run_warnings import append_warning


def notice(text: str, label: str = "") -> None:
    """Adds a warning to the run, and prints it to stdout, which `grampus model score` follows."""
    print(label + text)
    if stream := os.environ.get("GRAMPUS_METRICS"):
        with suppress(OSError):  # The log still has it.
            append_warning(stream, text)
