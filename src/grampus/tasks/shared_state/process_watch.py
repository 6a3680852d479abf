"""What a process watches for all of its steps and batches."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from grampus.tasks.shared_state.cached_calls import CachedCalls
from grampus.tasks.shared_state.stale_results import StaleResults


class ProcessWatch(NamedTuple):
    calls: CachedCalls
    stale: StaleResults


#: None if the process has a single attempt without a batch, or shares its globals (`reuse=True`).
current: ProcessWatch | None = None


def start(folder: str, is_importing: Callable[[], bool] | None = None) -> ProcessWatch:
    """Call it before the project in `folder` is imported."""
    global current
    stale = StaleResults(folder)
    calls = CachedCalls(folder, is_importing or (lambda: not stale.is_in_step), stale.is_repeated)
    stale.watch_caches(calls)
    current = ProcessWatch(calls, stale)
    return current
