"""Warns about failures that a successful retry would otherwise hide."""

from __future__ import annotations

from grampus.worker.core.attempt import describe_exit
from grampus.worker.process.warden_messages import Ended

_CAUSES = {
    "timeout": "it timed out",
    "memory": "it ran out of memory",
    "stall": "it stalled",
    "lost": "it was lost",
}


def has_died(ended: Ended) -> bool:
    """Returns True if a process has ended badly, and nobody had cancelled it."""
    return ended.exit != 0 and (ended.cause == "exit" or ended.cause in _CAUSES)


def crash_warnings(ended: Ended, has_returned: bool) -> tuple[str, ...]:
    """Returns the warnings for an attempt that `has_died`. They don't quote its log, so that the
    elements of a `map` share one warning."""
    how = _CAUSES.get(ended.cause) or describe_exit(ended.exit)
    warnings = []
    if has_returned:
        warnings.append(
            f"its process failed after the function had returned ({how}), so any retry repeats"
            " finished work. Check what it writes for duplicates"
        )
    if ended.is_fork and ended.has_crashed:
        warnings.append(
            f"crashed after a warm start ({how}). If it works in a fresh process, set"
            " GRAMPUS_WARM = False in its module"
        )
    return tuple(warnings)
