"""Computes the params that a schedule gives to its runs.

They are templates over `tick`, the planned time, and over `event`, `headers` and `query` if an
event starts the run.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from grampus.domain.param_schema import describe_allowed, normalize_value
from grampus.domain.params import parse_text, resolve_params
from grampus.domain.scalars.suggestions import did_you_mean, list_names
from grampus.domain.schedules.event_request import REQUEST_ROOTS
from grampus.domain.schedules.missing_fields import explain_error
from grampus.domain.templates.references import TemplateError, to_text
from grampus.domain.templates.template import evaluate, is_template, texts_in
from grampus.domain.workflow import Param, Schedule
from grampus.errors import Problem

#: Names that the templates can use.
_ROOTS = frozenset({"tick", "range"})
_EVENT_ROOTS = _ROOTS | {"event", *REQUEST_ROOTS}


def check_schedule_params(schedule: Schedule, params: Sequence[Param]) -> Iterator[Problem]:
    """Yields the problems of the values in `schedule.params`."""
    declared = {param.name: param for param in params}
    for name, value in (schedule.params or {}).items():
        field, problems = f"schedule.params.{name}", list[Problem]()
        if name not in declared:
            text = f"unknown param `{name}`{did_you_mean(name, declared)}"
            problems.append(Problem(text, field=field, allowed=list_names(declared) or "no params"))
        for text in texts_in(value):
            problems += check_start_template(schedule, text, field)
        yield from problems
        if not problems and not any(map(is_template, texts_in(value))):
            try:
                convert_value(declared[name], value)
            except ValueError as error:
                allowed = describe_allowed(declared[name])
                yield Problem(str(error), field=field, found=repr(value)[:80], allowed=allowed)


def check_start_template(
    schedule: Schedule, text: str, field: str, is_condition: bool = False
) -> Iterator[Problem]:
    """Yields the problem of a template, if it has one. A condition is a single expression."""
    condition = "write one expression that gives true or false, as {{ event.total > 0 }}"
    if not is_template(text):
        if is_condition:
            yield Problem("has no braces", field=field, found=repr(text)[:80], allowed=condition)
        return
    # Imported late, because most schedules have no templates.
    from grampus.domain.templates import start_expressions

    try:
        start_expressions.check(text, _ROOTS if schedule.event is None else _EVENT_ROOTS)
        if is_condition and not start_expressions.is_single(text):
            raise TemplateError("there is text around the expression")
    except TemplateError as error:
        allowed = condition if is_condition else None
        yield Problem(error.message, field=field, found=repr(text)[:80], allowed=allowed)


def start_params(
    schedule: Schedule,
    params: Sequence[Param],
    scope: Mapping[str, Any],
    given: Mapping[str, Any] | None = None,
) -> dict[str, Any]:
    """Returns all params of a run that the schedule starts. `scope` contains `tick`, and `event` if
    an event starts the run. Values in `given` take precedence over those of the schedule.

    Raises InvalidInput, and ValueError for a value of the schedule."""
    declared = {param.name: param for param in params}
    values = dict(given or {})
    for name, template in (schedule.params or {}).items():
        if name in values:
            continue
        try:
            values[name] = convert_value(declared[name], evaluate(template, scope))
        except (TemplateError, ValueError) as error:
            raise ValueError(f"params.{name}: {explain_error(error, template, scope)}") from None
    return resolve_params(params, values, scope["tick"], of_event="event" in scope)


def convert_value(param: Param, value: Any) -> Any:
    """Converts a value to the type of the param, because other programs send numbers as texts and
    texts as numbers. Raises ValueError."""
    try:
        return normalize_value(param, value)
    except ValueError:
        if isinstance(value, str):
            return parse_text(param, value)
        if param.type == "str" and isinstance(value, int | float):
            return to_text(value)
        raise
