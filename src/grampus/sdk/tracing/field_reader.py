"""Converts the fields that users write (`timeout: 20m`, `retry=2`) to those of `domain.workflow`.

YAML and Python share it. A wrong value becomes a problem with its location and is left out, so that
users see all problems at once. None means that the field is not given. Where a text is expected, a
number of a YAML file is the text that the file contains: `3.10` is not 3.1. Rules for several
values together are in `domain.validation.workflow`.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Any, Literal, get_args

from grampus.domain.cluster.lease import KEEP
from grampus.domain.scalars.duration import DURATION_FORMATS as DURATION
from grampus.domain.scalars.duration import parse_duration
from grampus.domain.scalars.json_value import json_fault
from grampus.domain.templates.value_text import UnwritableError, text_of, to_plain
from grampus.domain.validation.locations import with_location
from grampus.domain.workflow import (
    Deadline,
    Notify,
    OnFailure,
    Overlap,
    PoolClaim,
    Resources,
    Retry,
)
from grampus.errors import MAX_PROBLEMS, Problem
from grampus.sdk.tracing.foreign_names import our_name
from grampus.sdk.tracing.repair_field import repair
from grampus.sdk.tracing.resource_fields import (
    dataset_reads,
    dataset_writes,
    gpus,
    labels,
    memory,
    notice,
    paths,
    processors,
)

#: Converts a value of a user. Raises ValueError with a text that says what is allowed.
Convert = Callable[[Any], Any]
#: Matches the end of each step in the path of a field.
_STEP_END = re.compile(r"[.\[]|\Z")
_QUOTED_INTEGER = re.compile(r"-?(0|[1-9][0-9]{0,15})\Z")


class Nested:
    """The converter of a field that is an object, whose own fields have their own problems."""

    def __init__(self, build: Callable[..., Any], fields: Mapping[str, Convert]) -> None:
        self._build = build
        self.fields = fields

    def __call__(self, converted: Mapping[str, Any]) -> Any:
        return self._build(**converted)


class FieldReader:
    """Reads the fields of one workflow, and collects their problems."""

    def __init__(self) -> None:
        self.problems: list[Problem] = []
        self._added: set[Problem] = set()
        #: File and line of each field, by its path, such as `tasks.load.timeout`.
        self.places: dict[str, tuple[str | None, int | None]] = {}
        #: The original text of each value of a YAML file that is a number, true, false or null, by
        #: the path of its field.
        self.written: Mapping[str, str] = {}
        #: Warnings: things that are probably a mistake.
        self.notes: list[Problem] = []
        #: The paths of the schedules whose `overlap` is written out.
        self.chosen_overlaps: set[str] = set()

    def as_written(self, value: Any, field: str) -> Any:
        """Returns `value` with the original texts of the file in place of numbers, true, false and
        null."""
        if isinstance(value, Mapping):
            return {key: self.as_written(item, f"{field}.{key}") for key, item in value.items()}
        if isinstance(value, list):
            return [self.as_written(item, f"{field}[{n}]") for n, item in enumerate(value)]
        if isinstance(value, str):
            return value  # It may have replaced a number that `<<` has copied.
        text = self.written.get(field, value)
        # No value at all is an empty text. `null` and `~` stay None, because their text is hardly
        # what the user means.
        return text if value is not None or text == "" else value

    def add_problem(
        self, field: str, message: str, found: object = None, allowed: str | None = None
    ) -> None:
        """Adds a problem at the location of `field`, once. `found`: the wrong value. `allowed`:
        what may be there."""
        text = None if found is None else repr(found)[:80]
        self.add(with_location(Problem(message, None, None, field, text, allowed), self.places))

    def add(self, problem: Problem) -> None:
        """Adds a problem that has its location, once."""
        if not self.is_full and problem not in self._added:
            self._added.add(problem)
            self.problems.append(problem)

    @property
    def is_full(self) -> bool:
        """True if there are so many problems that further ones are left out."""
        return len(self.problems) >= MAX_PROBLEMS

    def consequence_filter(self) -> Callable[[Problem], bool]:
        """Returns a function that returns True for problems that may be consequences of the present
        ones: those of a field of which some part could not be read."""
        fields = [problem.field[:1000] for problem in self.problems if problem.field]
        unread = {field[: end.start()] for field in fields for end in _STEP_END.finditer(field)}
        return lambda problem: problem.field in unread

    def read_mapping(self, raw: object, field: str, allowed: str) -> Mapping[str, Any]:
        """Returns `raw` if it is an object. Otherwise adds a problem and returns an empty one."""
        if isinstance(raw, Mapping):
            return raw
        self.add_problem(field, "has to be an object", raw, allowed)
        return {}

    def read_fields(
        self,
        raw: Mapping[str, Any],
        field: str,
        known: Mapping[str, Convert],
        advice: Mapping[str, str] | None = None,
    ) -> dict[str, Any]:
        """Returns the fields of `raw` that are in `known`, converted. Adds problems for the others
        and for wrong values. `field` is the path of `raw`. `advice`: what to do instead, for fields
        that exist elsewhere."""
        converted = {}
        for name, value in raw.items():
            path = f"{field}.{name}" if field else name
            if name not in known and self.is_full:
                continue
            if name not in known and advice and name in advice:
                self.add_problem(path, advice[name])
            elif name not in known:
                hint = our_name(name, known)
                allowed = None if hint else ", ".join(known)
                self.add_problem(path, f"unknown field `{name}`{hint}", allowed=allowed)
            elif value is not None:
                convert = known[name]
                wanted = self.as_written(value, path) if convert in _TEXT_CONVERTERS else value
                if isinstance(convert, Nested):
                    inner = self.read_mapping(value, path, ", ".join(convert.fields))
                    wanted = self.read_fields(inner, path, convert.fields)
                try:
                    converted[name] = convert(wanted)
                except ValueError as error:
                    self.add_problem(path, "cannot be used", value, str(error))
        return converted


# The functions below are converters, see `Convert`.


def text(value: Any) -> str:
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    if not isinstance(value, str):
        raise ValueError("text")
    return value


def condition(value: Any) -> str:
    if not isinstance(value, str):
        raise ValueError("one {{ expression }}; in Python also a comparison such as score > 0.5")
    return value.strip()


def upper(value: Any) -> str:
    return text(value).upper()


def integer(value: Any) -> int:
    if isinstance(value, str) and _QUOTED_INTEGER.match(value):
        raise ValueError(f"a whole number, without quotes: {value}")
    if isinstance(value, bool) or not isinstance(value, int) or abs(value) >= 2**53:
        raise ValueError("a whole number")
    return value


def boolean(value: Any) -> bool:
    if not isinstance(value, bool):
        raise ValueError("true or false")
    return value


def number(value: Any) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float) or json_fault(value):
        raise ValueError("a number")
    return float(value)


def duration(value: Any) -> int:
    """Returns milliseconds."""
    try:
        return parse_duration(value.total_seconds() if isinstance(value, timedelta) else value)
    except ValueError:
        raise ValueError(DURATION) from None


def lease(value: Any) -> int:
    """Returns milliseconds, or KEEP."""
    if value == "keep":
        return KEEP
    try:
        return parse_duration(value.total_seconds() if isinstance(value, timedelta) else value)
    except ValueError:
        raise ValueError(f"`keep`, or {DURATION}") from None


def cache(value: Any) -> bool | int:
    """Returns a boolean, or an age limit in milliseconds."""
    if isinstance(value, bool):
        return value
    # A bare 1 could mean true as well as one second.
    with suppress(ValueError):
        if isinstance(value, str | timedelta) and (limit := duration(value)) >= 1_000:
            return limit
    raise ValueError("true, false, or an age limit of at least 1s, such as 6h")


def reuse(value: Any) -> bool | Literal["run"]:
    if isinstance(value, bool):
        return value
    if value != "run":
        raise ValueError("run, true or false")
    return "run"


def names(value: Any) -> tuple[str, ...]:
    values = [value] if isinstance(value, str) else value
    if not isinstance(values, list | tuple) or not all(isinstance(v, str) for v in values):
        raise ValueError("a name, or a list of names")
    return tuple(values)


def integers(value: Any) -> tuple[int, ...]:
    values = [value] if isinstance(value, int) else value
    if not isinstance(values, list | tuple):
        raise ValueError("a whole number, or a list of them")
    return tuple(integer(item) for item in values)


def pool(value: Any) -> tuple[PoolClaim, ...]:
    """Returns the claims for `NAME`, `{NAME: PLACES, ...}` or a list of these, sorted by name."""
    allowed = "the name of a pool, a list of names, or {NAME: PLACES}"
    claims = []
    for item in value if isinstance(value, list | tuple) else [value]:
        found = {item: 1} if isinstance(item, str) else item
        if not isinstance(found, Mapping) or not found:
            raise ValueError(allowed)
        for name, places in found.items():
            if not isinstance(name, str) or isinstance(places, bool) or not isinstance(places, int):
                raise ValueError(allowed)
            claims.append(PoolClaim(name, places))
    return tuple(sorted(claims, key=lambda claim: claim.pool))


def task_fields(options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns converted OPTIONS as fields of `Task`, which has one field for a single pool and
    another for several."""
    fields = dict(options)
    claims = fields.pop("pool", ())
    return fields | ({"pool": claims[0]} if len(claims) == 1 else {"pools": claims})


def exceptions(value: Any) -> tuple[str, ...]:
    """Returns the names of classes without their modules, as a failed task reports them."""
    found = []
    for item in value if isinstance(value, list | tuple) else [value]:
        if isinstance(item, type) and issubclass(item, BaseException):
            found.append(item.__name__)
        elif isinstance(item, str):
            found.append(item.rpartition(".")[2])
        else:
            raise ValueError("classes of exceptions, or their names")
    return tuple(found)


def texts(value: Any) -> dict[str, str]:
    allowed = "an object whose values are text"
    if not isinstance(value, Mapping):
        raise ValueError(allowed)
    try:
        found = {str(name): to_plain(item) for name, item in value.items()}
    except UnwritableError:
        raise ValueError(allowed) from None
    if any(item is None for item in found.values()):
        raise ValueError(f"{allowed}, in quotes if it is empty or `null`")
    if any(isinstance(item, list | tuple | dict) for item in found.values()):
        raise ValueError(allowed)
    return {name: text_of(item) for name, item in found.items()}


#: Converters that need the original text of a YAML file: they reject numbers, or format them again.
_TEXT_CONVERTERS: frozenset[Convert] = frozenset(
    {text, condition, upper, names, texts, labels, dataset_writes, dataset_reads}
)


def json_object(value: Any) -> dict[str, Any]:
    if not isinstance(value, Mapping):
        raise ValueError("an object")
    return {str(name): json_value(item) for name, item in value.items()}


def json_value(value: Any) -> Any:
    if fault := json_fault(value):
        raise ValueError(f"a JSON value ({fault})")
    return _without_tuples(value)


def _without_tuples(value: Any) -> Any:
    """Returns `value` with lists in place of tuples, as JSON gives them back."""
    match value:
        case list() | tuple():
            return [item if type(item) in (int, str) else _without_tuples(item) for item in value]
        case dict():
            return {name: _without_tuples(item) for name, item in value.items()}
    return value


def one_of(values: tuple[str, ...], advice: str = "") -> Convert:
    """Returns a converter that allows these values only."""

    def convert(value: Any) -> Any:
        if value not in values:
            raise ValueError(", ".join(values) + advice)
        return value

    return convert


RETRY: dict[str, Convert] = {
    "max": integer,
    "delay": duration,
    "factor": number,
    "max_delay": duration,
    "jitter": number,
    "on_exit": integers,
    "on_exception": exceptions,
}
RESOURCES: dict[str, Convert] = {
    "cpu": processors,
    "memory": memory,
    "max_memory": memory,
    "gpu": gpus,
    "gpu_type": names,
    "gpu_memory": memory,
    "enforce": boolean,
}
#: Options of a task in Python and in YAML. `retry` and `after` are read separately.
OPTIONS: dict[str, Convert] = {
    "timeout": duration,
    "poll": duration,
    "lease": lease,
    "group": text,
    "slots": integer,
    "priority": integer,
    "env": texts,
    "cwd": text,
    "max_lost": integer,
    "grace": duration,
    "reuse": reuse,
    "resources": Nested(Resources, RESOURCES),
    "labels": labels,
    "nodes": integer,
    "engine": one_of(("dask", "ray", "spark")),
    "checkpoints": boolean,
    "preemptible": notice,
    "stall": duration,
    "image": text,
    "mounts": paths,
    "files": paths,
    "scratch": paths,
    "mlflow": boolean,
    "cache": cache,
    "keep": duration,
    "spark": text,
    "secrets": names,
    "connections": names,
    "pool": pool,
    "when": condition,
    "optional": boolean,
    "dynamic": one_of(("driver", "called")),
    "cleanup": text,
    "map": json_value,
    "max_parallel": integer,
    "max_failed": integer,
    "batch": integer,
    "task_group": text,
    "reads": dataset_reads,
    "writes": dataset_writes,
    "description": text,
}
DEADLINE: dict[str, Convert] = {"by": text, "after": duration, "tz": text}
NOTIFY: dict[str, Convert] = {"on": names, "to": text}
HEAD: dict[str, Convert] = {
    "on_failure": one_of(get_args(OnFailure), "; to send an alert, use `notify`"),
    "atomic": boolean,
    "max_active_runs": integer,
    "overlap": one_of(get_args(Overlap)),
    "timeout": duration,
    "description": text,
    "tags": names,
    "owners": names,
    "renamed_from": text,
    "repair": repair,
}


def read_retry(reader: FieldReader, raw: object, field: str) -> Retry:
    """Returns the option `retry`: a number of further tries, or an object of the fields of
    `Retry`."""
    if isinstance(raw, int) and not isinstance(raw, bool):
        return Retry(max=raw)
    if isinstance(raw, str) and _QUOTED_INTEGER.match(raw):
        reader.add_problem(field, "cannot be used", raw, f"a whole number, without quotes: {raw}")
        return Retry()
    found = reader.read_mapping(raw, field, "a number of retries, or " + ", ".join(RETRY))
    return Retry(**reader.read_fields(found, field, RETRY))


def read_deadline(reader: FieldReader, raw: object, field: str = "deadline") -> Deadline | None:
    """Returns the deadline of a workflow: a time of day, or an object of the fields of
    `Deadline`."""
    if raw is None:
        return None
    if isinstance(raw, str | int | float):  # The check of `by` says what to write instead.
        return Deadline(by=str(reader.as_written(raw, field)))
    found = reader.read_mapping(raw, field, "a time of day, or " + ", ".join(DEADLINE))
    return Deadline(**reader.read_fields(found, field, DEADLINE))


def read_notify(reader: FieldReader, raw: object, field: str = "notify") -> tuple[Notify, ...]:
    """Returns the rules for messages about the runs of a workflow. `raw` is an object of the fields
    of `Notify`, or a list of them."""
    if raw is None:
        return ()
    found = []
    for number, item in enumerate(raw if isinstance(raw, list | tuple) else [raw]):
        place, before = f"{field}[{number}]", len(reader.problems)
        given = reader.read_mapping(item, place, "`on` and `to`, as {on: [failed], to: team}")
        fields = reader.read_fields(given, place, NOTIFY)
        if len(reader.problems) == before:
            found.append(Notify(on=fields.get("on", ()), to=fields.get("to", "")))
    return tuple(found)
