"""Checks a declared workflow, and reports every problem with its location.

Any worker can run a workflow that passes, whatever language it was declared in. This module only
checks values; files are checked when the bundle is packed. Fields are named as in YAML.
"""

from __future__ import annotations

import datetime
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import Any

import msgspec

from grampus.domain.definition.deadline import check_deadline
from grampus.domain.definition.labels import check_labels
from grampus.domain.graph import canonical
from grampus.domain.param_schema import describe_allowed
from grampus.domain.params import PARAMS_LIMIT, default_value
from grampus.domain.scalars.duration import MAX_DURATION_MS, format_duration
from grampus.domain.scalars.suggestions import few_suggestions
from grampus.domain.templates.brace_checks import Names, check_braces, check_keys
from grampus.domain.templates.covered import COVERED_ADVICE, TICK_COVERED
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import is_simple, references_in, texts_in, tick_scope
from grampus.domain.validation.airflow import check_airflow
from grampus.domain.validation.approvals import check_approvals
from grampus.domain.validation.datasets import check_dated
from grampus.domain.validation.dynamic import check_dynamic
from grampus.domain.validation.flow import check_flow, check_references
from grampus.domain.validation.large import check_large
from grampus.domain.validation.locations import Locations, with_location
from grampus.domain.validation.maps import check_batch_cleanups
from grampus.domain.validation.notify import check_notify
from grampus.domain.validation.params import check_schema
from grampus.domain.validation.schedules import check_required_params, check_schedules
from grampus.domain.validation.service import as_in_file, check_service
from grampus.domain.validation.size import check_size, too_large
from grampus.domain.validation.start import check_returns
from grampus.domain.validation.task import check_task
from grampus.domain.validation.waits import check_own_ticks
from grampus.domain.workflow import CONTENT_LIMIT, Approve, Param, Workflow
from grampus.errors import MAX_PROBLEMS, Problem
from grampus.ids import is_name

NAME = "letters, digits and _, not a digit first, at most 64"


@few_suggestions()
def finish(workflow: Workflow, places: Locations | None = None) -> tuple[Workflow, list[Problem]]:
    """Returns the canonical form of `workflow`, and its problems. A workflow that is too large, or
    fails `check_large`, is returned without its tasks, and is not checked further.

    `places`: see `check_workflow`."""
    for check in (check_size, check_large):
        if problems := _located(workflow, check(workflow), places):
            return msgspec.structs.replace(workflow, tasks=()), problems
    with few_suggestions(0):  # Errors of templates are ignored here.
        done = canonical(workflow)
    return done, check_workflow(done, places)


@few_suggestions()
def check_workflow(workflow: Workflow, places: Locations | None = None) -> list[Problem]:
    """Returns the problems of a canonical workflow (`graph.canonical`), in declaration order. It
    stops at MAX_PROBLEMS.

    `places` has the file and line of each declared field. A field that is missing there gets the
    location of the nearest enclosing field. The key "" has the location of the workflow.
    """
    if oversized := _located(workflow, check_size(workflow), places):
        return oversized
    problems = chain(
        _check_head(workflow),
        check_labels(workflow.tags, "tags"),
        check_labels(workflow.owners, "owners"),
        check_labels([workflow.imported_from] if workflow.imported_from else [], "imported_from"),
        _check_params(workflow),
        check_schedules(workflow),
        check_deadline(workflow),
        check_notify(workflow),
        _check_tasks(workflow),
        check_dated(workflow),
        check_own_ticks(workflow),
        check_flow(workflow),
        check_returns(workflow),
        check_dynamic(workflow),
        check_batch_cleanups(workflow),
        check_airflow(workflow),
        check_approvals(workflow),
        check_service(workflow),
    )
    return _located(workflow, problems, places)


def _located(
    workflow: Workflow, problems: Iterable[Problem], places: Locations | None
) -> list[Problem]:
    first = islice(problems, MAX_PROBLEMS)
    named = first if workflow.service is None else map(as_in_file, first)
    return [with_location(problem, places or {}) for problem in named]


def _check_head(workflow: Workflow) -> Iterator[Problem]:
    if not is_name(workflow.name):
        kind = "workflow" if workflow.service is None else "service"
        yield Problem(f"not a valid {kind} name", None, None, kind, repr(workflow.name), NAME)
    if old := workflow.renamed_from:
        if not is_name(old) or old == workflow.name:
            text = "has to be the workflow's old name"
            yield Problem(text, field="renamed_from", found=repr(old[:80]))
        if workflow.service is not None:
            yield Problem("a service has no dates to keep", field="renamed_from")
    if not workflow.tasks:
        yield Problem("the workflow has no tasks", field="tasks")
    for name in ("max_active_runs", "max_active_tasks"):
        if (active := getattr(workflow, name)) is not None and active < 1:
            yield Problem("out of range", field=name, found=str(active), allowed="at least 1")
    timeout = workflow.timeout
    if timeout is not None and not 1 <= timeout <= MAX_DURATION_MS:
        found = format_duration(timeout) if timeout >= 0 else str(timeout)
        yield Problem("out of range", field="timeout", found=found, allowed="1ms to ten years")
    try:
        size = len(workflow.content())
    except (UnicodeEncodeError, msgspec.EncodeError, ValueError, TypeError) as error:
        yield Problem(f"cannot be written as JSON: {error}", field="workflow")
    else:
        if size > CONTENT_LIMIT:
            yield too_large(f"{size} bytes")


def _check_params(workflow: Workflow) -> Iterator[Problem]:
    yield from check_required_params(workflow)
    yield from _check_declared(workflow.params, "params")
    for task in workflow.tasks:
        if isinstance(task.action, Approve):
            yield from _check_declared(task.action.fields, f"tasks.{task.name}.approve.fields")


def _check_declared(params: tuple[Param, ...], within: str) -> Iterator[Problem]:
    for name, count in Counter(param.name for param in params).items():
        if count > 1:
            yield Problem("this param is declared twice", field=f"{within}.{name}")
    for param in params:
        field = f"{within}.{param.name}"
        if not is_name(param.name):
            yield Problem(
                "not a valid param name", field=field, found=repr(param.name), allowed=NAME
            )
        if unsound := list(check_schema(param, field)):
            yield from unsound
        elif not param.required:
            yield from _check_default(param, f"{field}.default")


def _check_default(param: Param, field: str) -> Iterator[Problem]:
    shown = repr(param.default)[:80]
    try:
        if references_in(param.default).has_names:
            yield Problem("a default may use `tick` only", field=field, found=shown)
            return
        if TICK_COVERED in references_in(param.default).newer:
            raise TemplateError(COVERED_ADVICE)
        check_braces(param.default, Names())
        check_keys(param.default, Names(), sent=False)
    except TemplateError as error:
        yield Problem(error.message, field=field, found=shown)
        return
    for tick in sample_ticks(param.default):
        day = f" on {tick['date']}" if tick["ms"] else ""
        try:
            value = default_value(param, tick)
        except TemplateError as error:
            text = f"{error.message}{day}; only `tick` is known here"
            yield Problem(text, field=field, found=shown)
            return
        except ValueError:
            what = "allowed" if param.choices or param.any_of else f"of type {param.type}"
            text = f"the default is not {what}{day}"
            yield Problem(text, field=field, found=shown, allowed=describe_allowed(param))
            return
        if len(msgspec.json.encode(value)) > PARAMS_LIMIT:
            yield Problem("the default is too large", field=field, allowed=f"{PARAMS_LIMIT} bytes")
            return


def sample_ticks(default: object) -> Iterator[dict[str, Any]]:
    """Yields the times for which a default is evaluated. If it may depend on the date, these are
    each day of a month and each month, weekday and hour; otherwise one time is enough."""
    yield tick_scope(0, "UTC")
    if not all(map(is_simple, texts_in(default))):
        first = datetime.datetime(2024, 1, 1, tzinfo=datetime.UTC)
        for days in [*range(31), *range(31, 366, 28)]:
            when = first + datetime.timedelta(days=days, hours=days % 24, minutes=days)
            yield tick_scope(int(when.timestamp() * 1000), "UTC")


def _check_tasks(workflow: Workflow) -> Iterator[Problem]:
    params = dict.fromkeys(param.name for param in workflow.params)
    tasks = {task.name: task for task in workflow.tasks}
    names = dict.fromkeys(tasks)
    counts = Counter(task.name for task in workflow.tasks)
    for task in workflow.tasks:
        field = f"tasks.{task.name}"
        if not is_name(task.name):
            yield Problem("not a valid task name", field=field, found=repr(task.name), allowed=NAME)
        if counts[task.name] > 1:
            yield Problem("another task has this name already", field=field)
            counts[task.name] = 0
        yield from check_task(task, Names(params, names, task.map is not None))
        yield from check_references(task, tasks, params)
