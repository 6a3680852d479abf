"""Builds the tasks of a dynamic workflow without running its function."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Sequence
from typing import Any

from msgspec.structs import replace

from grampus.domain.datasets.options import bundle_path, uses_of
from grampus.domain.flow.calls import REPLAY_EXIT
from grampus.domain.flow.parking import SUSPENDS
from grampus.domain.scalars.duration import format_duration
from grampus.domain.workflow import RESULT_CALL, Action, Python, StartWorkflow
from grampus.sdk.dynamic.params import ARGUMENT
from grampus.sdk.dynamic.targets import find_reachable, key_of
from grampus.sdk.inner_tasks import NOT_AT_TOP
from grampus.sdk.previous_release import DRIVER_ARGS
from grampus.sdk.tracing.param_types import param_classes, untyped_params
from grampus.sdk.tracing.target import HasTarget, Target
from grampus.sdk.tracing.task_names import call_of
from grampus.sdk.tracing.trace import Trace, display_path

_DRIVER = {
    "dynamic": "driver",
    "slots": 0,
    # A replay costs little, so it follows SIGHUP, SIGKILL and SIGTERM. An exception is final.
    "retry": {
        "max": 20,
        "delay": "100ms",
        "factor": 2,
        "max_delay": "30s",
        "on_exit": [REPLAY_EXIT, 129, 137, 143],
    },
    "max_lost": 100,
    # A set of strings must have the same order in a replay.
    "env": {"PYTHONHASHSEED": "0"},
}


def declare_dynamic(trace: Trace, flow: Any, listed: Sequence[object], group: str | None) -> str:
    """Adds the driver of `flow`, a `WorkflowFunction`, and all that it can call. Returns the name
    of the driver. `listed` and `group` are options of the workflow."""
    function = flow.__wrapped__
    driver = _claim(trace, flow.name, function, explicit=True)
    named = function.__globals__.get(function.__qualname__)
    module = inspect.getmodule(function)
    if flow is not named and flow is not getattr(module, function.__qualname__, None):
        text = "a dynamic workflow must be a decorated function at the top level of its module"
        trace.reader.add_problem("", f"{text}, where a worker can find it")
    if not isinstance(listed, list | tuple) or not all(
        isinstance(each, HasTarget) for each in listed
    ):
        trace.reader.add_problem("", "`tasks` takes a list of functions with @task or @workflow")
        listed = ()
    reachable: dict[str, Any] = {}
    for each in find_reachable([function, *listed]):
        first = reachable.setdefault(key_of(each._target), each)
        if _fixed_options(first._target) != _fixed_options(each._target):
            text = f"two variants of {each.__name__} need different names: add name= to options()"
            trace.reader.add_problem("", text)
    names = {}
    for key, each in sorted(reachable.items()):
        target = each._target
        explicit = target.options.get("name")
        base = explicit or target.options.get("base") or target.workflow or each.__name__
        names[key] = _claim(trace, str(base), target.function, explicit=explicit is not None)
    added = {}
    if any(each._target.workflow for each in reachable.values()):
        added[key_of(ARGUMENT)] = _claim(trace, "argument", function, explicit=False)
    action = Python(call_of(function), {"tasks": names | added, SUSPENDS: True, **DRIVER_ARGS})
    trace.add_task(driver, action, {**_DRIVER, "group": group}, function)
    for key, name in names.items():
        _add_called(trace, name, reachable[key])
    for name in added.values():
        text = "Stores an argument for a called workflow"
        options = {"dynamic": "called", "group": group, "description": text}
        if kept := [task.keep for task in trace.tasks if task.keep is not None]:
            options["keep"] = format_duration(max(kept))  # It may store copies of their results.
        trace.add_task(name, Python(RESULT_CALL), options, ARGUMENT.function)
    _name_dataset_folders(trace, driver)
    return driver


def _name_dataset_folders(trace: Trace, driver: str) -> None:
    """The driver has no datasets, so it warns if its function looks into their folders."""
    folders = {bundle_path(task, use.folder) for task in trace.tasks for use in uses_of(task)}
    plain = sorted(folder for folder in folders if "{" not in folder)
    for at, task in enumerate(trace.tasks):
        if plain and task.name == driver and isinstance(task.action, Python):
            action = replace(task.action, args={**task.action.args, "datasets": plain})
            trace.tasks[at] = replace(task, action=action)


def _claim(trace: Trace, base: str, function: Callable[..., Any], explicit: bool) -> str:
    name, code = trace.claim_name(base, explicit), inspect.unwrap(function).__code__
    trace.reader.places[f"tasks.{name}"] = display_path(code.co_filename), code.co_firstlineno
    return name


def _add_called(trace: Trace, name: str, called: Any) -> None:
    target: Target = called._target
    action: Action = StartWorkflow(
        target.workflow,
        call=True,
        untyped=untyped_params(target.function),
        classes=param_classes(target.function),
    )
    if not target.workflow:
        action, called = Python(call_of(target.function)), target.function
        if "<" in call_of(target.function):
            trace.reader.add_problem(f"tasks.{name}", NOT_AT_TOP)
    summary = (inspect.getdoc(target.function) or "").partition("\n")[0]
    options = {"description": summary or None, **_fixed_options(target)}
    trace.add_task(name, action, {**options, "dynamic": "called"}, called)


def _fixed_options(target: Target) -> dict[str, Any]:
    """The driver applies `max_parallel` and `batch` itself."""
    unused = "name", "base", "max_parallel", "batch"
    return {key: value for key, value in target.options.items() if key not in unused}
