"""Reads when a workflow starts by itself, as Python and YAML declare it: one schedule, or several
with names."""

from __future__ import annotations

from collections.abc import Mapping
from typing import get_args

from msgspec import Struct

from grampus.domain.workflow import Missed, Per, Schedule, ScheduleOverlap
from grampus.sdk.tracing.field_reader import (
    Convert,
    FieldReader,
    boolean,
    duration,
    json_object,
    names,
    one_of,
    text,
)


def _free_days(value: object) -> tuple[str, ...]:
    """Weekdays may have any case, as in a cron line."""
    return tuple(each.lower() if each.isalpha() else each for each in names(value))


FIELDS: dict[str, Convert] = {
    "cron": text,
    "every": duration,
    "tz": text,
    "missed": one_of(get_args(Missed)),
    "overlap": one_of(get_args(ScheduleOverlap)),
    "start": text,
    "end": text,
    "event": text,
    "where": text,
    "params": json_object,
    "not_on": _free_days,
    "after": names,
    "per": one_of(get_args(Per)),
    "paused": boolean,
    "order_only": boolean,
    "overlap_by": text,
    "followers": boolean,
    "postpone": boolean,
    "newest": boolean,
}
#: These were valid names for a schedule before they became fields.
_LATER_FIELDS = {"paused", "order_only", "overlap_by", "followers", "postpone", "newest"}
_FIELD_NAMES = FIELDS.keys() - _LATER_FIELDS
_ALLOWED = "a cron line, or " + ", ".join(FIELDS)
_IN_EACH = "several schedules cannot share fields: repeat it in each of them"


class Schedules(Struct, frozen=True):
    """The schedules of a workflow. The fields are those of `Workflow` with the same names."""

    schedule: Schedule | None = None
    schedules: dict[str, Schedule] = {}


def read_schedules(reader: FieldReader, raw: object) -> Schedules:
    """Returns the schedules of a workflow: a cron line, an object of the fields of `Schedule`, or
    an object that has such a value for each name."""
    if not isinstance(raw, Mapping) or not _has_names(raw):
        return Schedules(_read(reader, raw, "schedule"))
    for name in _FIELD_NAMES & raw.keys():
        reader.add_problem(f"schedule.{name}", _IN_EACH)
    return read_named_schedules(
        reader, {str(name): value for name, value in raw.items() if name not in _FIELD_NAMES}
    )


def read_named_schedules(reader: FieldReader, raw: Mapping[str, object]) -> Schedules:
    """Returns several schedules, given their fields by name."""
    found = {}
    for name, value in raw.items():
        place = f"schedule.{name}"
        if value is None:
            reader.add_problem(place, "has no value", allowed=_ALLOWED)
        elif name in _LATER_FIELDS and isinstance(value, bool):
            reader.add_problem(place, _IN_EACH)
        elif (schedule := _read(reader, value, place)) is not None:
            found[name] = schedule
    return Schedules(schedules=found)


def _has_names(raw: Mapping[str, object]) -> bool:
    """Returns True for several schedules: those of the names are objects. One cron line under an
    unknown name is more likely a misspelled field."""
    return any(
        isinstance(value, Mapping) for name, value in raw.items() if name not in _FIELD_NAMES
    )


def _read(reader: FieldReader, raw: object, field: str) -> Schedule | None:
    if raw is None:
        return None
    if isinstance(raw, str | int | float):  # The check of the line says what to write instead.
        return Schedule(cron=str(reader.as_written(raw, field)))
    found = reader.read_mapping(raw, field, _ALLOWED)
    fields = reader.read_fields(found, field, FIELDS)
    if "overlap" in fields:
        reader.chosen_overlaps.add(field)
    if "event" in fields or "after" in fields:
        # A tick may be skipped, but no event and no success of another workflow.
        fields.setdefault("overlap", "queue")
    if "after" in fields:
        fields.setdefault("tz", "")
    return Schedule(**fields)
