"""Finds a workflow's pipeline: itself, and all that depends on it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from grampus.domain.datasets.latest import LATEST
from grampus.domain.datasets.options import uses_of
from grampus.domain.schedules.needs import find_dependencies
from grampus.domain.schedules.outdated import PARTITIONS, reach
from grampus.domain.schedules.schedule_names import schedules_of, workflow_of
from grampus.domain.workflow import StartWorkflow, Workflow
from grampus.ledger.links.queries import read_downstream
from grampus.ledger.runs.former_names import present_name
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version


def read_pipeline(queries: RunQueries, *workflows: str) -> set[str]:
    """Both the newest definitions count, and what earlier runs have used."""
    db, users = queries.database, defaultdict[str, set[str]](set)
    names = {name for (name,) in db.query("SELECT name FROM workflow WHERE deleted = 0")}
    for name in names:
        for definition in with_sub_workflows(queries, name):
            followed = {x for each in schedules_of(definition).values() for x in each.after}
            for used in followed | find_dependencies(definition)[0]:
                users[workflow_of(present_name(db, used))].add(name)
            for task in definition.tasks:
                for use in uses_of(task):
                    if use.is_write:
                        users[name].add(PARTITIONS + use.dataset)
                    elif use.dataset + LATEST not in task.reads:
                        users[PARTITIONS + use.dataset].add(name)
    linked = set[str]()
    for workflow in workflows:
        if workflow not in linked:
            linked |= read_downstream(db, workflow)
    return reach(linked, users) & names


def with_sub_workflows(queries: RunQueries, name: str) -> Iterator[Workflow]:
    """Yields the newest definition of a workflow, and of all that its tasks start."""
    names = [name]
    for each in names:
        if (workflow := newest_version(queries, each)) is not None:
            yield workflow
            for task in workflow.tasks:
                if isinstance(task.action, StartWorkflow) and task.action.name not in names:
                    names.append(task.action.name)
