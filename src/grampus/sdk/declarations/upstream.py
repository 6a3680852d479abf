"""Declares how a task depends on the end of others: `either`, `failed`, `ended`. `state` and
`default` use the outcome of such tasks.

They are called inside a workflow function, with what calls of tasks have returned, or with names.
"""

from __future__ import annotations

from typing import Any

from grampus.errors import UsageError
from grampus.sdk.tracing.conditions import Group
from grampus.sdk.tracing.refs import (
    UNKNOWN,
    Branch,
    Folder,
    Output,
    Reference,
    Replaced,
    State,
    Unknown,
    expression_of,
    operand_of,
    owner_of,
    task_of,
)
from grampus.sdk.tracing.trace import Trace, current_trace


def either(*tasks: Any) -> Any:
    """Joins branches: returns the output of the first of these tasks that succeeded.

        new = train.options(when=rows > 1000)(found)
        publish(either(new, reuse()))
        sleep("1m", after=either(new, "reuse"))

    A task that uses it starts once all of them have ended and at least one has succeeded. If all
    were skipped, it is skipped too. If one failed and isn't `optional`, it doesn't run.
    """
    trace = _trace("either")
    values = [_output(trace, "either", item) for item in tasks]
    if not values:
        trace.add_problem(None, "either() needs tasks", allowed="either(train(rows), reuse())")
    if not values or any(isinstance(value, Unknown) for value in values):
        return Unknown(trace, UNKNOWN)
    return Branch(trace, f"either({', '.join(map(expression_of, values))})")


def default(output: Any, value: Any) -> Any:
    """Returns a task's output, or `value` if the task is optional and failed.

        extra = enrich.options(optional=True)(rows)
        publish(rows, default(extra, []))

    In templates, use the filter: `{{ tasks.enrich.output | default([]) }}`.
    """
    from grampus.sdk.tracing.recorder import changes_as_json

    trace = _trace("default")
    if isinstance(output, Unknown) or isinstance(value, Unknown):
        return Unknown(trace, UNKNOWN)
    text = operand_of(value)
    if not isinstance(output, Output) or owner_of(output) is not trace:
        allowed = "what a task of this workflow returned, and a value"
        trace.add_problem(None, "default() is for outputs of tasks", output, allowed)
    elif changes_as_json(value):
        return _computed_default(trace, output, value)
    elif text is None:
        trace.add_problem(None, "default() needs a JSON-serializable value", value)
    else:
        return Replaced(trace, f"{expression_of(output)} | default({text})")
    return Unknown(trace, UNKNOWN)


def _computed_default(trace: Trace, output: Output, value: object) -> Reference:
    """Returns `default(output, value)` as an expression, which preserves the type of `value`."""
    or_none = Replaced(trace, f"{expression_of(output)} | default(none)")
    or_true = Replaced(trace, f"{expression_of(output)} | default(true)")
    # No result is both None and True.
    tests = trace.record("is_", or_none, None), trace.record("is_", or_true, True)
    return trace.record("if", trace.record("and", *tests), value, or_none)


def failed(*tasks: Any) -> Any:
    """Makes a task run only after a failure. Pass it as `after`.

        shell("restore.sh", after=failed(load))

    The task runs once all of these tasks have ended and at least one has failed. Otherwise it is
    skipped.
    """
    return _group("failed", tasks)


def ended(*tasks: Any) -> Any:
    """Makes a task run once others have ended, whatever their outcome. Pass it as `after`.

        report.options(after=ended(load, clean))()

    A task that didn't succeed has no output. Use `state` to check.
    """
    return _group("ended", tasks)


def state(task: Any) -> Any:
    """Returns how a task has ended: "SUCCEEDED", "FAILED", "SKIPPED", "TIMED_OUT", "CANCELLED" or
    "UPSTREAM_FAILED".

        mail.options(after=ended(load), when=state(load) == "FAILED")()

    It is for tasks that wait for `task` by `ended`, `failed`, `either` or `cleanup`.
    """
    trace = _trace("state")
    found = _output(trace, "state", task)
    return found if isinstance(found, Unknown) else State(trace, f"tasks.{task_of(found)}.state")


def files(task: Any) -> Any:
    """Returns the folder of files that a task kept with its `files` option.

        trained = train.options(files=["model.pt"])(data)
        evaluate(files(trained))

    The receiving task gets the path of its own copy. For a task with `map`, there is a subfolder
    per element: 0, 1, and so on. In templates, use `{{ tasks.train.files }}`.
    """
    trace = _trace("files")
    found = _output(trace, "files", task)
    return found if isinstance(found, Unknown) else Folder(trace, f"tasks.{task_of(found)}.files")


def _trace(word: str) -> Trace:
    """Returns the trace of the workflow function that runs. Raises UsageError without one."""
    trace = current_trace()
    if trace is None:
        raise UsageError(
            f"{word}() says how tasks depend on each other: call it inside a function with"
            " @workflow"
        )
    return trace


def _output(trace: Trace, word: str, item: object) -> Reference:
    """Returns what the call of a task has returned, also for its name. Anything else is a
    problem."""
    if isinstance(item, str):
        return Output(trace, f"tasks.{item}.output")
    if isinstance(item, Unknown):
        return item
    if isinstance(item, Output) and not isinstance(item, Branch) and owner_of(item) is trace:
        return item
    allowed = "what tasks of this workflow returned, or names of tasks"
    trace.add_problem(None, f"{word}() is for tasks", item, allowed)
    return Unknown(trace, UNKNOWN)


def _group(word: str, tasks: tuple[object, ...]) -> Group | Unknown:
    trace = _trace(word)
    found = [_output(trace, word, item) for item in tasks]
    if not found:
        trace.add_problem(None, f"{word}() needs tasks", allowed=f"{word}(load)")
    if not found or any(isinstance(item, Unknown) for item in found):
        return Unknown(trace, UNKNOWN)
    return Group(word, tuple(map(task_of, found)))
