"""Points out the readers with `@latest` in the plan of a repair, which can't make them right."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from grampus.domain.access.visible import Visible
from grampus.domain.datasets.latest import LATEST
from grampus.domain.datasets.options import uses_of
from grampus.domain.schedules.needs import find_dependencies
from grampus.domain.workflow import StartWorkflow
from grampus.ledger.datasets.users import find_users
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.story import listed

_MAX_NOTES = 10


def describe_latest_readers(
    queries: RunQueries, workflows: Iterable[str], visible: Visible
) -> list[str]:
    """Covers the datasets that the workflows or their sub-workflows write or read."""
    todo, seen, datasets = set(workflows), set[str](), set[str]()
    while todo:
        seen.add(name := todo.pop())
        workflow = newest_version(queries, name) if visible.has(name) else None
        for task in workflow.tasks if workflow else ():
            datasets.update(use.dataset for use in uses_of(task))
            if isinstance(task.action, StartWorkflow) and task.action.name not in seen:
                todo.add(task.action.name)
    notes = [text for name in sorted(datasets) for text in _describe(queries, name, visible)]
    if more := len(notes[_MAX_NOTES:]):
        notes[_MAX_NOTES:] = [f"There are {more:,} more readers with {LATEST}."]
    return notes


def _describe(queries: RunQueries, dataset: str, visible: Visible) -> Iterator[str]:
    key = dataset + LATEST
    for user in find_users(queries, dataset, visible):
        if user.writes or (workflow := newest_version(queries, user.workflow)) is None:
            continue
        if not (tasks := [task.name for task in workflow.tasks if key in task.reads]):
            continue
        # What it waits for or follows can still outdate it.
        never = "" if find_dependencies(workflow)[0] else "a correction never outdates it, and "
        yield (
            f"{user.workflow} reads {key} in {listed(tasks)}, so {never}a rerun of an old date gets"
            " today's data."
        )
