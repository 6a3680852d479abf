"""Refuses a read in `local(tick=...)` that a run with that date would fail for."""

from __future__ import annotations

from msgspec.structs import replace

from grampus.domain.datasets.partition_names import is_pattern
from grampus.domain.flow.own_partition_advice import DatedRead
from grampus.domain.flow.own_partitions import daily, find_dates, unexplained_reads
from grampus.domain.validation.dated_reads import find_written_examples
from grampus.domain.workflow import Schedule, Task, Workflow
from grampus.tasks.failure import TaskFailure

#: Only a server knows how often another workflow writes a dataset, so it may be that seldom.
_YEARLY = Schedule(cron="0 0 1 1 *")


def check_dated_reads(task: Task, workflow: Workflow, top: Workflow) -> None:
    """`top` is the workflow that got the tick. Raises TaskFailure.

    Only a server knows whether a dataset is partitioned. Here it counts as partitioned if the read
    has a name with `key=value`, or if one of these two workflows writes its partitions."""
    reads = unexplained_reads(task)
    examples = find_written_examples([workflow, top], reads)
    dates = find_dates(workflow, top, lambda name: None) or daily(workflow)
    for name, read in reads.items():
        if name in examples or any("=" in each for each in read.partitions):
            dated = DatedRead.of(workflow, task, name, dates, examples.get(name, ""))
            if name not in examples and not any(map(is_pattern, read.partitions)):
                dated = replace(dated, writers=[_YEARLY])
            if text := dated.refusal():
                raise TaskFailure(text)
