"""Decides who sees which conditions."""

from __future__ import annotations

import re
from collections.abc import Iterable

from msgspec.structs import replace

from grampus.domain.access.visible import Visible
from grampus.domain.health.condition import Condition
from grampus.domain.health.disks import LARGEST
from grampus.domain.schedules.schedule_names import workflow_of

#: The kinds whose subject is a workflow, a service or a schedule.
_OF_WORKFLOWS = (
    "skipped_ticks",
    "unfinished_dates",
    "private_notebook",
    "held_workflow",
    "many_runs",
)


def named_workflow(condition: Condition) -> str:
    """Returns the workflow that a condition names, or ""."""
    return workflow_of(condition.subject) if condition.kind in _OF_WORKFLOWS else ""


def visible_conditions(conditions: Iterable[Condition], visible: Visible) -> list[Condition]:
    return [
        each if visible.is_all else _without_details(each)
        for each in conditions
        if not named_workflow(each) or visible.has(named_workflow(each))
    ]


def public_alarms(conditions: Iterable[Condition]) -> list[str]:
    """Returns the `alarms` of `/readyz`, which needs no token. Monitors treat each one as a
    failure, so warnings are left out."""
    public = visible_conditions(conditions, Visible(patterns=()))
    return [_as_alarm(each) for each in public if each.severity == "error"]


def _as_alarm(condition: Condition) -> str:
    if condition.kind == "worker_troubled" and condition.subject:  # Monitors match these words.
        trouble = condition.cause.partition(": ")[2]
        return f"a worker cannot start tasks: {trouble} (on {condition.subject})"
    return condition.cause


def _without_details(condition: Condition) -> Condition:
    """Leaves out the bucket's address, and the names that may be another team's."""
    if condition.kind in ("bucket", "backup_failed"):
        return replace(condition, cause=condition.cause.partition(": ")[0])
    remedy = condition.remedy.partition(LARGEST)[0]
    return replace(condition, remedy=re.sub(r" \(grampus run logs [^)]*\)", "", remedy))
