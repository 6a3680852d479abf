"""Finds the runs that lend their place to runs of earlier ticks.

A run that waits for an earlier tick of its own workflow, and has nothing else to do, must not keep
the run of that tick in the queue. So it does not count for `max_active_runs`, `overlap` and the
`max_parallel` of a backfill against a run of an earlier tick. It goes on when there is room again.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from grampus.domain.workflow import Wait
from grampus.ledger.runs.gate import run_limit
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.gate import HAS_PLACE
from grampus.storage.sqlite import Database

FindGraph = Callable[[str, int], Graph | None]

_IDLE = """
SELECT r.id, r.tick, r.version, w.idx FROM run r JOIN work w ON w.run = r.id AND w.kind = 'wait'
WHERE r.workflow = ? AND r.state IN ('RUNNING', 'PAUSED')
    AND NOT EXISTS (SELECT 1 FROM work o WHERE o.run = r.id AND o.kind != 'wait')
    AND NOT EXISTS (SELECT 1 FROM task_run t WHERE t.run = r.id
        AND t.state IN ('READY', 'RUNNING', 'RETRYING'))
"""


class Lender(NamedTuple):
    run: str
    tick: int


def waits_for_own_workflow(graph: Graph, index: int) -> bool:
    """Returns True if a task waits for another tick of the workflow to which it belongs."""
    action = graph.task(index).action
    awaited = action.after if isinstance(action, Wait) else None
    return awaited is not None and awaited.partition("/")[0] == graph.workflow.name


def find_lenders(db: Database, find_graph: FindGraph, workflow: str) -> list[Lender]:
    """Returns the active runs of a workflow that only wait for its earlier ticks."""
    found = set[Lender]()
    for run, tick, version, index in list(db.query(_IDLE, (workflow,))):
        graph = find_graph(workflow, version)
        if graph is not None and waits_for_own_workflow(graph, index):
            found.add(Lender(run, tick))
    return sorted(found)


def lending_to(lenders: list[Lender], tick: int) -> set[str]:
    """Returns the runs that do not count against a run of this tick."""
    return {each.run for each in lenders if each.tick > tick}


def find_borrower(db: Database, find_graph: FindGraph, workflow: str, run: str) -> str | None:
    """Returns a run that has to end before `run` gets its place back, or None."""
    lenders = dict(find_lenders(db, find_graph, workflow))
    if run not in lenders:
        return None
    rows = db.query(
        "SELECT id, alone AND tick < ? AND started > (SELECT started FROM run WHERE id = ?)"
        f" FROM run WHERE workflow = ? AND {HAS_PLACE} ORDER BY seq",
        (lenders[run], run, workflow),
    )
    busy: dict[str, int] = {other: is_alone for other, is_alone in rows if other not in lenders}
    version = db.value("SELECT version FROM workflow WHERE name = ?", (workflow,))
    newest = find_graph(workflow, version)
    limit = None if newest is None else run_limit(newest)
    is_full = limit is not None and len(busy) >= limit
    return next((other for other, is_alone in busy.items() if is_full or is_alone), None)
