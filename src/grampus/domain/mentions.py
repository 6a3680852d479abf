"""Finds out whether the templates of a workflow use a name, such as `tick.covered`."""

from __future__ import annotations

import re
from contextlib import suppress

import msgspec

from grampus.domain.graph import templated_fields
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.templates.covered import COVERED
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import is_template, references, texts_in
from grampus.domain.workflow import Workflow

_COVERED = re.compile(COVERED)


def uses_covered(workflow: Workflow) -> bool:
    """Returns True if a template uses `tick.covered`."""
    return COVERED.encode() in msgspec.json.encode(workflow.tasks) and mentions(workflow, _COVERED)


def text_uses_covered(text: str) -> bool:
    return _has_newer(text, _COVERED)


def mentions(workflow: Workflow, words: re.Pattern[str]) -> bool:
    """Returns True if a template uses a name in `References.newer` that `words` matches."""
    values: list[object] = [param.default for param in workflow.params]
    for schedule in schedules_of(workflow).values():
        values += [schedule.where, schedule.params, schedule.overlap_by]
    for task in workflow.tasks:
        values += [part.value for part in templated_fields(task)]
    return any(_has_newer(value, words) for value in values)


def _has_newer(value: object, words: re.Pattern[str]) -> bool:
    for text in texts_in(value):
        if is_template(text) and words.search(text):
            with suppress(TemplateError):
                if any(map(words.search, references(text).newer)):
                    return True
    return False
