"""Checks tasks with `map`, which run once for each element of a list."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.flow import batches
from grampus.domain.flow.elements import MAX_ELEMENTS, MAX_PLACES
from grampus.domain.graph import references_of, templated_fields
from grampus.domain.task_options import is_set
from grampus.domain.templates.references import ITEM, TemplateError
from grampus.domain.templates.template import (
    is_expression,
    may_contain,
    references_in,
    with_braces,
)
from grampus.domain.validation.requests import Fault, check_range
from grampus.domain.workflow import Python, Score, Task, Workflow
from grampus.errors import Problem

_LIST = "a list, or one {{ expression }} that gives a list"


def check_map(task: Task) -> Iterator[Fault]:
    """Yields the problems of `map` and of the options that belong to it."""
    if task.map is None:
        for name in ("max_parallel", "max_failed"):
            if getattr(task, name):
                yield name, "is for tasks with `map`", None, None
    else:
        yield from _check_list(task.map)
        if task.max_parallel is not None:
            yield from check_range("max_parallel", task.max_parallel, 1, MAX_PLACES)
        yield from check_range("max_failed", task.max_failed, 0, MAX_ELEMENTS)
    if task.batch is not None:
        yield from _check_batch(task, task.batch)
    for part in templated_fields(task):
        if task.dynamic == "called" and part.field.startswith(("reads.", "writes.")):
            continue  # There, `item` is the call's first argument.
        is_before = part.field in ("map", "when")
        if (is_before or task.map is None) and _uses_item(part.value):
            text = (
                "`item` is not known yet: this is computed once, for the whole list"
                if is_before and task.map is not None
                else "`item` is the element of a list: give the task a `map`"
            )
            yield part.field, text, None, None
        elif (
            task.reuse is True and part.field.startswith(("env.", "cwd")) and _uses_item(part.value)
        ):
            text = "with `reuse`, all elements have the same environment and working directory"
            yield part.field, f"{text}: pass `item` as an argument, or turn `reuse` off", None, None


def _check_batch(task: Task, size: int) -> Iterator[Fault]:
    if isinstance(task.action, Score):
        yield "batch", "to set the rows per prediction, move it into `score`", None, None
    elif task.map is None or not isinstance(task.action, Python):
        yield "batch", "is for python tasks with `map`", None, None
    yield from check_range("batch", size, 1, batches.MAX_BATCH_SIZE)
    for option in batches.NEEDS_OWN_START:
        if is_set(task, option):
            yield "batch", batches.describe_conflict(option), None, None
    if _uses_item([task.env, task.cwd]):
        text = "the elements of a batch have the same environment and working directory"
        yield "batch", f"{text}: pass `item` as an argument, or remove `batch`", None, None
    if text := batches.explain_short_timeout(task):
        yield "batch", text, None, None


def check_batch_cleanups(workflow: Workflow) -> Iterator[Problem]:
    batched = {task.name for task in workflow.tasks if task.batch is not None}
    for task in workflow.tasks:
        if task.cleanup in batched and task.cleanup in references_of(task).outputs:
            text = f"a failed batch has no results, so `{task.name}` couldn't clean them up"
            yield Problem(f"{text}: remove `batch`", field=f"tasks.{task.cleanup}.batch")


def _check_list(value: object) -> Iterator[Fault]:
    if isinstance(value, list | tuple):
        return
    if isinstance(value, str):
        try:
            if is_expression(value):
                return
        except TemplateError:
            return  # `check_task` reports the invalid template
        meant = with_braces(value)
        if meant is not None and _has_names(meant):
            yield "map", f'is not a list: write "{meant}"', repr(value)[:80], _LIST
            return
    yield "map", "is not a list", repr(value)[:80], _LIST


def _has_names(text: str) -> bool:
    """Returns True if `text` refers to an existing name, and is not plain text such as `a.txt`."""
    try:
        return references_in(text).has_names
    except TemplateError:
        return False


def _uses_item(value: object) -> bool:
    try:
        return may_contain(value, ITEM) and ITEM in references_in(value).newer
    except TemplateError:
        return False
