"""Names the options that a new version leaves out, where that changes its rows or its access.

An upgrade may have added them to the published version, so its author's file has never had them.
"""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.datasets.latest import LATEST, written_as_latest, written_by
from grampus.domain.datasets.options import uses_of
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.workflow import Schedule, Task, Wait, Workflow


def describe_dropped_options(old: Workflow, new: Workflow) -> list[str]:
    changes: list[str] = []
    if old.held and not new.held:
        changes.append(f"{new.name} is no longer held. The reason was that {old.held}")
    schedules = schedules_of(old)
    for name, schedule in schedules_of(new).items():
        if name in schedules:
            changes += _of_schedule(name, schedules[name], schedule)
    tasks = {task.name: task for task in old.tasks}
    for task in new.tasks:
        if task.name in tasks:
            changes += _of_task(tasks[task.name], task)
    if old.service and new.service and old.service.exposed and not new.service.exposed:
        changes.append("it drops `exposed`, so it is rejected if the network can reach its port")
    return list(dict.fromkeys(changes))


def _of_schedule(name: str, old: Schedule, new: Schedule) -> Iterator[str]:
    if old.overlap == "skip" and new.overlap is None:
        yield f"{name} drops `overlap: skip`, so its ticks queue if it uses them"
    if old.missed == "latest" and new.missed is None:
        yield f"{name} drops `missed: latest`, so it catches up on every date if it uses its tick"


def _of_task(old: Task, new: Task) -> Iterator[str]:
    if isinstance(old.action, Wait) and isinstance(new.action, Wait):
        if old.action.newest and new.action.period and not new.action.newest:
            yield f"{new.name} drops `newest`, so it waits for all ticks of its period"
    for name in written_by(new):
        if name in written_as_latest(old) - written_as_latest(new):
            yield (
                f"{new.name} drops `{name}{LATEST}`, so a date that runs again starts without its"
                f" earlier writes to {name}"
            )
    could_empty = {use.dataset for use in uses_of(old) if use.allows_empty}
    for use in uses_of(new):
        if use.is_write and use.dataset in could_empty and not use.allows_empty:
            yield f"{new.name} drops `allow_empty`, so it may not empty {use.dataset}"
