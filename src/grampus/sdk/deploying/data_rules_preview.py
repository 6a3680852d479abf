"""Says what the data rules of `format: 3` would change for the workflows of a project."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from grampus.domain.datasets.latest import LATEST, written_by
from grampus.domain.datasets.options import uses_of
from grampus.domain.flow.own_partition_advice import DatedRead
from grampus.domain.flow.own_partitions import Dates, daily, unexplained_reads
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.templates.template import is_template, texts_in
from grampus.domain.validation.dated_reads import (
    find_known_dates,
    find_written_examples,
)
from grampus.domain.workflow import Python, StartWorkflow, Task, Wait, Workflow


def list_changes(before: Sequence[Workflow], after: Sequence[Workflow]) -> dict[str, list[str]]:
    """Returns the changes by workflow. `before` has the workflows as format 2 loads them."""
    old = {each.name: each for each in before}
    dates = find_known_dates(after, lambda name: None)
    read = {use.dataset for each in after for task in each.tasks for use in uses_of(task)}
    examples = find_written_examples(after, read)
    written = {name for each in after for task in each.tasks for name in written_by(task)}
    return {
        each.name: [
            *_refused_reads(each, dates.get(each.name), examples, written),
            *_newest_states(each, examples, written),
            *_new_waits(each),
            *_runs_by_hand(each),
            *_filled_templates(old.get(each.name, each), each),
        ]
        for each in after
        if each.data_rules and not old.get(each.name, Workflow("", ())).data_rules
    }


def _refused_reads(
    workflow: Workflow, dates: list[Dates] | None, examples: Mapping[str, str], written: set[str]
) -> Iterator[str]:
    for task in workflow.tasks:
        for name in unexplained_reads(task):
            if name in written and name not in examples:
                continue  # It isn't partitioned.
            check = DatedRead.of(
                workflow, task, name, dates or daily(workflow), examples.get(name, "")
            )
            if text := check.refusal():
                where = "" if dates else " in runs with a date"
                condition = "" if name in examples else f", if {name} is partitioned"
                yield f"would be refused{where}{condition}: {text}"


def _newest_states(
    workflow: Workflow, examples: Mapping[str, str], written: set[str]
) -> Iterator[str]:
    follows = any(each.after and not each.order_only for each in schedules_of(workflow).values())
    actions = (task.action for task in workflow.tasks)
    if not (follows or any(isinstance(x, Wait) and x.after and not x.order_only for x in actions)):
        return
    for task in workflow.tasks:
        for name in (key for key in task.reads if not key.endswith(LATEST)):
            if name in examples or name not in written:
                condition = "" if name in examples else ", if that is partitioned"
                yield (
                    f"{task.name} would get the newest state of {name}{condition}, including what"
                    " later dates have written"
                )


def _new_waits(workflow: Workflow) -> Iterator[str]:
    #: For each dataset, the last task so far that writes it.
    writers: dict[str, str] = {}
    for task in workflow.tasks:
        for key in (key for key in task.reads if key.endswith(LATEST)):
            writer = writers.get(key.removesuffix(LATEST))
            if writer is not None and writer not in task.after:
                yield f"{task.name} reads {key}, and would wait for {writer}, which writes it"
        writers |= dict.fromkeys(written_by(task), task.name)


def _runs_by_hand(workflow: Workflow) -> Iterator[str]:
    names = sorted({name for task in workflow.tasks for name in written_by(task)})
    if names and any(x.event is None or x.followers for x in schedules_of(workflow).values()):
        yield (
            f"a run by hand would no longer reload a date of {', '.join(names)}: to correct one,"
            " pass --tick"
        )


def _filled_templates(old: Workflow, new: Workflow) -> Iterator[str]:
    """An argument that keeps its braces is stored with them escaped, so the two differ."""
    before = {task.name: _arguments(task) for task in old.tasks}
    for task in (task for task in new.tasks if task.name in before):
        for name, value in _arguments(task).items():
            if before[task.name].get(name) != value and any(map(is_template, texts_in(value))):
                yield f"{task.name} would get `{name}` with its template() filled in"


def _arguments(task: Task) -> dict[str, object]:
    match task.action:
        case Python(args=args):
            return {**args, "map": task.map}
        case StartWorkflow(params=params):
            return {**params, "map": task.map}
    return {}
