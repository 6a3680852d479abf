"""Checks the schedules of a workflow: a single one, or several with names."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from grampus.domain.schedules.event_schedule import check_event_schedule
from grampus.domain.schedules.following import check_following
from grampus.domain.schedules.schedule import check_schedule
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.schedules.schedule_params import check_schedule_params
from grampus.domain.workflow import Schedule, Workflow
from grampus.errors import Problem
from grampus.ids import is_name

MAX_SCHEDULES = 100
#: These were valid names for a schedule before they became fields.
_LATER_FIELDS = (
    "inherits_tz", "paused", "order_only", "postpone", "newest",
)  # fmt: skip
#: Names that a schedule cannot have, because they are other paths of the API, or fields of a single
#: schedule.
RESERVED_NAMES = (
    *("next", "ticks", "pause", "resume"),
    *(name for name in Schedule.__struct_fields__ if name not in _LATER_FIELDS),
)
_NAME = "letters, digits and _, not a digit first, at most 64"


def check_schedules(workflow: Workflow) -> Iterator[Problem]:
    """Yields the problems of all schedules. Fields are named as in YAML: `schedule.eu.cron`."""
    if workflow.schedule is not None:
        yield from _check(workflow.schedule, workflow)
        if workflow.schedules:
            yield Problem("there is one schedule, or several with names", field="schedule")
    if len(workflow.schedules) > MAX_SCHEDULES:
        found, allowed = f"{len(workflow.schedules)} schedules", f"at most {MAX_SCHEDULES}"
        yield Problem("too many schedules", field="schedule", found=found, allowed=allowed)
        return
    for name, schedule in workflow.schedules.items():
        place = f"schedule.{name}"
        if not is_name(name) or name in RESERVED_NAMES:
            allowed = f"{_NAME}; not {', '.join(RESERVED_NAMES)}"
            yield Problem("not a valid name", field=place, found=repr(name), allowed=allowed)
        for problem in _check(schedule, workflow):
            inner = (problem.field or "").removeprefix("schedule")
            yield replace(problem, field=place + inner)


def _check(schedule: Schedule, workflow: Workflow) -> Iterator[Problem]:
    yield from check_schedule(schedule)
    yield from check_event_schedule(schedule)
    yield from check_following(workflow.name, schedule)
    yield from check_schedule_params(schedule, workflow.params)


def check_required_params(workflow: Workflow) -> Iterator[Problem]:
    """Yields a problem for each param without a default for which a schedule has no value."""
    known = schedules_of(workflow)
    for param in workflow.params if len(known) <= MAX_SCHEDULES else ():
        lacking = [name for name in known if param.name not in (known[name].params or {})]
        if not param.required or not lacking:
            continue
        text = (
            "a workflow with a schedule starts automatically, so this param needs a default, or a"
            f" value in the schedule: `params: {{{param.name}: ...}}`"
        )
        if workflow.schedules:
            text += f"; it is missing in {', '.join(name.partition('/')[2] for name in lacking)}"
        yield Problem(text, field=f"params.{param.name}")
