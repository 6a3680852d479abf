"""Reads the grid of a workflow: the states of all tasks in its newest runs.

Rows are names of tasks, because the tasks of two versions can differ.
"""

from __future__ import annotations

from grampus.domain.run import TaskState
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.overview.overview import BRIEF_COLUMNS
from grampus.ledger.runs.views import GridView, RunBriefView
from grampus.storage.sqlite import Database

#: Maximum number of runs, and of runs times tasks. The newest run is always complete.
MAX_RUNS = 200
MAX_CELLS = 20_000
#: A cell is in lower case if its task had more than one attempt.
LETTERS = {
    TaskState.WAITING: "W",
    TaskState.READY: "Y",
    TaskState.RUNNING: "R",
    TaskState.RETRYING: "E",
    TaskState.SUCCEEDED: "S",
    TaskState.FAILED: "F",
    TaskState.TIMED_OUT: "T",
    TaskState.CANCELLED: "C",
    TaskState.SKIPPED: "K",
    TaskState.UPSTREAM_FAILED: "U",
}
#: The version of the run has no such task.
NO_TASK = "-"


def read_grid(
    db: Database, graphs: GraphCache, workflow: str, limit: int, only: str
) -> GridView | None:
    """Returns at most `limit` runs, and fewer if they have many tasks. Returns None if the workflow
    is not published and has no runs. `only` is an SQL condition for the runs. Call it within one
    transaction."""
    rows = db.query(
        f"SELECT {BRIEF_COLUMNS}, version FROM run"
        f" WHERE workflow = ? AND {only} ORDER BY seq DESC LIMIT ?",
        (workflow, limit),
    )
    wanted = [(RunBriefView(*brief), version) for *brief, version in rows]
    return draw_grid(db, graphs, workflow, wanted)


def draw_grid(
    db: Database, graphs: GraphCache, workflow: str, wanted: list[tuple[RunBriefView, int]]
) -> GridView | None:
    """Does the same for given runs, each with its version of the workflow."""
    published = db.value("SELECT version FROM workflow WHERE name = ? AND deleted = 0", (workflow,))
    newest = None if published is None else graphs.get(db, workflow, published)
    # A dict keeps the order of insertion, so the tasks of the newest version are first.
    names = dict.fromkeys(newest.index if newest else ())
    runs: list[tuple[RunBriefView, Graph]] = []
    for run, version in wanted:
        graph = graphs.get(db, workflow, version)
        assert graph is not None
        more_names = names | dict.fromkeys(graph.index)
        if runs and len(more_names) * (len(runs) + 1) > MAX_CELLS:
            break
        names = more_names
        runs.append((run, graph))
    if newest is None and not runs:
        return None
    return GridView(
        tuple(names),
        tuple(run for run, _ in runs),
        tuple(_cells(db, run.id, graph, names) for run, graph in runs),
    )


def _cells(db: Database, run: str, graph: Graph, names: dict[str, None]) -> str:
    letters = [
        LETTERS[state] if attempts < 2 else LETTERS[state].lower()
        for state, attempts in db.query(
            "SELECT state, attempt FROM task_run WHERE run = ? ORDER BY idx", (run,)
        )
    ]
    found = graph.index
    return "".join(letters[found[name]] if name in found else NO_TASK for name in names)
