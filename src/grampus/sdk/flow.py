"""Declares workflows in Python: `@workflow`.

A workflow function runs once, when the workflow is applied. It runs no task: each call of a task
becomes a node of the graph.
"""

from __future__ import annotations

import copy
import functools
import inspect
import os
import sys
import traceback
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields
from datetime import date, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from msgspec.structs import replace

from grampus.domain.param_inference import infer
from grampus.domain.scalars.json_value import json_fault
from grampus.domain.scalars.suggestions import few_suggestions
from grampus.domain.templates.references import ITEM
from grampus.domain.workflow import Param, Schema, StartWorkflow, Workflow
from grampus.errors import Problem, UsageError
from grampus.sdk.declarations.start import call_workflow, returned_task, start
from grampus.sdk.declarations.timing import Timing
from grampus.sdk.declarations.timing import cron as cron  # Programs import these from this module.
from grampus.sdk.declarations.timing import every as every
from grampus.sdk.declare import Duration, first_line
from grampus.sdk.declared_workflows import remember
from grampus.sdk.dynamic.current import current_caller, submit
from grampus.sdk.dynamic.futures import Future
from grampus.sdk.loop_variables import LoopVariables
from grampus.sdk.notices import WarningNote
from grampus.sdk.tracing.declared import record
from grampus.sdk.tracing.field_reader import HEAD, FieldReader, read_deadline, read_notify
from grampus.sdk.tracing.known_options import checks_options, is_in_task
from grampus.sdk.tracing.param_types import (
    has_constraints,
    has_model,
    param_of,
    schema_of,
    untyped_params,
)
from grampus.sdk.tracing.param_values import param_json
from grampus.sdk.tracing.refs import Item, TraceError
from grampus.sdk.tracing.repair_field import project_repair
from grampus.sdk.tracing.schedule_fields import Schedules, read_named_schedules, read_schedules
from grampus.sdk.tracing.target import HasTarget, Target
from grampus.sdk.tracing.trace import Place, Trace, current_trace, display_path
from grampus.sdk.tracing.trace import Traced as Traced  # Programs import it from this module.
from grampus.system.project_root import find_root
from grampus.tasks.cache.hints import watch_function
from grampus.tasks.signatures.annotations import annotations_of, resolved
from grampus.tasks.signatures.arguments import as_json

if TYPE_CHECKING:
    from grampus.sdk.local import LocalRun
    from grampus.tasks.spec import Spec


@checks_options
@dataclass(frozen=True)
class Deadline:
    """Defines when a workflow is late. A missed deadline raises the `late` alert, but doesn't stop
    the run.

        @workflow(schedule=cron("0 2 * * *"), deadline=Deadline(by="06:30", after="2h"))

    This example alerts you if the nightly run hasn't succeeded by 06:30, for whatever reason, or if
    a run takes more than two hours. `deadline="06:30"` is short for `Deadline(by="06:30")`.

    `by`: a time of day, or a cron expression for several times or particular days.
    `after`: how long a run can take, in seconds or as a string such as "90m".
    `tz`: the time zone for `by`. Default: the schedule's time zone.
    """

    by: str | None = None
    after: Duration | None = None
    tz: str | None = None

    def fields(self) -> dict[str, Any]:
        """Returns all fields by name."""
        return {field.name: getattr(self, field.name) for field in fields(self)}


@checks_options
class Notify:
    """Defines whom to notify about a workflow's runs.

        @workflow(notify=[Notify("failed", "recovered", to="team")])

    `on`: `failed`, `succeeded`, `recovered` (the first success after a failure), `retry`, `lost`,
        `late` or `warning`.
    `to`: the name of an email, Slack or webhook connection. See `grampus connection put`.
    """

    def __init__(self, *on: str, to: str) -> None:
        self.on = on
        self.to = to

    def fields(self) -> dict[str, Any]:
        """Returns all fields by name."""
        return {"on": self.on, "to": self.to}


class WorkflowFunction(HasTarget):
    """A function with `@workflow`.

    `local()` runs the workflow in this process; `Client().start(function)` and the commands
    `grampus run start` and `grampus workflow apply` run it on a server. Inside another workflow
    function, a call adds a task that starts a run of this workflow.
    """

    __wrapped__: Callable[..., Any]

    def __init__(self, function: Callable[..., Any], options: Mapping[str, Any]) -> None:
        self._options = dict(options)
        #: Options of the tasks that start it.
        self._start_options: dict[str, Any] = {}
        functools.update_wrapper(self, function)
        self._loop = LoopVariables(function)
        self._declared_at = _running_statement()
        remember(function, self._options)

    @property
    def name(self) -> str:
        """The name of the workflow: that of the function, unless `@workflow` has another."""
        return str(self._options.get("name") or self.__wrapped__.__name__)

    @property
    def source(self) -> Path:
        """The Python file that contains the function."""
        return Path(self.__wrapped__.__code__.co_filename)

    def options(self, **options: Any) -> WorkflowFunction:
        """Returns the same workflow, with options for the task that starts it.

            clean.options(timeout="2h")(day=day)

        The options are the same as for `start.options`.
        """
        start.options(**options)  # Raises TypeError for others.
        if current_trace() is None and (caller := current_caller()) is not None:
            caller.check_options(self.__wrapped__.__name__, options)
        same = copy.copy(self)
        same._start_options = {**self._start_options, **options}
        return same

    def map(self, items: Any, /, *args: object, **kwargs: object) -> Any:
        """Adds a task that runs this workflow once for each element of a list.

            clean.options(max_parallel=4).map(found.tables, day=day)

        Each run gets one element as its first argument, followed by the other arguments. Up to 100
        runs are active at once. The output is the list of their return values.
        """
        trace = current_trace()
        if trace is None:
            if (caller := current_caller()) is not None:
                return caller.map(self._target, items, lambda item: ((item, *args), kwargs))
            raise UsageError("map() declares a task: call it inside a function with @workflow")
        options = {**self._start_options, "map": trace.as_list(items)}
        arguments = (Item(trace, ITEM), *args)
        return call_workflow(trace, self, self.name, options, arguments, kwargs)

    def __call__(self, *args: object, **kwargs: object) -> Any:
        trace = current_trace()
        if trace is not None:
            return call_workflow(trace, self, self.name, self._start_options, args, kwargs)
        if (caller := current_caller()) is not None:
            return caller.call(self._target, (args, kwargs))
        name = self.__wrapped__.__name__
        raise UsageError(
            f"a workflow cannot be called: remove this call, since `grampus deploy` and `grampus"
            f" workflow apply` find it without one. To run it here, use {name}.local()"
        )

    def submit(self, *args: object, **kwargs: object) -> Future[Any]:
        """In a dynamic workflow, starts a run of this one and returns its `Future`."""
        return submit(self._target, (args, kwargs))

    @property
    def _target(self) -> Target:
        return Target(self.__wrapped__, self._start_options, self.name, self._to_params)

    @property
    def _inner(self) -> object:
        """The tasks that are defined in the function. Stored definitions contain this name."""
        from grampus.sdk.inner_tasks import InnerTasks

        return InnerTasks(self.__wrapped__)

    def _to_params(self, arguments: Mapping[str, Any], exact: bool = False) -> dict[str, Any]:
        from grampus.sdk.dynamic.params import to_params

        return to_params(
            self.__wrapped__, _params(FieldReader(), self.__wrapped__), arguments, exact
        )

    def _drive(self, spec: Spec) -> Any:
        """Runs the function as the driver of a dynamic run. `tasks.dynamic.attempt` calls it."""
        from grampus.sdk.dynamic.cluster_history import drive

        return drive(self.__wrapped__, spec)

    def local(
        self,
        *,
        secrets: Mapping[str, str] | None = None,
        connections: Mapping[str, str | Mapping[str, str]] | None = None,
        tick: str | date | None = None,
        answers: Mapping[str, bool | Mapping[str, Any]] | None = None,
        **params: Any,
    ) -> LocalRun:
        """Runs the workflow in this process, one task at a time, without a server.

            result = words.local(title="a whale")
            result.outputs["count"]
            etl.local(secrets={"crm_token": "x"}, connections={"warehouse": "sqlite:///test.db"})

        Use it in tests and debuggers. Tasks are retried according to `retry`, but without the
        delays.

        `secrets`, `connections`: values for the ones that the tasks use. Nothing is read from a
            server.
        `tick`: the tick to run for, as in `Client.start`. Default: now.
        `answers`: the answer to each approval, by task name: True, False, or the values of its
            fields.

        If the workflow has a param with one of these names, the param takes precedence.

        Raises the exception of the first task that fails for good, or InvalidInput if the workflow
        or its params are invalid.
        """
        from grampus.sdk.local import run_local

        given = {"secrets": secrets, "connections": connections, "tick": tick, "answers": answers}
        declared = inspect.signature(self.__wrapped__).parameters
        own = {name: given.pop(name) for name in [*given] if name in declared}
        params |= {name: value for name, value in own.items() if value is not None}
        return run_local(self, params, **given)  # type: ignore[arg-type]

    def _functions(self, trace: Trace) -> dict[str, Callable[..., Any]]:
        """Returns the functions of the tasks. Workflows that are started by name are those of this
        module."""
        found = dict(trace.functions)
        for task in trace.tasks:
            if isinstance(task.action, StartWorkflow) and task.name not in found:
                for value in self.__wrapped__.__globals__.values():
                    if isinstance(value, WorkflowFunction) and value.name == task.action.name:
                        found[task.name] = value
        return found

    def _check_loop(self, trace: Trace) -> None:
        for fault in self._loop.faults():
            trace.reader.add_problem("", fault)
        for function, task in {f: name for name, f in trace.functions.items()}.items():
            if inspect.isfunction(function) and (fault := self._loop.fault_on_worker(function)):
                text = f"{fault}: define the task once, and pass what differs as an argument"
                trace.reader.add_problem(f"tasks.{task}", text)

    def _record_graph(self, trace: Trace, params: list[Param]) -> str | None:
        """Calls the function with placeholders. Returns the task whose output it has returned."""
        from grampus.sdk.changes.shared_state import SharedState
        from grampus.sdk.tracing.param_refs import param_refs

        folder = Path(os.path.abspath(self.source)).parent
        refuse = functools.partial(trace.add_problem, None)
        trace.shared_state = SharedState(self.__wrapped__, find_root(folder) or folder, refuse)
        problems = trace.reader.problems
        returns: str | None = None
        with trace, self._loop.restored(), trace.observer:
            if not trace.observer.observe(self.__wrapped__):
                text = "this function can't be checked: its source is missing or has changed"
                trace.reader.add_problem("", f"{text}. Save it in a file, and import it again")
            try:
                refs = param_refs(trace, self.__wrapped__, params)
                with trace.effects.building():
                    result = self.__wrapped__(**refs)
                trace.report_uncalled()
                returns = returned_task(trace, result)
            except TraceError as error:
                if error.problem not in problems:
                    problems.append(error.problem)
            except Exception as error:
                if not trace.unsure:
                    problems.append(exception_problem(error, self.source.parent))
                    if trace.failed_call is not None:
                        trace.reader.add(trace.failed_call)
        trace.shared_state.close()
        for task, mark in trace.read_order.marks():
            trace.later_uses.setdefault(task, []).append(mark)
        trace.added.finish()
        return returns

    def _share_processes(self, trace: Trace) -> str:
        """Applies `reuse: run` of the workflow or its project. Returns `Workflow.why_unshared`."""
        from grampus.sdk.changes.shared_state import find_in_any_order
        from grampus.sdk.tracing import reuse_default

        given = trace.reader.read_fields(
            {"reuse": self._options.get("reuse")}, "", {"reuse": reuse_default.workflow_reuse}
        )
        if given.get("reuse", reuse_default.project_reuse(self.source.parent)):
            trace.tasks = reuse_default.with_sharing(trace.tasks, trace.with_reuse)
        if all(task.reuse != "run" for task in trace.tasks):
            return ""
        if trace.shared_state is not None:
            finding = trace.shared_state.finding
        else:
            called = [trace.functions[task.name] for task in trace.tasks[1:]]
            finding = find_in_any_order(self.__wrapped__, list(filter(inspect.isfunction, called)))
        if finding:
            trace.tasks = reuse_default.without_sharing(trace.tasks)
        return finding

    @few_suggestions()
    def trace(self) -> Traced:
        """Calls the function once to build its graph, and returns the workflow.

        If the workflow is invalid, the problems are in the result rather than raised.
        """
        from grampus.sdk.dynamic.definition import declare_dynamic
        from grampus.sdk.dynamic.suggestion import (
            could_be_dynamic,
            suggest_dynamic,
            with_suggestion,
        )
        from grampus.sdk.tracing.checkout_paths import checkout_path_notes
        from grampus.sdk.tracing.frozen_values.watching import GraphEffects
        from grampus.sdk.tracing.observing import hooks

        _refuse_during_import(self._declared_at[0])
        trace = Trace(self.source.parent, hooks, GraphEffects(self.__wrapped__))
        place = (display_path(str(self.source)), self.__wrapped__.__code__.co_firstlineno)
        trace.reader.places[""] = place
        params = _params(trace.reader, self.__wrapped__)
        problems = trace.reader.problems
        function, is_dynamic = self.__wrapped__, self._options.get("dynamic")
        yields = inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function)
        if yields or (inspect.iscoroutinefunction(function) and not is_dynamic):
            text = (
                "a workflow has to be a function without `async` and `yield` (tasks may be async)"
            )
            if is_dynamic:
                text = "a workflow function can't use `yield`. Return a list instead"
            elif not yields and could_be_dynamic(self):
                text = with_suggestion(text)
            trace.reader.add_problem("", text)
            return Traced(Workflow(self.name, ()), {}, tuple(problems), ())
        listed, group = self._options.get("tasks"), self._options.get("group")
        if not is_dynamic and (listed or group):
            text = "`tasks` and `group` need dynamic=True. In a graph, set `group` on each task"
            trace.reader.add_problem("", text)
        returns = (
            declare_dynamic(trace, self, listed or (), group)
            if is_dynamic
            else self._record_graph(trace, params)
        )
        self._check_loop(trace)
        head = {key: self._options.get(key) for key in HEAD}
        head["description"] = head["description"] or first_line(self.__wrapped__)
        timing = _read_timing(trace.reader, self._options.get("schedule"))
        deadline = self._options.get("deadline")
        limits = deadline.fields() if isinstance(deadline, Deadline) else deadline
        notify = self._options.get("notify")
        rules = notify if isinstance(notify, list | tuple) else [] if notify is None else [notify]
        # Not at the top: every task imports this module, and each import slows its fork down.
        from grampus.sdk.tracing.requirements import default_requires, read_requires, with_default

        requires = self._options.get("requires")
        if requires is None:
            requires = default_requires(self.source.parent)
        if requires is not None:
            shared = read_requires(trace.reader, requires, "requires", self.source.parent)
            trace.tasks = [
                task if task.name in trace.with_requires else with_default(task, shared)
                for task in trace.tasks
            ]
        why_unshared = self._share_processes(trace)
        settings = trace.reader.read_fields(head, "", HEAD)
        if timing.schedule or timing.schedules:
            settings.setdefault("repair", project_repair(self.source.parent))
        workflow = Workflow(
            name=self.name,
            tasks=tuple(trace.tasks),
            params=tuple(params),
            schedule=timing.schedule,
            schedules=timing.schedules,
            deadline=read_deadline(trace.reader, limits),
            notify=read_notify(
                trace.reader,
                [rule.fields() if isinstance(rule, Notify) else rule for rule in rules],
            ),
            returns=returns,
            tested_params=tuple(
                name for name in untyped_params(function) if f"params.{name}" in trace.settled_tests
            ),
            why_unshared=why_unshared,
            later_uses={name: tuple(x) for name, x in trace.later_uses.items() if x},
            **settings,
        )
        if head["overlap"] or workflow.max_active_runs:
            from grampus.sdk.tracing.overlap_warnings import in_python, warn_about_overlap

            warn_about_overlap(trace.reader, workflow, in_python, has_overlap=bool(head["overlap"]))
        if trace.is_full:
            workflow = Workflow(self.name, ())
        elif not problems or trace.tasks:
            workflow, found = finish(workflow, trace.reader.places)
            if trace.conditions and not found:
                found = _check_branches(workflow, trace.conditions, trace.reader.places)
            is_consequence = trace.reader.consequence_filter()
            problems += [p for p in found if not (_is_known(p, problems) or is_consequence(p))]
        source = _source(self.__wrapped__)
        problems = trace.drop_consequences(problems, source)
        frozen, advice = trace.effects.problems(
            trace.observer.functions(), self._declared_at, workflow.tasks
        )
        problems += frozen
        notes = [*trace.reader.notes, *advice]
        if not is_dynamic:
            suggest_dynamic(self, trace.graph_limits, problems)
        notes += checkout_path_notes(workflow, self.source.parent, trace.reader.places)
        include = tuple(self._options.get("include") or ())
        return Traced(
            workflow, self._functions(trace), tuple(problems), include, trace.reader.places,
            notes=tuple(notes),
        )  # fmt: skip


watch_function(WorkflowFunction)


def _refuse_during_import(module: str) -> None:
    """A script that runs its workflow on import would do so again in each task, without end."""
    is_importing = getattr(
        getattr(sys.modules.get(module), "__spec__", None), "_initializing", False
    )
    if is_importing and is_in_task():
        raise UsageError(
            f"`{module}` publishes or runs its workflow when it is imported, and each task imports"
            ' it. Move those lines below `if __name__ == "__main__":`'
        )


def _running_statement() -> tuple[str, int]:
    """Returns the module whose top level is running, and its line."""
    frame = sys._getframe()
    while frame.f_code.co_name != "<module>" and frame.f_back is not None:
        frame = frame.f_back
    return str(frame.f_globals.get("__name__")), frame.f_lineno


def _read_timing(reader: FieldReader, given: object) -> Schedules:
    """Returns the schedules for the option `schedule` of `@workflow`."""
    given = every(given.total_seconds()) if isinstance(given, timedelta) else given
    items = given if isinstance(given, list | tuple) else [given]
    timings = [item for item in items if isinstance(item, Timing)]
    if len(timings) < len(items) or not timings:
        return read_schedules(reader, given)
    if len(timings) == 1 and timings[0].name is None:
        return read_schedules(reader, timings[0].fields())
    found = {}
    for timing in timings:
        if timing.name is None or timing.name in found:
            what = "has none" if timing.name is None else f"is the second {timing.name!r}"
            text = "several schedules need names, each its own, as cron(..., name=...)"
            reader.add_problem("schedule", f"{text}; one {what}")
        found[str(timing.name)] = timing.fields()
    return read_named_schedules(reader, found)


def finish(workflow: Workflow, places: Mapping[str, Place]) -> tuple[Workflow, list[Problem]]:
    """Returns the canonical form of `workflow`, and the problems that its validation finds.

    `places`: file and line of each field, for the problems."""
    from grampus.domain.validation import workflow as validation

    return validation.finish(workflow, places)


def _check_branches(
    workflow: Workflow, conditions: Mapping[str, str], places: Mapping[str, Place]
) -> list[Problem]:
    """Validates with `conditions` as templates, to find branches that exclude each other."""
    tasks = [replace(task, when=conditions.get(task.name, task.when)) for task in workflow.tasks]
    return finish(replace(workflow, tasks=tuple(tasks)), places)[1]


def _source(function: Callable[..., Any]) -> str:
    """Returns the source text of `function`, or "" when there is none."""
    try:
        return inspect.getsource(function)
    except (OSError, TypeError, SyntaxError):
        return ""


def _is_known(problem: Problem, problems: Sequence[Problem]) -> bool:
    return any((p.message, p.field) == (problem.message, problem.field) for p in problems)


@checks_options
def workflow(
    function: Callable[..., Any] | None = None,
    /,
    *,
    name: str | None = None,
    schedule: Timing | Sequence[Timing] | str | None = None,
    deadline: Deadline | str | None = None,
    notify: Notify | Sequence[Notify] | None = None,
    on_failure: str | None = None,
    atomic: bool = False,
    max_active_runs: int | None = None,
    overlap: str | None = None,
    timeout: Duration | None = None,
    description: str | None = None,
    include: Sequence[str] | None = None,
    requires: Sequence[str] | str | None = None,
    reuse: Literal["run", False] | None = None,
    tags: Sequence[str] | str | None = None,
    owners: Sequence[str] | str | None = None,
    renamed_from: str | None = None,
    repair: Literal["auto", "manual"] | Mapping[str, Any] | None = None,
    dynamic: bool = False,
    tasks: Sequence[Callable[..., Any]] | None = None,
    group: str | None = None,
) -> Any:
    """Declares a workflow from a function that calls tasks.

        @workflow(schedule=cron("0 6 * * *"), max_active_runs=1)
        def words(title: str = "a whale at sea"):
            total([count(title), count("the end")])

    The function runs once, when you apply the workflow. Calling a task doesn't run it, but returns
    a placeholder for its output, which you can pass to other tasks. The function's parameters, with
    their annotations and defaults, become the workflow's params.

    `name`: defaults to the function's name.
    `schedule`: when to start runs automatically. Pass a cron line, `cron`, `every`, `on_event` or
        `after`, or a list of named schedules. Default: no schedule.
    `deadline`: when the workflow counts as late, as a `Deadline` or a time of day such as "06:30".
        Default: never.
    `notify`: whom to notify when runs fail, succeed or are late. See `Notify`. Default: the rules
        from `grampus alert add`.
    `on_failure`: "stop" (default) starts no more tasks after a failure. "continue" runs every task
        that doesn't depend on the failed one.
    `atomic`: publishes what a run writes to datasets only when it succeeds, all together. Default:
        False, so each task's writes appear with its own success.
    `max_active_runs`: how many runs can be active at once. Default: no limit.
    `overlap`: what happens to a run over that limit. "queue" (default) makes it wait, "skip"
        refuses it, "cancel_old" cancels the oldest active run, and "allow" starts it anyway.
        A schedule has its own `overlap`, which decides first: see `cron`.
    `timeout`: the time limit for a whole run, counted from its start, in seconds or as a string
        such as "2h". Default: no limit.
    `description`: defaults to the first line of the docstring.
    `include`: patterns for other files that the tasks need, such as ["sql/*.sql"], relative to this
        file's folder. Imported modules are included automatically.
    `requires`: Python packages such as ["duckdb==1.4"], or a requirements file. They apply to every
        task that doesn't set its own `requires` or `python`.
    `reuse`: "run" lets the Python steps of a run share a process, so that they import their
        libraries once. False gives each its own. It applies to every task that doesn't set its own
        `reuse`. Default: that of the project, or "run".
    `tags`: labels for filtering lists and routing alerts, such as ["finance", "daily"].
    `owners`: the people or teams responsible for the workflow. Alerts name them, and you can filter
        and route by owner as you do by tag. Being an owner grants no permissions.
    `renamed_from`: the workflow's old name. Publishing moves that workflow's dates to this one, and
        removes it.
    `repair`: "auto" lets failed, missing and outdated dates run again by themselves. To set its
        limits, pass {"within": "30d", "max_parallel": 1}. Default: the project's, or "manual".
    `dynamic`: runs the function as plain Python in each run, so it can use `if`, loops and `try` on
        real results. Each call of a task is durable. Default: False.
    `tasks`: in a dynamic workflow, the tasks that its code doesn't name, such as those that it
        looks up with `getattr`.
    `group`: the worker group that runs a dynamic workflow's function. Default: "default".
    """
    options = {key: value for key, value in locals().items() if key != "function"}
    if function is None:
        return lambda decorated: record(WorkflowFunction(decorated, options))
    if not inspect.isfunction(function):
        raise TypeError(
            f"@workflow is for functions; a name is given as @workflow(name={function!r})"
        )
    return record(WorkflowFunction(function, options))


def _params(reader: FieldReader, function: Callable[..., Any]) -> list[Param]:
    """Returns the params that the signature of `function` declares. Problems go to `reader`."""
    hints = annotations_of(function)
    params = []
    for name, parameter in inspect.signature(function).parameters.items():
        field = f"params.{name}"
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            reader.add_problem(
                field, "a workflow has named params only: `*` and `**` cannot be used"
            )
            continue
        if parameter.kind is parameter.POSITIONAL_ONLY:
            reader.add_problem(field, "a workflow has named params only: `/` cannot be used")
            continue
        required = parameter.default is parameter.empty
        try:
            default = None if required else param_json(parameter.default)
        except UsageError as error:
            reader.add_problem(field, str(error))
            default, required = None, True
        if name in hints:
            schema = schema_of(resolved(hints[name], function.__globals__))
            if has_constraints(hints[name], function.__globals__):
                text = (
                    f"only the type of `{name}` is checked, not its constraints. To enforce them,"
                    " make it a field of a pydantic model, and take that model as the param"
                )
                file, line = reader.places.get("", (None, None))
                reader.notes.append(WarningNote(text, file, line, field=field))
        else:
            schema = Schema("str") if required else _inferred(parameter.default)
        if fault := json_fault(default):
            reader.add_problem(
                field, f"the default is not a JSON value: {fault}", parameter.default
            )
            default, required = None, True
        params.append(param_of(name, schema, default, required))
    return params


def _inferred(default: object) -> Schema:
    """Returns the schema of a param without an annotation, by the value of its default."""
    found = schema_of(type(default))
    # JSON has these values as strings, so the type has to come from the Python value.
    is_text_in_json = found.type in ("date", "datetime", "decimal", "duration")
    return found if is_text_in_json or has_model(type(default)) else Schema(infer(as_json(default)))


def exception_problem(error: BaseException, folder: Path) -> Problem:
    """Returns an exception of the user's code as a problem, with the innermost line of its
    traceback that is in a file below `folder`."""
    if isinstance(error, SyntaxError) and error.filename:
        return Problem(
            f"{type(error).__name__}: {error.msg}", display_path(error.filename), error.lineno
        )
    from grampus.sdk.tracing.unknown_options import unknown_method, unknown_name

    text = f"{type(error).__name__}: {error}" if str(error) else type(error).__name__
    text = unknown_name(error) or unknown_method(error) or text
    file, line = None, None
    for frame in traceback.extract_tb(error.__traceback__):
        if Path(frame.filename).is_relative_to(folder):
            file, line = display_path(frame.filename), frame.lineno
    return Problem(text, file, line)
