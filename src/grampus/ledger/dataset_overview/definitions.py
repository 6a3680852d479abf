"""Reads what the published workflows declare about datasets."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Literal, NamedTuple

from grampus.domain.datasets.latest import written_by
from grampus.domain.datasets.options import dataset_in
from grampus.domain.graph import otherwise_named, topological_order
from grampus.domain.workflow import Score, StartWorkflow, Task, Workflow, read_workflow
from grampus.storage.sqlite import Database
from grampus.system.allowance import spend

Kind = Literal["dataset", "model", "service"]
_WITH_DATA = """
SELECT name, v.content FROM workflow w JOIN workflow_version v USING (name, version)
WHERE NOT w.deleted AND (instr(v.content, ?) OR instr(v.content, ?) OR instr(v.content, ?))
ORDER BY name
"""
_SIGNS = b'"writes":', b'"reads":', b'"type":"workflow"'


class Node(NamedTuple):
    kind: Kind
    name: str


class Edge(NamedTuple):
    source: Node
    target: Node


class Definitions:
    """The workflows that use datasets, or that start other workflows."""

    def __init__(self, db: Database) -> None:
        self.workflows = {name: read_workflow(text) for name, text in db.query(_WITH_DATA, _SIGNS)}

    def written(self, *tasks: Task) -> set[str]:
        return {name for task in self._with_started(tasks) for name in written_by(task)}

    def read(self, *tasks: Task) -> set[str]:
        return {dataset_in(key) for task in self._with_started(tasks) for key in task.reads}

    def _with_started(self, tasks: tuple[Task, ...]) -> Iterator[Task]:
        """Yields the tasks, and all tasks of their sub-workflows."""
        todo, seen = list(tasks), set[str]()
        while todo:
            yield (task := todo.pop())
            if isinstance(task.action, StartWorkflow) and task.action.name not in seen:
                seen.add(task.action.name)
                if started := self.workflows.get(task.action.name):
                    spend(len(started.tasks))
                    todo += started.tasks


def find_edges(workflow: Workflow) -> Iterator[Edge]:
    """A dataset comes from what its writer reads. A task that writes none passes its own sources on
    to the tasks after it, because they can get the data as its result."""
    passed_on: dict[str, set[Node]] = {}
    for task in topological_order(workflow.tasks):
        sources = {Node("dataset", dataset_in(key)) for key in task.reads}
        if isinstance(task.action, Score) and "{" not in task.action.model:
            sources.add(Node("model", task.action.model.partition("@")[0]))
        for name in (*task.after, *otherwise_named(task)):
            sources.update(passed_on.get(name, ()))
        spend(len(sources) * (1 + len(task.writes)))
        if not task.writes:
            passed_on[task.name] = sources
        for name in written_by(task):
            target = Node("dataset", name)
            yield from (Edge(source, target) for source in sources if source != target)
