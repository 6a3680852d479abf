"""Adds a warning to the run of the attempt that this process belongs to.

A warning is a line in the attempt's metrics stream. That file exists only once it is used, outlives
the worker's process, and has its secrets masked. The worker reports the warnings when the attempt
ends.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from grampus.domain.tracking.metric_lines import LOSS_FIELD, WARNING_FIELD, WITHDRAWN_FIELD
from grampus.system.portable import BINARY

_APPEND = os.O_WRONLY | os.O_APPEND | os.O_CREAT | BINARY
#: Set while a suspended workflow function repeats what it has already warned about.
is_muted = False


def warn(text: str, stream: str | None = None) -> None:
    """Prints a warning to the task's log, and adds it to the run. `stream` is the path of the
    metrics stream; by default, `$GRAMPUS_METRICS`."""
    if is_muted:
        return
    with suppress(OSError, ValueError):
        print(f"grampus: {text}", file=sys.stderr)
    if path := stream or os.environ.get("GRAMPUS_METRICS"):
        with suppress(OSError):  # The log still has it.
            append_warning(path, text)


def report_loss(text: str) -> None:
    """Like `refuse`, for a process that can't end the attempt. The worker fails it at its end."""
    with suppress(OSError, ValueError):
        print(f"grampus: {text}", file=sys.stderr)
    if path := os.environ.get("GRAMPUS_METRICS"):
        with suppress(OSError):
            append_warning(path, text, LOSS_FIELD)


@contextmanager
def warn_if_killed(text: str) -> Iterator[None]:
    """Leaves a warning on the run unless the block finishes, even after SIGKILL."""
    path = os.environ.get("GRAMPUS_METRICS", os.devnull)
    with suppress(OSError):
        append_warning(path, text)
    yield
    with suppress(OSError):
        append_warning(path, text, WITHDRAWN_FIELD)


def append_warning(stream: str, text: str, field: str = WARNING_FIELD) -> None:
    """Appends a warning to a metrics stream. Raises OSError."""
    text = text.encode(errors="replace").decode()  # File names can contain surrogates.
    append_line(stream, {field: text})


def append_line(stream: str, fields: dict[str, object]) -> None:
    """Raises OSError."""
    descriptor = os.open(stream, _APPEND, 0o600)
    try:
        os.write(descriptor, json.dumps(fields).encode() + b"\n")
    finally:
        os.close(descriptor)
