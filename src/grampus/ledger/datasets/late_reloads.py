"""Finds the runs by hand that stand for a date, although they began after the next one was due.

`apply` only knows which dates have run, because it can't compute a schedule's ticks. So the leader
checks this when it assigns a reader.
"""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.schedules.schedule import next_tick
from grampus.ledger.runs.dataset_flow.inputs import Input, Inputs, read_levels
from grampus.ledger.runs.dataset_rows import read_given, reader_index
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import read_shape
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version, read_tick_sources

_BEGAN_LATER = "SELECT tick FROM dataset_write WHERE name = ? AND top = ? AND tick > ? LIMIT 1"


def describe_late_reloads(queries: RunQueries, graph: Graph, run: str, index: int) -> Iterator[str]:
    """Yields a warning for each dataset of which a starting reader gets such a reload."""
    db, reader = queries.database, reader_index(graph, index)
    names = sorted(graph.task(index).reads.keys() - graph.latest_of(index))
    if not names:
        return
    levels = read_levels(db, queries.graph, run, reader)
    if not levels or not db.one("SELECT 1 FROM run_link WHERE run = ?", (levels[-1].run,)):
        return
    inputs = Inputs(db, levels)
    for name in names:
        given = read_given(db, run, reader, name)
        if given and read_shape(db, given):
            continue  # The names of the partitions say which date a load was for.
        for each in inputs.before.get(name, {}).values():
            if given and each.key.version <= given.version and _is_late(queries, each):
                yield (
                    f"it reads what run {each.top} wrote to {name}. That run was started by hand"
                    " when a later date was already due, so its data may belong to that date. To"
                    " reload exactly one date, start the load with --tick"
                )


def _is_late(queries: RunQueries, load: Input) -> bool:
    began = queries.database.value(_BEGAN_LATER, (load.key.name, load.top, load.tick))
    if began is None or (workflow := newest_version(queries, load.workflow)) is None:
        return False
    following = (next_tick(each.ticks, load.tick) for each in read_tick_sources(queries, workflow))
    return any(tick is not None and tick <= began for tick in following)
