"""The defaults of schedules and waits that depend on how a workflow uses its tick.

They only apply where the server has set `tick_rules`, as it does when it takes a definition. So one
that an earlier release has stored keeps its meaning until it is published again.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from grampus.domain.workflow import Missed, Schedule, ScheduleOverlap, Task, Wait, Workflow


def overlap_of(schedule: Schedule, *, is_date: bool = False) -> ScheduleOverlap:
    """`is_date`: no other tick would do this one's work."""
    return schedule.overlap or ("queue" if is_date else "skip")


def missed_of(schedule: Schedule, *, is_date: bool = False) -> Missed:
    return schedule.missed or ("all" if is_date else "latest")


def waits_for_all(wait: Wait) -> bool:
    """Returns True if a wait with a `period` needs every tick in it."""
    return wait.tick_rules or wait.tick == "all"


def with_tick_rules(workflow: Workflow) -> Workflow:
    """Sets `tick_rules` in schedules with ticks and in waits for periods. DAGs follow Airflow."""
    if workflow.airflow_rules:
        return as_in_earlier_release(workflow)
    marked = _with_schedules(workflow, _mark_schedule)
    return replace(marked, tasks=tuple(map(_mark_wait, workflow.tasks)))


def as_in_earlier_release(workflow: Workflow) -> Workflow:
    """Leaves out the choices that are the defaults of 0.7, as its servers do when they encode."""
    return _with_schedules(workflow, _without_earlier_defaults)


def _with_schedules(workflow: Workflow, change: Callable[[Schedule], Schedule]) -> Workflow:
    return replace(
        workflow,
        schedule=workflow.schedule and change(workflow.schedule),
        schedules={name: change(each) for name, each in workflow.schedules.items()},
    )


def _mark_schedule(schedule: Schedule) -> Schedule:
    if schedule.event is not None:
        return _without_earlier_defaults(schedule)
    return replace(schedule, tick_rules=True)


def _mark_wait(task: Task) -> Task:
    if isinstance(wait := task.action, Wait) and wait.period is not None:
        return replace(task, action=replace(wait, tick_rules=not wait.newest))
    return task


def _without_earlier_defaults(schedule: Schedule) -> Schedule:
    return replace(
        schedule,
        missed=None if schedule.missed == "latest" else schedule.missed,
        overlap=None if schedule.overlap == "skip" else schedule.overlap,
    )
