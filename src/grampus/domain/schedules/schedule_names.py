"""Names of schedules: `report` is the only schedule of a workflow, `report/eu` one of several."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from grampus.domain.workflow import Schedule, Workflow


def schedules_of(workflow: Workflow) -> dict[str, Schedule]:
    """Returns the schedules of a workflow by their full names, in the order of the names."""
    if workflow.schedule is not None:
        return {workflow.name: workflow.schedule}
    named = sorted(workflow.schedules.items())
    return {f"{workflow.name}/{name}": schedule for name, schedule in named}


def name_range(workflow: str) -> tuple[str, str, str]:
    """Returns the name of the only schedule of a workflow, and two texts. The names of several
    schedules are between these texts."""
    return workflow, f"{workflow}/", f"{workflow}0"  # "0" is the character after "/"


def is_named(schedule: str) -> bool:
    """Returns True if the full name is that of one of several schedules."""
    return "/" in schedule


def workflow_of(schedule: str) -> str:
    """Returns the workflow to which the schedule with this full name belongs."""
    return schedule.partition("/")[0]


def find_schedule(workflow: Workflow, name: str) -> Schedule | None:
    """Returns the schedule with this full name, or None."""
    return schedules_of(workflow).get(name)


def no_schedule(name: str, others: Sequence[str]) -> str:
    """Returns the message that there is no schedule with this name. `others` are the schedules of
    the workflow."""
    if others:
        return f"{name} has several schedules, so name one of them: {', '.join(others)}"
    return f"there is no schedule of {name}"


def schedule_of(workflow: Workflow, name: str = "") -> Schedule | None:
    """Returns the schedule to which the tick of a run belongs: the one that started the run, by its
    full name, or the only one of the workflow.

    If a workflow has several schedules, a run that a user started belongs to none of them. Then the
    result is a schedule without ticks, in their common time zone, or in UTC."""
    known = schedules_of(workflow)
    schedule = known.get(name) or workflow.schedule
    if schedule is not None and not schedule.tz:
        return replace(schedule, tz=Schedule().tz)  # `after` in a definition without a server
    if schedule is not None or not known:
        return schedule
    zones = {each.tz for each in known.values()}
    return Schedule(tz=zones.pop() if len(zones) == 1 else Schedule().tz)


def time_zone_of(workflow: Workflow, name: str = "") -> str:
    """Returns the time zone of `schedule_of`; UTC without one."""
    return (schedule_of(workflow, name) or Schedule()).tz


def has_groups(workflow: Workflow) -> bool:
    return any(schedule.overlap_by for schedule in schedules_of(workflow).values())
