"""The defaults of a schedule, which depend on whether its ticks are dates."""

from __future__ import annotations

from grampus.domain.workflow import Missed, Schedule, ScheduleOverlap


def overlap_of(schedule: Schedule, *, is_date: bool = False) -> ScheduleOverlap:
    """`is_date`: no other tick would do this one's work."""
    return schedule.overlap or ("queue" if is_date else "skip")


def missed_of(schedule: Schedule, *, is_date: bool = False) -> Missed:
    return schedule.missed or ("all" if is_date else "latest")
