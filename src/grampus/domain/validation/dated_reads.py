"""Applies the rule of `own_partitions` to workflows that are published or validated together.

This isn't part of loading, because a run without a date is never refused for what it reads. Where
it can't tell a workflow's ticks, or whether a dataset is partitioned, it leaves that to the run.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from grampus.domain.datasets.latest import written_by
from grampus.domain.datasets.options import uses_of
from grampus.domain.datasets.partition_names import takes_all
from grampus.domain.flow.own_partition_advice import DatedRead
from grampus.domain.flow.own_partitions import (
    Dates,
    daily,
    find_dates,
    find_writer_ticks,
    render,
    scopes_of,
    unexplained_reads,
)
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.schedules.window import Find, tick_sources
from grampus.domain.validation.clock_changes import check_repeated_hours
from grampus.domain.workflow import Schedule, StartWorkflow, Workflow
from grampus.errors import Problem


def datasets_to_check(workflow: Workflow) -> set[str]:
    """Returns the datasets that it may read in a refused way, if they are partitioned."""
    return {name for task in workflow.tasks for name in unexplained_reads(task)}


def find_known_dates(workflows: Sequence[Workflow], published: Find) -> dict[str, list[Dates]]:
    """Returns the dates of each workflow that needs a check: those of its own schedules, and those
    of the workflows that start it."""
    by_name = {each.name: each for each in workflows}

    def find(name: str) -> Workflow | None:
        return by_name.get(name) or published(name)

    found: dict[str, list[Dates]] = {x.name: [] for x in workflows if datasets_to_check(x)}
    for top in workflows:
        for schedule in schedules_of(top):
            sources = (each.ticks for each in tick_sources(top, schedule, find))
            if any(x.after and not x.per and find(x.after[0]) is None for x in sources):
                continue
            for name in found.keys() & _started_by(top, by_name):
                dates = find_dates(by_name[name], top, find, schedule)
                found[name] += (each for each in dates if each not in found[name])
    return {name: dates for name, dates in found.items() if dates}


def _started_by(top: Workflow, workflows: Mapping[str, Workflow]) -> set[str]:
    """Returns the names of a workflow and of its sub-workflows, at any depth."""
    found, todo = {top.name}, [top]
    while todo:
        actions = (task.action for task in todo.pop().tasks)
        started = {each.name for each in actions if isinstance(each, StartWorkflow)} - found
        found |= started
        todo += (workflows[name] for name in started if name in workflows)
    return found


def find_ticks_among(workflows: Sequence[Workflow], dataset: str, find: Find) -> list[Schedule]:
    """Returns the ticks at which these workflows, or their sub-workflows, write a dataset."""
    by_name = {each.name: each for each in workflows}
    direct = {x.name for x in workflows if any(dataset in written_by(task) for task in x.tasks)}
    return find_writer_ticks((x for x in workflows if direct & _started_by(x, by_name)), find)


def find_written_examples(workflows: Iterable[Workflow], names: Collection[str]) -> dict[str, str]:
    """Returns those of the datasets whose partitions these workflows write, each with the name of
    such a partition, or ""."""
    examples: dict[str, str] = {}
    for workflow in workflows:
        for use in (use for task in workflow.tasks for use in uses_of(task)):
            if not (use.is_write and use.partitions and use.dataset in names):
                continue
            if not examples.setdefault(use.dataset, "") and not takes_all(use.partitions):
                examples[use.dataset] = _example(use.partitions[0], workflow)
    return examples


def _example(name: str, writer: Workflow) -> str:
    parts = render(name, next(scopes_of([name], daily(writer)[0])))
    return "".join(str(part[0] if isinstance(part, list) and part else part) for part in parts)


def check_reads(
    workflow: Workflow,
    dates: list[Dates],
    examples: Mapping[str, str],
    writers: Mapping[str, Sequence[Schedule]],
) -> Iterator[Problem]:
    """`examples` has the datasets that are partitioned, as `DatedRead.example`, and `writers` the
    ticks of their writers."""
    for task in workflow.tasks:
        for name in (name for name in unexplained_reads(task) if name in examples):
            read = DatedRead.of(workflow, task, name, dates, examples[name])
            if text := replace(read, writers=writers.get(name, ())).refusal():
                yield Problem(text, field=f"tasks.{task.name}.reads")


def check_together(workflows: Sequence[Workflow]) -> Iterator[tuple[Workflow, Problem]]:
    """Yields the refusals that follow from these workflows alone."""
    dates = find_known_dates(workflows, lambda name: None)
    readers = [each for each in workflows if each.name in dates]
    examples = find_written_examples(workflows, set().union(*map(datasets_to_check, readers)))
    find = {each.name: each for each in workflows}.get
    writers = {name: find_ticks_among(workflows, name, find) for name in examples}
    for reader in readers:
        for problem in check_reads(reader, dates[reader.name], examples, writers):
            yield reader, problem
    for workflow in workflows:
        for problem in check_repeated_hours(workflow, find):
            yield workflow, problem
