"""Finds the partitions that two ticks share only because the clocks have gone back.

`apply` knows no time zones, so the leader checks this when it assigns a writer.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from contextlib import suppress

from grampus.domain.scalars.time_zone import read_time_zone
from grampus.domain.schedules.window import Window
from grampus.errors import InvalidInput
from grampus.ledger.runs.dataset_flow.inputs import read_levels
from grampus.ledger.runs.dataset_rows import VersionKey, read_selectors
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import query_states
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import find_window
from grampus.ledger.runs.story import listed


def describe_repeated_hours(
    queries: RunQueries, graph: Graph, run: str, index: int
) -> Iterator[str]:
    """Yields a warning for each dataset in which a starting writer has such a partition."""
    db, names = queries.database, graph.partly_written(index)
    window = find_window(queries, run) if names else None
    if window is None or not (twins := _find_twins(window)):
        return
    top = read_levels(db, queries.graph, run, index)[-1].graph.workflow.name
    for name in names:
        writers: dict[str, set[int]] = {}
        key, selectors = VersionKey(name, "", 0), read_selectors(db, run, index, name)
        states = query_states(db, "p.workflow, p.date", "p.is_dated", key, selectors)
        for part, workflow, tick in states:
            if workflow == top and tick != window.end:
                writers.setdefault(part, set()).add(tick)
        # One that other ticks write too, such as a whole day, is meant to be shared.
        if shared := [f"{name}/{part}" for part, ticks in writers.items() if ticks <= twins]:
            yield (
                f"it writes {listed(shared)}, which another tick has written too: the clocks went"
                f" back in {window.tz}, so two hours have the same local time. To name hours in"
                " UTC, give the schedule `tz: UTC`. To keep local names, add %z to their format,"
                " as in strftime('%Y-%m-%dT%H%z'). Either way every name changes, so load the"
                " table again"
            )


def _find_twins(window: Window) -> set[int]:
    """Returns the other ticks that would have the same local `tick.start` or `tick.end`."""
    twins = set()
    with suppress(InvalidInput):  # This machine doesn't know the time zone.
        for ms in window.begin, window.end:
            local = datetime.datetime.fromtimestamp(ms // 1000, read_time_zone(window.tz))
            seconds = local.replace(fold=1 - local.fold).timestamp() - local.timestamp()
            twins.add(window.end + int(seconds) * 1000)
    return twins - {window.end}
