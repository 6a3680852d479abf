"""Refuses a template that only uses `tick`, and loses a value with `| int`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from grampus.domain.templates.references import WARN, TemplateError
from grampus.domain.templates.template import evaluate, is_simple, texts_in
from grampus.domain.validation.workflow import sample_ticks
from grampus.domain.workflow import Workflow
from grampus.errors import Problem


def tick_problems(workflow: Workflow) -> Iterator[Problem]:
    """Covers the defaults of params, and the params of schedules. What an event gives is only
    known when it arrives, so its run gets the warning."""
    templates = [(f"params.{param.name}", param.default) for param in workflow.params]
    named = {f"schedule.{name}": each for name, each in workflow.schedules.items()}
    for place, schedule in {"schedule": workflow.schedule, **named}.items():
        if schedule is not None and schedule.event is None:
            given = (schedule.params or {}).items()
            templates += [(f"{place}.params.{name}", value) for name, value in given]
    for field, value in templates:
        if not all(map(is_simple, texts_in(value))) and (text := _first_warning(value)):
            yield Problem(text, field=field, found=repr(value)[:80])


def _first_warning(value: object) -> str:
    warnings: list[str] = []
    for tick in sample_ticks(value):
        with suppress(TemplateError, ValueError):  # It is reported as an error.
            evaluate(value, {"tick": tick, WARN: warnings.append})
        if warnings:
            return warnings[0]
    return ""
