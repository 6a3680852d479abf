"""Finds the tasks that succeeded on a worker shortly before it lost power, and words a warning."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.elements import task_index
from grampus.domain.run import RunState
from grampus.domain.run_warnings import MAX_WARNING_LENGTH
from grampus.domain.workflow import Http, Sleep, Wait
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries

#: How many tasks a warning names outside of its command.
_MAX_NAMED = 5
#: If more elements of a map are affected, the command reruns the whole map.
_MAX_ELEMENTS = 20

#: A cache hit started no process, and a task with a later attempt has run again.
_ATTEMPTS = """
SELECT a.run, a.task, a.session, a.n FROM session s CROSS JOIN attempt a ON a.session = s.id
WHERE s.boot = ?1 AND (s.name = ?2 OR s.folder = ?3 AND s.folder != '')
AND a.ended >= ?4 AND a.state = 'SUCCEEDED' AND a.cached_from = '' AND NOT EXISTS (
    SELECT 1 FROM attempt b WHERE b.run = a.run AND b.task = a.task AND b.attempt > a.attempt
)
ORDER BY a.run, a.ended, a.n
"""
_OWNER = "SELECT r.id, o.idx FROM origin o JOIN run r ON r.id = o.owner WHERE o.run = ?"


class RunWarning(NamedTuple):
    """A warning for the run of attempt `n`."""

    session: int
    n: int
    text: str


def read_unsynced_tasks(
    queries: RunQueries, worker: str, folder: str, boot: str, since: int
) -> list[RunWarning]:
    """Returns a warning for each run with tasks that succeeded there from `since` on."""
    by_run: dict[str, list[tuple[int, int, int]]] = {}
    for run, *attempt in list(queries.database.query(_ATTEMPTS, (boot, worker, folder, since))):
        by_run.setdefault(run, []).append(tuple(attempt))
    warnings = []
    for run, attempts in by_run.items():
        if (graph := _graph_of(queries, run)) is None:
            continue
        if writers := [each for each in attempts if _may_write(graph, each[0])]:
            text = _describe(queries, run, graph, [index for index, _, _ in writers], worker)
            warnings.append(RunWarning(*writers[0][1:], text))
    return warnings


def _graph_of(queries: RunQueries, run: str) -> Graph | None:
    found = queries.database.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
    return None if found is None else queries.graphs.get(queries.database, *found)


def _may_write(graph: Graph, index: int) -> bool:
    task = graph.task(index)
    if task.endpoint is not None or (graph.is_dynamic and index == DRIVER):
        return False
    return not isinstance(task.action, Http | Sleep | Wait)


def _describe(
    queries: RunQueries, run: str, graph: Graph, indexes: Sequence[int], worker: str
) -> str:
    labels = _labels(graph, indexes)
    named = ", ".join(labels[:_MAX_NAMED])
    if more := len(labels[_MAX_NAMED:]):
        named += f" and {more:,} more"
    they, them = ("it", "it") if len(labels) == 1 else ("they", "them")
    text = (
        f"worker {worker} lost power or crashed soon after {named} ended, so files that {they}"
        f" wrote there may be empty or incomplete. To rerun {them} once the run has ended: "
    )
    top, path = _find_top(queries, run)
    state = queries.database.value("SELECT state FROM run WHERE id = ?", (top,))
    latest = " --latest" if state in (RunState.CANCELLED, RunState.CANCELLING) else ""
    command = f"grampus run retry {top}{latest} --from {','.join(path + each for each in labels)}"
    if len(text + command) > MAX_WARNING_LENGTH:
        command = f"grampus run start --like {top} --fresh"
    return (text + command)[-MAX_WARNING_LENGTH:]


def _labels(graph: Graph, indexes: Sequence[int]) -> list[str]:
    """Returns the names for `--from`. The members of a gang can only run together."""
    by_task: dict[int, list[int]] = {}
    for index in indexes:
        by_task.setdefault(task_index(index), []).append(index)
    labels: list[str] = []
    for task, parts in by_task.items():
        is_whole = task in graph.gangs or (len(parts) > _MAX_ELEMENTS and not graph.is_dynamic)
        labels += map(graph.label, [task] if is_whole else sorted(parts))
    return labels


def _find_top(queries: RunQueries, run: str) -> tuple[str, str]:
    """Returns the outermost run, and the path from there to a sub-run, such as `etl/`."""
    path = ""
    while (owner := queries.database.one(_OWNER, (run,))) is not None:
        if (graph := _graph_of(queries, owner[0])) is None:
            break
        run, path = owner[0], f"{graph.label(owner[1])}/{path}"
    return run, path
