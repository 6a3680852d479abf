"""Finds what the five rules change for a definition that was published under the earlier ones.

Such a definition has no `data_rules`. Whatever would give its tasks other data has to keep its
meaning or fail, both in its runs and when its author publishes it again.
"""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.datasets.latest import LATEST, has_latest, latest_of, with_plain_names
from grampus.domain.flow.dataset_order import Usage, find_orders
from grampus.domain.flow.own_partitions import Dates, daily
from grampus.domain.flow.rules import FlowRules
from grampus.domain.templates.template import escape, is_template, texts_in
from grampus.domain.workflow import Python, StartWorkflow, Task, Wait, Workflow
from grampus.errors import Problem


def implied_dates(workflow: Workflow) -> list[Dates]:
    """Returns the dates for which rule 3 is checked in a run without one. The earlier rules hid
    later dates' partitions from any run that waited for a date."""
    actions = () if workflow.data_rules else (task.action for task in workflow.tasks)
    waits = any(isinstance(x, Wait) and x.after and not x.order_only for x in actions)
    return daily(workflow) if waits else []


def find_new_waits(workflow: Workflow) -> list[Problem]:
    """Returns a problem for each reader of `@latest` that waits for a writer of its own run only
    under the five rules."""
    tasks = workflow.tasks
    if not any(map(has_latest, tasks)) or any(task.dynamic for task in tasks):
        return []
    plain = tuple(map(with_plain_names, tasks))
    usages = {i: Usage(tuple(task.reads), tuple(task.writes)) for i, task in enumerate(plain)}
    new, kept = {}, set()
    for each in find_orders(FlowRules(plain), usages):
        is_written = each.dataset in plain[each.task].writes
        if each.dataset in latest_of(tasks[each.task]) and not is_written:
            new[each.task, each.writer] = each.dataset
        else:
            kept.add((each.task, each.writer))
    return [
        _describe_wait(tasks[reader].name, tasks[writer].name, dataset)
        for (reader, writer), dataset in new.items()
        if (reader, writer) not in kept
    ]


def _describe_wait(reader: str, writer: str, dataset: str) -> Problem:
    return Problem(
        f"{reader} reads {dataset}{LATEST} without waiting for {writer}, which writes it, but"
        f" readers now wait for the writers above them. To read what {writer} writes, give"
        f" {reader} `after: [{writer}]`. To go on without waiting, move {reader} above {writer}",
        field=f"tasks.{reader}.reads",
    )


def check_successor(earlier: Workflow, new: Workflow) -> Iterator[Problem]:
    """Yields what would mean something else in `new`, although its author has left it alone."""
    waits = find_new_waits(earlier)
    yield from (each for each in find_new_waits(new) if each in waits)
    kept = {task.name: set(_argument_texts(task)) for task in earlier.tasks}
    for task in (task for task in new.tasks if task.name in kept):
        for text in dict.fromkeys(filter(is_template, _argument_texts(task))):
            if escape(text) in kept[task.name] and text not in kept[task.name]:
                yield Problem(
                    f"the published version passes template({text[:100]!r}) with its braces, but"
                    f" templates are now filled in. To keep the braces, pass {text[:100]!r} without"
                    " template(). To confirm that it should be filled in, add a space inside the"
                    " braces",
                    field=f"tasks.{task.name}",
                )


def _argument_texts(task: Task) -> Iterator[str]:
    match task.action:
        case Python(args=values) | StartWorkflow(params=values):
            yield from texts_in([values, task.map])
