"""Checks tasks that wait for a condition: `poll` and `wait`."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.definition.until import until_time
from grampus.domain.flow.rules import waits_for_leader
from grampus.domain.scalars.duration import UNITS, format_duration
from grampus.domain.schedules.awaited_tick import ALL, check_move
from grampus.domain.schedules.periods import reference_time, spans_of
from grampus.domain.templates.covered import TICK_COVERED
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import is_simple, is_template, references
from grampus.domain.validation.requests import Fault
from grampus.domain.workflow import Python, Retry, Shell, Task, Wait, Workflow
from grampus.errors import Problem
from grampus.ids import is_name

#: Minimum and maximum time between two checks of the condition, in ms.
MIN_POLL_MS, MAX_POLL_MS = UNITS["s"], UNITS["d"]
#: Maximum number of tasks of other workflows for which a workflow can wait. When the workflow is
#: published, the ledger reads the newest runs for each of them.
MAX_AWAITED_TASKS = 100
#: Periods are tried out for this tick: Wednesday, 2001-08-15, at 12:00 UTC.
_SOME_TICK = 997_876_800_000


def check_waiting(task: Task) -> Iterator[Fault]:
    """Yields the problems of `poll` and of the action `wait`."""
    if task.poll is not None:
        if not MIN_POLL_MS <= task.poll <= MAX_POLL_MS:
            found = format_duration(max(task.poll, 0))
            yield "poll", "out of range", found, "1s to 1d"
        if task.endpoint is not None or waits_for_leader(task):
            yield "poll", "is for tasks that poll for something themselves", None, None
        elif not isinstance(task.action, Shell | Python | Wait):
            yield "poll", "is for shell and python tasks only", None, None
    if task.map is not None and isinstance(task.action, Wait) and task.action.after is not None:
        text = "`after` names one workflow, so it takes no `map`: write a wait for each workflow"
        yield "map", text, None, None
    if isinstance(task.action, Wait):
        yield from _check_wait(task.action)
        if task.retry != Retry():
            text = "a wait takes no retry: it keeps checking until its `timeout` has passed"
            yield "retry", text, None, None


def _check_wait(wait: Wait) -> Iterator[Fault]:
    given = [name for name in ("file", "until", "after") if getattr(wait, name) is not None]
    if len(given) != 1:
        found = " and ".join(given) or "neither"
        yield "wait", "waits for one thing", found, "`file`, `until` or `after`"
    if wait.newest and (wait.period is None or wait.tick == ALL):
        yield "wait.newest", "is for a wait with a `period`, and without `tick: all`", None, None
    if wait.after is not None:
        yield from _check_after(wait.after, wait.tick, wait.period)
    else:
        for name in ("tick", "period", "allow_missing", "order_only"):
            if getattr(wait, name) not in (None, False):
                yield f"wait.{name}", "is for a wait with `after`", None, None
    if (
        wait.file is not None
        and not is_template(wait.file)
        and not wait.file.startswith(("/", "~"))
    ):
        text = "has to be an absolute path, which all workers of the group see"
        yield "wait.file", text, repr(wait.file), "such as /in/orders.csv"
    if wait.until is not None:
        yield from _check_until(wait.until)


def _check_after(after: str, tick: str | None, period: str | None) -> Iterator[Fault]:
    names = after.split("/")
    if len(names) > 2 or not all(map(is_name, names)):
        text = "is neither a workflow nor one of its tasks"
        yield "wait.after", text, repr(after)[:80], "load, or load/orders"
    try:
        if period is not None:
            reference_time(_SOME_TICK, "UTC", tick)
        elif tick is not None:
            check_move(tick)
    except TemplateError as error:
        yield "wait.tick", error.message, None, None
    try:
        if period is not None:
            spans_of(period, _SOME_TICK, "UTC")
    except TemplateError as error:
        yield "wait.period", error.message, None, None


def _has_own_tick(period: str, moved: str | None) -> bool:
    try:
        spans = spans_of(period, _SOME_TICK, "UTC", moved)
    except TemplateError:
        return False
    return spans[0].first <= _SOME_TICK <= spans[-1].last


def check_own_ticks(workflow: Workflow) -> Iterator[Problem]:
    """Yields a problem for each task that waits for the run to which it belongs, and a problem if
    the workflow waits for too many tasks of other workflows."""
    actions = (task.action for task in workflow.tasks)
    awaited = {wait.after for wait in actions if isinstance(wait, Wait) and wait.after is not None}
    count = sum("/" in name for name in awaited)
    if count > MAX_AWAITED_TASKS:
        text, allowed = (
            "waits for too many tasks of other workflows",
            f"at most {MAX_AWAITED_TASKS}",
        )
        yield Problem(text, field="tasks", found=str(count), allowed=allowed)
    for task in workflow.tasks:
        wait = task.action
        if not isinstance(wait, Wait) or (wait.after or "").partition("/")[0] != workflow.name:
            continue
        if wait.period is None and wait.tick in (None, ALL):
            text = "waits for its own run: to wait for the previous one, use `tick: previous`"
            yield Problem(text, field=f"tasks.{task.name}.wait.after")
        elif wait.period is not None and _has_own_tick(wait.period, wait.tick):
            text = "waits for its own run: name an earlier period, such as `yesterday`"
            yield Problem(text, field=f"tasks.{task.name}.wait.period")


def _check_until(text: str) -> Iterator[Fault]:
    try:
        if not is_template(text):
            until_time(text, 0, "UTC")
        elif not is_simple(text) or references(text).tasks:
            reason = (
                "may use params, `tick` and `item` only, without filters: compute it in a param"
            )
            yield "wait.until", reason, repr(text)[:80], '"{{ params.at }}"'
        elif TICK_COVERED in references(text).newer:
            yield "wait.until", "cannot use `tick.covered`", repr(text)[:80], None
        elif "tick.start" in references(text).newer:
            reason = "cannot use `tick.start`: compute the time in a param"
            yield "wait.until", reason, repr(text)[:80], '"{{ params.at }}"'
    except TemplateError as error:
        yield "wait.until", error.message, None, None
