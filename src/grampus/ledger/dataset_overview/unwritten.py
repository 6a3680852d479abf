"""Finds the partitions that failed dates have left unwritten. Later dates don't replace those."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

import msgspec

from grampus.domain.datasets.options import uses_of
from grampus.domain.datasets.partition_names import takes_all
from grampus.domain.datasets.selectors import SelectorError, render_uses
from grampus.domain.workflow import Workflow
from grampus.ledger.runs.failing import MAX_SEARCHED, NO_TRIAL
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import read_window
from grampus.system.allowance import ITEM, spend

#: How many of a workflow's unrepaired runs are examined.
MAX_RUNS = 20
_UNREPAIRED = f"""
SELECT id, run.tick, params FROM (
    SELECT id, seq, workflow, version, tick, params FROM run
    WHERE workflow = ?1 AND state = 'FAILED' ORDER BY seq DESC LIMIT {MAX_SEARCHED}
) run CROSS JOIN run_tick ON run_tick.run = run.id
WHERE NOT EXISTS (SELECT 1 FROM data WHERE name = ?1 AND data.tick = run.tick)
AND {NO_TRIAL} ORDER BY seq DESC LIMIT {MAX_RUNS}
"""
_WAS_WRITTEN = "SELECT 1 FROM dataset_partition WHERE name = ? AND line = '' AND part = ? LIMIT 1"


def find_unwritten(queries: RunQueries, workflow: Workflow) -> Iterator[tuple[str, str]]:
    """Yields each dataset that lacks a partition with a run that failed to write it, newest first.
    Only the names that follow from a run's tick and params are known."""
    db = queries.database
    uses = [
        use
        for task in workflow.tasks
        for use in uses_of(task)
        if use.writes_partitions and not takes_all(use.partitions)
    ]
    spend(MAX_RUNS * ITEM * bool(uses))
    for run, tick, params in db.query(_UNREPAIRED, (workflow.name,)) if uses else ():
        window = read_window(queries, run, workflow, tick)
        scope = {"tick": window.scope(), "params": msgspec.json.decode(params), "tasks": {}}
        for use in uses:
            with suppress(SelectorError):
                parts = render_uses([use], scope)[use.dataset]
                spend((10 + len(parts)) * ITEM)
                if not all(db.one(_WAS_WRITTEN, (use.dataset, part)) for part in parts):
                    yield use.dataset, run
