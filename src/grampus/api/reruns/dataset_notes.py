"""Says in the plan of a rerun or backfill that datasets don't go back with it."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.access.visible import Visible
from grampus.domain.workflow import StartWorkflow, Task
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.story import listed


def find_written(queries: RunQueries, tasks: Iterable[Task], visible: Visible) -> list[str]:
    """Returns the datasets that tasks write, also through the workflows that they start."""
    names, seen, todo = set[str](), set[str](), list(tasks)
    while todo:
        task = todo.pop()
        names.update(task.writes)
        if isinstance(task.action, StartWorkflow) and task.action.name not in seen:
            seen.add(task.action.name)
            if visible.has(task.action.name) and (view := queries.workflow(task.action.name, None)):
                todo += view.definition.tasks
    return sorted(names)


def rerun_notes(written: list[str]) -> list[str]:
    if not written:
        return []
    return [
        f"This runs on top of the latest version of {_datasets(written)}, so a task that appends"
        " adds its rows again. To start from an earlier version, go back first:"
        f" grampus dataset put {written[0]} {written[0]}@VERSION"
    ]


def backfill_notes(written: list[str]) -> list[str]:
    if not written:
        return []
    return [
        f"The runs take turns writing {_datasets(written)}, each on top of the latest version. A"
        " cursor in it doesn't go back to their dates, and a task that appends adds its rows again."
    ]


def _datasets(names: list[str]) -> str:
    return f"{'dataset' if len(names) == 1 else 'datasets'} {listed(names)}"
