"""Says that a task was started again without a failure of its own, which uses no retry."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.flow.elements import element_index
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import AttemptState
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.views import AttemptView
from grampus.storage.sqlite import Database

#: How many elements of a `map` are looked at, and how many of their repeated attempts.
MAX_ELEMENTS, MAX_REPEATED = 10_000, 1_000
_REPEATED = """
SELECT a.task, a.attempt, a.state, a.exit IS NOT NULL OR a.running != a.ended, a.error
FROM attempt b
CROSS JOIN attempt a ON a.run = b.run AND a.task = b.task AND a.attempt = b.attempt - 1
WHERE b.run = ? AND b.task >= ? AND b.task < ? AND b.attempt > 1 ORDER BY b.task, b.attempt LIMIT ?
"""


def describe_restarts(
    db: Database, run: str, graph: Graph, index: int, attempts: Sequence[AttemptView]
) -> str:
    """Returns a sentence or "". Sensors, services and drivers are made for starting again."""
    if graph.is_looking(index) or index in graph.endpoints or graph.task(index).dynamic == "driver":
        return ""
    rows = [(index, x.attempt, x.state, _has_run(x), x.error) for x in attempts[:-1]]
    if index in graph.maps:
        first = element_index(index, 0)
        end = min(first + MAX_ELEMENTS, element_index(index + 1, 0))
        rows = list(db.query(_REPEATED, (run, first, end, MAX_REPEATED)))
    if not (rows := [row for row in rows if _was_interrupted(*row[2:])]):
        return ""
    which, attempt, state, _, error = rows[-1]
    why = f"attempt {attempt} was {state.lower()}" + (f": {error}" if error else "")
    if which != index:
        others = len({row[0] for row in rows}) - 1
        more = f" and {others:,} more" if others else ""
        return f"started again for {graph.label(which)}{more}, because its {why}"
    return f"started again{f' {len(rows)} times, last' if rows[1:] else ','} because {why}"


def _has_run(attempt: AttemptView) -> bool:
    """One that was returned before its start has its end as `running`."""
    return attempt.exit is not None or attempt.running not in (None, attempt.ended)


def _was_interrupted(state: str, has_run: bool, error: str) -> bool:
    """A lost attempt may have run although its start was never reported."""
    if ReasonCode.TRY_CONTINUES.is_in(error):
        return False
    return state == AttemptState.LOST or (state == AttemptState.CANCELLED and has_run)
