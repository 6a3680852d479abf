"""Looks up which arguments of an attempt other code uses afterward, in its run or in the caller."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain, takewhile

from grampus.domain.flow.elements import element_number
from grampus.domain.later_uses import find_later_uses
from grampus.domain.run import Value
from grampus.domain.values.later_use import decode_uses, uses_for_call
from grampus.domain.workflow import Notebook, Python, Score, Shell, Sql, Task, Workflow
from grampus.ledger.calls.queries import read_later_uses
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries

_MAX_CACHED = 1_000


def may_lose_changes(workflow: Workflow, task: Task, inputs: Iterable[Value]) -> bool:
    if task.name in workflow.later_uses:
        return True
    if isinstance(task.action, Shell):  # Only pickles carry files.
        return any(each.encoding == "pickle" for each in inputs)
    return isinstance(task.action, Python) and bool(task.action.args or task.dynamic)


def has_later_readers(workflow: Workflow, task: Task) -> bool:
    """Returns True if a task that is declared later, or waits for this one, may read files."""
    if task.airflow or task.cleanup or not workflow.bundle:
        return False
    if task.dynamic == "called":
        return True  # Nobody knows yet what the function calls next.
    later = takewhile(lambda each: each.name != task.name, reversed(workflow.tasks))
    waiting = (each for each in workflow.tasks if task.name in each.after)  # YAML has any order.
    return any(
        isinstance(each.action, Python | Shell | Notebook | Sql | Score)
        for each in chain(later, waiting)
    )


class LaterUses:
    def __init__(self, queries: RunQueries) -> None:
        self._queries = queries
        self._of_params: dict[str, bytes] = {}
        self._of_tasks: dict[tuple[str, int, bytes], dict[str, bytes]] = {}

    def find(self, run: str, version: int, graph: Graph, index: int) -> bytes:
        """Returns `Invocation.later_uses` for a task or element."""
        task = graph.task(index)
        if task.dynamic == "called":
            return read_later_uses(self._queries, run, index)
        by_caller = self._by_caller(run) if graph.workflow.params else b""
        key = graph.workflow.name, version, by_caller
        if key not in self._of_tasks:
            if len(self._of_tasks) >= _MAX_CACHED:
                self._of_tasks.clear()
            self._of_tasks[key] = find_later_uses(graph.workflow, decode_uses(by_caller))
        return uses_for_call(self._of_tasks[key].get(task.name, b""), element_number(index) or 0)

    def _by_caller(self, run: str) -> bytes:
        if run not in self._of_params:
            if len(self._of_params) >= _MAX_CACHED:
                self._of_params.clear()
            self._of_params[run] = self._read_caller(run)
        return self._of_params[run]

    def _read_caller(self, run: str) -> bytes:
        row = self._queries.database.one(
            "SELECT r.id, r.workflow, r.version, o.idx FROM origin o JOIN run r ON r.id = o.owner"
            " WHERE o.run = ?",
            (run,),
        )
        if row is None or (graph := self._queries.graph(row[1], row[2])) is None:
            return b""
        return self.find(row[0], row[2], graph, row[3])
