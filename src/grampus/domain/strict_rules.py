"""Marks the conditions and waits of a workflow as `strict` when it is read from a file or function.

Leaders and workers evaluate them outside `apply`, so the apply version does not keep their meaning
fixed. A stored definition has no such mark, and keeps the lenient rules of the release that
published it until somebody applies its file again. Users cannot set or clear the mark.

A cleanup gets the mark if it reads the output of the task that it cleans up. That task then runs
only on workers that report partial outputs (`Graph.definitions_of`).
"""

from __future__ import annotations

import re
from collections.abc import Set
from functools import lru_cache

from msgspec.structs import replace

from grampus.domain.graph import references_of, templated_fields
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import is_simple, is_template, texts_in
from grampus.domain.workflow import (
    Param,
    Python,
    Schedule,
    Shell,
    Task,
    Wait,
    Workflow,
)

#: The values whose types the author has not declared. Params have types.
_UNTYPED = frozenset({"tasks", "item", "event"})
_WORD = re.compile(r"\w+")
#: Texts that stand for true or false. In YAML, `yes` and `no` are texts even without quotes.
_FLAG = re.compile(r"true|false|yes|no|on|off|0|1", re.IGNORECASE)


def with_strict_rules(workflow: Workflow) -> Workflow:
    """Returns `workflow` with `strict` set wherever it makes a difference, and nowhere else."""
    writers = {task.name for task in workflow.tasks if isinstance(task.action, Shell | Python)}
    words = _UNTYPED | {param.name for param in workflow.params if _is_text_flag(param)}
    return replace(
        workflow,
        tasks=tuple(
            replace(task, strict=True) if task.cleanup in writers and reads_cleaned(task) else task
            for task in (_strict_task(each, words) for each in workflow.tasks)
        ),
        schedule=workflow.schedule and _strict_schedule(workflow.schedule),
        schedules={name: _strict_schedule(each) for name, each in workflow.schedules.items()},
    )


def _is_text_flag(param: Param) -> bool:
    """Returns True if the default or the choices of a param have a text such as `no`."""
    return any(map(_FLAG.fullmatch, texts_in([param.default, *(param.choices or ())])))


def _strict_task(task: Task, words: Set[str]) -> Task:
    if isinstance(task.action, Wait) and task.action.until is None:
        task = replace(task, action=replace(task.action, strict=True))
    is_strict = task.when is not None or has_conditions(task, words=words)
    return replace(task, strict=True) if is_strict else task


def _strict_schedule(schedule: Schedule) -> Schedule:
    if schedule.where is not None or any(map(_has_condition, texts_in(schedule.params))):
        return replace(schedule, strict=True)
    return schedule


def reads_cleaned(task: Task) -> bool:
    """Returns True if `task` is a cleanup that uses the output of the task that it cleans up."""
    return task.cleanup is not None and task.cleanup in references_of(task).outputs


def has_conditions(
    task: Task, but: tuple[str, ...] = (), words: Set[str] = _UNTYPED | {"params"}
) -> bool:
    """Returns True if a template of `task`, outside of the fields in `but`, has a condition such as
    `{% if %}` and one of `words`."""
    parts = (part for part in templated_fields(task) if part.field not in but)
    return any(_has_condition(text, words) for part in parts for text in texts_in(part.value))


def _has_condition(text: str, words: Set[str] = _UNTYPED) -> bool:
    if not is_template(text) or words.isdisjoint(_WORD.findall(text)):
        return False
    return _parses_with_condition(text)


@lru_cache(maxsize=2048)
def _parses_with_condition(text: str) -> bool:
    try:
        if is_simple(text):
            return False
        from grampus.domain.templates.expressions import jinja, strict_conditions

        return strict_conditions.has_condition(jinja.parse(text))
    except TemplateError:
        return False  # The validation reports it.
