"""Prints the plan of a backfill that repairs selected tasks."""

from __future__ import annotations

from typing import TYPE_CHECKING

from grampus.cli.backfill.summary import short_time
from grampus.cli.output import count_text, escape, note

if TYPE_CHECKING:
    from grampus.sdk.answers import RepairGroup

_MAX_DATES = 3


def print_group(group: RepairGroup) -> None:
    """Tasks with the same action and reason share a line."""
    dates = [short_time(tick) for tick in group.ticks[:_MAX_DATES]]
    if group.count > _MAX_DATES:
        dates[-1:] = ["…", short_time(group.last)]
    verb = {"whole": "run every task for", "wait": "wait, then repair", "stop": "can't repair"}
    head = f"{verb.get(group.action, group.action)} {count_text(group.count, 'tick')}"
    note(f"{head} ({', '.join(dates)}){group.reason and ': '}{escape(group.reason)}")
    alike: dict[tuple[str, str], list[str]] = {}
    for step in group.steps:
        alike.setdefault((step.action, step.reason), []).append(step.name)
    for (action, reason), names in alike.items():
        note(escape(f"  {action:<8} {', '.join(names)}{reason and ': '}{reason}"))
