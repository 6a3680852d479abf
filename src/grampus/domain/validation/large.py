"""Looks for the most common mistakes in a large workflow, before it gets its canonical form.

All checks together take seconds for thousands of tasks. These take a fraction of that, and find
nothing that the others would accept.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from grampus.domain.graph import find_cycles, otherwise_named, templated_fields, with_edges
from grampus.domain.scalars.suggestions import did_you_mean, few_suggestions
from grampus.domain.templates.brace_checks import Names
from grampus.domain.templates.references import References, TemplateError
from grampus.domain.templates.template import references_in
from grampus.domain.validation.flow import check_references, cycle_problem
from grampus.domain.validation.size import json_size
from grampus.domain.validation.task import check_task
from grampus.domain.workflow import Task, Workflow
from grampus.errors import Problem

#: A workflow is large if its tasks have more bytes of JSON than these.
LARGE = 128 * 1024


def check_large(workflow: Workflow) -> Iterator[Problem]:
    """Yields the problems of the first of these checks that finds any: names of upstream tasks,
    cycles, templates. Yields nothing for a small workflow, whose problems are reported together."""
    tasks = {task.name: task for task in workflow.tasks}
    if len(tasks) < len(workflow.tasks) or json_size(workflow.tasks) <= LARGE:
        return
    params = dict.fromkeys(param.name for param in workflow.params)
    templates = _check_templates(tasks, params)
    for problems in (_check_upstream(tasks), _check_cycles(tasks), templates):
        if (first := next(problems, None)) is not None:
            yield first
            yield from problems
            return


def _check_upstream(tasks: Mapping[str, Task]) -> Iterator[Problem]:
    for task in tasks.values():
        for name in dict.fromkeys((*task.after, *sorted(otherwise_named(task)))):
            if name == task.name or name not in tasks:
                field = f"tasks.{task.name}.{'cleanup' if name == task.cleanup else 'after'}"
                if name == task.name:
                    yield Problem("the task comes after itself", field=field)
                else:
                    yield Problem(f"unknown task `{name}`{did_you_mean(name, tasks)}", field=field)


def _check_cycles(tasks: Mapping[str, Task]) -> Iterator[Problem]:
    yield from map(cycle_problem, find_cycles(tasks.values(), limit=1))


def _check_templates(tasks: Mapping[str, Task], params: Mapping[str, None]) -> Iterator[Problem]:
    """Yields problems of the tasks with a template that is invalid or has an unknown name."""
    place = {name: index for index, name in enumerate(tasks)}
    for task in tasks.values():
        with few_suggestions(0):  # `check_task` reports the errors of templates.
            found = _references(task)
        if found is None:
            yield from check_task(task, Names(params, place, task.map is not None))
        elif not all(
            params.keys() >= {*used.params} and tasks.keys() >= {*used.tasks} for used in found
        ):
            yield from check_references(with_edges(task, place), tasks, params)


def _references(task: Task) -> list[References] | None:
    """Returns the references of each field of a task; None if a template is invalid."""
    try:
        return [references_in(part.value) for part in templated_fields(task)]
    except TemplateError:
        return None
