"""Runs a workflow in this process, one task after the other, for tests and debuggers.

This module plays the server. The workers' runner executes each attempt, but on the caller's own
functions and objects, so that mocks and breakpoints work.
What belongs to a cluster has no effect: groups, slots, resources, leases, and by default the delays
of `retry`. A task with `nodes` runs as a gang of one member.
"""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, nullcontext, suppress
from contextvars import copy_context
from dataclasses import dataclass, field
from datetime import date
from functools import partial
from pathlib import Path
from typing import Any, Protocol

import msgspec

from grampus.clock import SystemClock
from grampus.domain.datasets.options import partition_templates
from grampus.domain.datasets.selectors import Selectors
from grampus.domain.definition.polling import NOT_YET_EXIT, looking_limit, poll_interval
from grampus.domain.definition.retry_rule import Failure, asked_delay, covers
from grampus.domain.definition.until import until_time
from grampus.domain.flow.conditions import Condition
from grampus.domain.flow.elements import ITEM_INPUT, PARAM_INPUT
from grampus.domain.flow.workflow_calls import warnings_for
from grampus.domain.graph import read_by_tasks, references_of
from grampus.domain.later_uses import find_later_uses
from grampus.domain.params import resolve_params
from grampus.domain.run import TaskState
from grampus.domain.schedules.planned_ticks import read_tick
from grampus.domain.schedules.window import Window, own_window, passed_window
from grampus.domain.templates.references import FILES_INPUT
from grampus.domain.templates.template import render
from grampus.domain.tracking.metric_lines import Point
from grampus.domain.values.later_use import DIFFERS, EARLIER, decode_uses, uses_for_call
from grampus.domain.worker_task import for_worker
from grampus.domain.workflow import (
    Approve,
    Python,
    Sleep,
    StartWorkflow,
    Task,
    Wait,
    Workflow,
)
from grampus.errors import InvalidInput, UsageError
from grampus.sdk.changes.dynamic_checks import DynamicChecks
from grampus.sdk.checkout.project_format import check_format
from grampus.sdk.context import LOCAL, Context, Secrets, at_tick
from grampus.sdk.dynamic.local_history import drive_here
from grampus.sdk.local_run.answers import Answers, answer_of, check_answers
from grampus.sdk.local_run.command import CommandFailed as CommandFailed
from grampus.sdk.local_run.command import output_file
from grampus.sdk.local_run.datasets import own_folders, warning_if_atomic
from grampus.sdk.local_run.dated_reads import check_dated_reads
from grampus.sdk.local_run.decisions import LocalDecisions
from grampus.sdk.local_run.differences import Differences
from grampus.sdk.local_run.flow import LocalFlow
from grampus.sdk.local_run.host import CallerHost, for_caller, temporary_variables
from grampus.sdk.local_run.installed import check_installed
from grampus.sdk.local_run.no_data import allowing_missing, find_empty, why_skipped
from grampus.sdk.local_run.project_reads import in_project
from grampus.sdk.local_run.results import Inspection, passed_on
from grampus.sdk.local_run.secrets import Connections, LocalSecrets, local_secrets
from grampus.sdk.local_run.sub_workflows import SubRun, sub_run_of
from grampus.sdk.local_run.tracking import LocalTracking, ending_mlflow_runs
from grampus.sdk.plain_calls import LOCAL_TASK
from grampus.sdk.tracing.frozen_values.watching import without_publishing
from grampus.sdk.tracing.param_values import param_json
from grampus.sdk.tracing.trace import Traced
from grampus.sdk.training.local import training_variables
from grampus.system.project_root import find_root, project_of
from grampus.tasks import runner
from grampus.tasks.changes.checks import Checks
from grampus.tasks.failure import NotYet, TaskFailure, class_names, one_line, raised_by_user
from grampus.tasks.kinds.python import awaited
from grampus.tasks.results.own_copy import own_copy
from grampus.tasks.secret_values import SecretValues
from grampus.tasks.spec import Spec
from grampus.tasks.startup.default_logging import DEFAULT_LOGGING
from grampus.tasks.values.encoding import ExecutedNotebook, notebook_result

#: The id of every run in this process.
RUN = "local"


class Traceable(Protocol):
    """A workflow that can be run here, such as a function with `@workflow`."""

    @property
    def source(self) -> Path:
        """The file that declares the workflow. Its tasks run in the folder of this file."""

    def trace(self) -> Traced:
        """Returns the workflow with its functions and problems."""


@dataclass
class LocalRun:
    """The result of a run in this process. The dictionaries of tasks are by name. Elements of a
    task with `map` have names such as `load.17`.

    `params`: params of the run, with defaults.
    `outputs`: what each task returned. Tasks that did not succeed are absent.
    `errors`: the exception of the last attempt of each failed task.
    `attempts`: number of attempts of each task.
    `reasons`: why tasks did not run, for those that did not.
    `metrics`: the curves of each task that has logged any: by name, points with `step` and `value`.
    `warnings`: what would go differently on a worker.
    """

    params: dict[str, Any]
    outputs: dict[str, Any] = field(default_factory=dict)
    states: dict[str, TaskState] = field(default_factory=dict)
    errors: dict[str, Exception] = field(default_factory=dict)
    attempts: dict[str, int] = field(default_factory=dict)
    reasons: dict[str, str] = field(default_factory=dict)
    metrics: dict[str, dict[str, list[Point]]] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)

    def on_end(self, task: str, state: TaskState, reason: str, error: Exception | None) -> None:
        self.states[task] = state
        if reason:
            self.reasons[task] = reason
        if error is not None:
            self.errors[task] = error


def run_local(
    flow: Traceable,
    params: Mapping[str, Any],
    *,
    tick: int | str | date | Window | None = None,
    delays: bool = False,
    raises: bool = True,
    secrets: Mapping[str, str] | None = None,
    connections: Connections | None = None,
    outputs: dict[str, Any] | None = None,
    answers: Answers | None = None,
    later_uses: bytes = b"",
    called: SubRun | None = None,
    dated_top: Workflow | None = None,
) -> LocalRun:
    """Runs `flow` in this process, and returns the result.

    `secrets` and `connections`: those that its tasks use, by name.
    `answers`: the answer to each approval, by task: True, False, or the values of its fields.
    `called`: for a sub-workflow, its arguments in place of `params`.
    `dated_top`: for a sub-workflow, the workflow of its top run, if that was given a tick.
    `later_uses`: for a sub-workflow, what its caller does with the params afterward.
    `outputs`: gets the outputs of the tasks, also if the run fails.
    `tick`: the planned time of the run, as in `Client.start`, or in ms since 1970; None is now.
        A sub-workflow gets the `Window` of its parent.
    `delays`: wait between the attempts of a task, as its `retry` and `poll` say. Otherwise a task
        with `poll` looks again after a second, and none waits until a time.
    Raises InvalidInput for a wrong workflow or wrong params, UsageError if a required package is
    not installed, and the exception of the first task that fails finally. With `raises=False` the
    run continues instead, as `on_failure` says, and the exceptions are in `errors`.
    """
    with without_publishing():
        traced = flow.trace()
    if traced.problems:
        raise InvalidInput(traced.problems)
    workflow = traced.workflow
    check_installed(workflow.tasks)
    if not isinstance(tick, Window):  # A sub-workflow gets the answers of its parent, too.
        check_answers(workflow, answers or {})
    at = SystemClock().now() if tick is None else tick
    if isinstance(at, str | date):
        at = read_tick(workflow, at)
    window = at if isinstance(at, Window) else own_window(workflow, at)
    given = {name: param_json(value) for name, value in params.items()}
    called = called or SubRun(resolve_params(workflow.params, given, window.scope()), {})
    run = LocalRun(called.params, {} if outputs is None else outputs)
    folder = Path(os.path.abspath(flow.source)).parent
    if root := project_of(folder):
        check_format(root)
    with (
        in_project(root, flow.source, traced.include) if root else nullcontext(),
        local_secrets(workflow, secrets or {}, connections or {}) as values,
        LocalTracking(run.metrics) as tracking,
    ):
        decisions = LocalDecisions(workflow, RUN, run.params, window, run.states, run.outputs)
        decisions.passed = called.inputs
        worker = _Worker(
            run, workflow, traced.functions, window, root or folder, delays, values, decisions,
            (secrets or {}, connections or {}), answers or {}, tracking,
            Differences(flow.source, run.warnings),
        )  # fmt: skip
        worker.is_called = isinstance(tick, Window)
        worker.dated_top = dated_top if worker.is_called or tick is None else workflow
        worker.later_uses = find_later_uses(workflow, decode_uses(later_uses))
        for text in warnings_for(workflow, (x.removesuffix(PARAM_INPUT) for x in called.inputs)):
            worker.differences.report(text)
        scheduled = tuple(task for task in workflow.tasks if task.dynamic != "called")
        tasks = LocalFlow(
            msgspec.structs.replace(workflow, tasks=scheduled),
            worker.run,
            worker.ask,
            run.on_end,
        )
        try:
            with warning_if_atomic(workflow, run.states, worker.differences.report):
                tasks.run(raises)
        except _Exited as failure:
            raise failure.exit from None
    return run


class _Exited(TaskFailure):
    """A task has called `sys.exit`, which must not end the other tasks."""

    def __init__(self, task: str, exit: SystemExit) -> None:
        reason = f"exit code {exit.code}" if isinstance(exit.code, int) else exit.code
        super().__init__(f"{task}: {reason}", class_names(exit))
        self.exit = exit


@dataclass
class _Worker:
    """Maps, retries and starts the tasks of one local run."""

    local: LocalRun
    workflow: Workflow
    functions: Mapping[str, Callable[..., Any]]
    window: Window
    #: Folder of the file that declares the workflow.
    folder: Path
    delays: bool
    secrets: LocalSecrets
    decisions: LocalDecisions
    #: All secrets and connections that were given, for the workflows that tasks start.
    given: tuple[Mapping[str, str], Connections]
    answers: Answers
    tracking: LocalTracking
    differences: Differences
    #: The latest message of each task that waits for something, by name of the task.
    seen: dict[str, str] = field(default_factory=dict)
    #: `Spec.later_uses` by the name of the task. In a dynamic run, those of its latest call.
    later_uses: dict[str, bytes] = field(default_factory=dict)
    #: True in a sub-workflow.
    is_called: bool = False
    #: The workflow of the top run, if that has a date.
    dated_top: Workflow | None = None
    #: By the name of a task or element.
    selectors: dict[str, Selectors] = field(default_factory=dict)

    def ask(self, task: Task) -> Condition:
        """Returns whether a task runs. It doesn't if its condition is false, or it has no data."""
        found = Condition("go") if task.when is None else self.decisions.ask(task)
        if found.outcome == "go" and (empty := find_empty(task, self.workflow, self.local.states)):
            cwd = Path.cwd() if isinstance(task.action, Python) else self.folder / (task.cwd or "")
            with suppress(TaskFailure):  # `run` reports it.
                selectors = self.decisions.name_partitions(task)[task.name]
                if reason := why_skipped(task, empty, selectors, cwd):
                    return Condition("skip", reason)
        return found

    def run(self, task: Task) -> None:
        """Runs a task, or all elements of one with `map`. Raises the exception of the last attempt
        of a failure."""
        self._check_reads(task)
        if task.map is None:
            self.selectors |= self.decisions.name_partitions(task)
            self.local.outputs[task.name] = self._try(task, task.name, {})
            return
        results, failures, partials = list[Any](), list[Exception](), self.decisions.partials
        items = self.decisions.list_items(task)
        self.selectors |= self.decisions.name_partitions(task)
        made = partials[task.name] = list[Any]()
        stops = self.workflow.on_failure == "stop" and task.cleanup is None
        for number, item in enumerate(items):
            name = f"{task.name}.{number}"
            try:
                results.append(self._try(task, name, {ITEM_INPUT: item}))
                made.append(results[-1])
            except Exception as error:
                results.append(None)
                failures.append(error)
                self.local.errors[name] = error
                if len(failures) > task.max_failed and stops:
                    break
            finally:
                if name in partials:
                    made.append(partials.pop(name))
        if len(failures) > task.max_failed:
            raise failures[0]
        self.local.outputs[task.name] = results

    def _check_reads(self, task: Task) -> None:
        if self.dated_top is not None and task.reads:
            check_dated_reads(task, self.workflow, self.dated_top)

    def _try(self, task: Task, name: str, item: Mapping[str, Any]) -> Any:
        """Returns the output of a task or element, after as many attempts as `retry` allows."""
        with training_variables(task) as variables, temporary_variables(variables):
            return self._repeat(task, name, item)

    def _repeat(self, task: Task, name: str, item: Mapping[str, Any]) -> Any:
        number, given_up = 1, time.monotonic() + looking_limit(task) / 1000
        while True:
            self.local.attempts[name] = number
            try:
                result = copy_context().run(self._run_attempt, task, name, number, item)
                self.decisions.partials.pop(name, None)
                return result
            except (Exception, SystemExit) as error:
                if isinstance(error, SystemExit) and error.code in (None, 0):
                    return None
                interval = poll_interval(task)
                asked = asked_delay(task.retry, _failure_of(task, error).exception)
                if interval and _is_not_yet(error) and time.monotonic() < given_up:
                    self.seen[name] = str(error)
                    time.sleep(
                        (max(interval, asked) if self.delays else min(interval, 1000)) / 1000
                    )
                    continue
                if number > task.retry.max or not covers(task.retry, _failure_of(task, error)):
                    if isinstance(error, SystemExit):
                        raise _Exited(name, error) from error
                    raise
            if self.delays:
                wait = min(
                    task.retry.delay * task.retry.factor ** (number - 1), task.retry.max_delay
                )
                time.sleep(max(wait, asked) / 1000)
            number += 1

    def _run_attempt(self, task: Task, name: str, number: int, item: Mapping[str, Any]) -> Any:
        warn = partial(self.differences.warn_of_change, task)
        checks = Checks(self._uses(task, name), warn)
        host = CallerHost(
            self._spec(task, name, number),
            folder=self.folder,
            function=self._function(task, item, checks),
            checks=checks,
            warn=warn,
            inputs={**self._inputs(task), **item},
            secrets=self.secrets.of_task(task),
        )
        match task.action:
            case StartWorkflow() as action if task.dynamic:
                _, params = item[ITEM_INPUT]()
                return self._call_workflow(task, name, action, host.scope(), params)
            case StartWorkflow() | Approve() | Sleep() | Wait(file=None):
                return self._run_as_server(task, name, host.scope())
        return self._run_as_worker(task, name, host)

    def _uses(self, task: Task, name: str) -> bytes:
        element = 0 if task.map is None else int(name.rpartition(".")[2])
        return uses_for_call(self.later_uses.get(task.name, b""), element)

    def _spec(self, task: Task, name: str, number: int) -> Spec:
        return Spec(
            run=RUN,
            workflow=self.workflow.name,
            version=0,
            task=for_caller(task),
            attempt=number,
            fencing_token=0,
            params=self.local.params,
            tick=self.window.end,
            tz=self.window.tz,
            tick_start=self.window.start,
            tick_covered=self.window.begin,
            bundle=None,
            inputs={},
            states=dict(self.local.states),
            seen=self.seen.get(name, ""),
        )

    def _inputs(self, task: Task) -> dict[str, Any]:
        used, outputs = references_of(for_worker(task)), self.decisions.outputs_for(task)
        files = {name + FILES_INPUT: self.tracking.files_of(name) for name in used.folders}
        passed = self.decisions.passed_for(used)
        inputs = {name: outputs[name] for name in used.outputs if name in outputs}
        if any(use.path == (EARLIER,) for use in self.workflow.later_uses.get(task.name, ())):
            inputs = own_copy(inputs)  # A later task still has to take its part of the original.
        return inputs | files | passed

    def _function(
        self, task: Task, item: Mapping[str, Any], checks: Checks
    ) -> Callable[..., Any] | None:
        def call() -> Any:
            args, kwargs = item[ITEM_INPUT]()
            return checks.call(
                self.functions[task.name], args, kwargs, partial(awaited, hooks=None)
            )

        if task.dynamic == "driver":
            return partial(self._drive, task)
        return call if task.dynamic else self.functions.get(task.name)

    def _run_as_worker(self, task: Task, name: str, host: CallerHost) -> Any:
        number, is_function = host.spec.attempt, isinstance(task.action, Python)
        LOCAL.set(self._context(name, number, host.secrets()))
        cwd = Path.cwd()  # A function runs in the caller's folder.
        LOCAL_TASK.set(task)
        if (task.files or task.reads or task.writes) and not is_function:
            cwd = self.folder / render(task.cwd or "", host.scope(), quote=False)
        with ExitStack() as stack:
            tracked = stack.enter_context(self.tracking.attempt(task, name, number, cwd))
            keep_partial = partial(self.decisions.partials.__setitem__, name)
            output = stack.enter_context(output_file(keep_partial))
            host.reserved = {**self._identity(name, number), **tracked, "GRAMPUS_OUTPUT": output}
            stack.enter_context(temporary_variables(host.reserved))
            stack.enter_context(ending_mlflow_runs(task))
            # The times of files come from a coarser clock than Python's.
            started_ns = os.stat(output).st_ctime_ns
            selectors = self.selectors.get(name) or self.selectors.get(task.name, {})
            user = allowing_missing(task, find_empty(task, self.workflow, self.local.states))
            with (
                own_folders(user, selectors, cwd, partial(self.differences.warn, task)),
                self.differences.watching(task, host),
                DEFAULT_LOGGING if is_function else nullcontext(),
            ):
                result = runner.execute(host)
            if is_function:
                return self._pass_on(task, result, started_ns, host.secrets())
            return notebook_result(result.content) if type(result) is ExecutedNotebook else result

    def _pass_on(self, task: Task, result: Any, started_ns: int, secrets: SecretValues) -> Any:
        inspection = Inspection(secrets.values)
        result = passed_on(result, started_ns, partial(self._brings_files, task), inspection)
        if refusal := inspection.refusal():
            self.differences.warn(task, "result", f"it would fail on a worker, because {refusal}")
        return result

    def _identity(self, name: str, number: int) -> dict[str, str]:
        tick = self.window.scope()
        return {
            "GRAMPUS_RUN": RUN,
            "GRAMPUS_WORKFLOW": self.workflow.name,
            "GRAMPUS_TASK": name,
            "GRAMPUS_ATTEMPT": str(number),
            "GRAMPUS_FENCING_TOKEN": "0",
            "GRAMPUS_TICK": str(self.window.end),
            "GRAMPUS_TICK_START": str(tick["start"].ms),
            "GRAMPUS_TICK_END": str(tick["end"].ms),
            "GRAMPUS_TICK_TZ": self.window.tz,
            "GRAMPUS_TICK_DATE": tick["date"],
        }

    def _brings_files(self, task: Task) -> bool:
        results, files = read_by_tasks(self.workflow)
        is_passed_up = self.is_called and task.name == self.workflow.returns
        return (task.name in results or is_passed_up) and task.name not in files

    def _run_as_server(self, task: Task, name: str, scope: dict[str, Any]) -> Any:
        """Runs a task that needs no process."""
        match task.action:
            case StartWorkflow() as action:
                return self._run_workflow(task, name, action, scope)
            case Wait(until=str(until)) if self.delays:
                text = render(until, scope, quote=False)
                found = until_time(text, self.window.end, self.window.tz)
                time.sleep(max(found - SystemClock().now(), 0) / 1000)
                return None
            case Wait():  # Other workflows are on a server.
                return None
            case Approve() as action:
                text = render(action.text, scope, quote=False)
                return answer_of(name, action, text, self.answers)
            case Sleep(duration=duration):
                time.sleep(duration / 1000)
                return None

    def _drive(self, driver: Task) -> Any:
        """Runs the function of a dynamic workflow."""
        # These are added at the end, because each attempt copies all outputs into its scope.
        calls = LocalRun({})

        def run_call(task: Task, name: str, load_arguments: Any, later_uses: bytes) -> Any:
            self.later_uses[task.name] = later_uses
            try:
                self._check_reads(task)
                if partition_templates(task):
                    function = self.functions[task.name]
                    self.selectors[name] = self.decisions.name_for_call(
                        task, function, load_arguments
                    )
                calls.outputs[name] = self._try(task, name, {ITEM_INPUT: load_arguments})
            except Exception as error:
                calls.on_end(name, TaskState.FAILED, "", error)
                raise
            calls.on_end(name, TaskState.SUCCEEDED, "", None)
            return calls.outputs[name]

        passed = self.decisions.passed
        params = self.local.params | {x.removesuffix(PARAM_INPUT): passed[x] for x in passed}
        checks = DynamicChecks(
            self.functions[driver.name],
            find_root(self.folder) or self.folder,
            self._uses(driver, driver.name),
            partial(self.differences.warn_of_change, driver),
        )
        try:
            return drive_here(self.functions[driver.name], self.workflow, params, run_call, checks)
        finally:
            self.local.outputs |= calls.outputs
            self.local.states |= calls.states
            self.local.errors |= calls.errors

    def _call_workflow(
        self,
        task: Task,
        name: str,
        action: StartWorkflow,
        scope: dict[str, Any],
        params: dict[str, Any],
    ) -> Any:
        """Runs a workflow that a dynamic one calls."""
        action = msgspec.structs.replace(
            action, params={x: f"{{{{ params.{x} }}}}" for x in params}
        )
        try:
            return self._run_workflow(task, name, action, {**scope, "params": params})
        except Exception as error:
            raised = raised_by_user(error)
            if raised is not None and not isinstance(raised, UsageError | CommandFailed):
                raise raised from raised.__cause__
            raise TaskFailure(f"{action.name} failed: {one_line(error)}") from error

    def _run_workflow(
        self, task: Task, name: str, action: StartWorkflow, scope: dict[str, Any]
    ) -> Any:
        """Runs another workflow here, and returns what that returns."""
        flow: Any = self.functions.get(task.name)
        if flow is None:
            raise UsageError(
                f"{task.name}: there is no workflow function {action.name} beside this one: import"
                " it, so that it can run here"
            )
        with without_publishing():
            other = flow.trace().workflow
        window = passed_window(self.window, other)
        called = sub_run_of(action, scope, other, window)
        for changed in called.changed:
            text = f"{action.name} gets `{changed}` as JSON, which changes the value"
            raise TaskFailure(f"{DIFFERS}{text}. Correct the param's annotation")
        secrets, connections = self.given
        outputs: dict[str, Any] = {}
        try:
            run = run_local(
                flow, {}, called=called, tick=window, delays=self.delays, secrets=secrets,
                connections=connections, outputs=outputs, answers=self.answers,
                later_uses=self._uses(task, name), dated_top=self.dated_top,
            )  # fmt: skip
        except BaseException:
            if other.returns in outputs:
                self.decisions.partials[name] = outputs[other.returns]
            raise
        self.local.warnings += run.warnings
        return run.outputs.get(other.returns)

    def _context(self, task: str, number: int, secrets: SecretValues) -> Context:
        return Context(
            run=RUN,
            workflow=self.workflow.name,
            version=0,
            task=task,
            attempt=number,
            fencing_token=0,
            tick=at_tick(self.window.end, self.window.tz),
            tick_start=self.window.scope()["start"].when,
            tick_end=self.window.scope()["end"].when,
            params=dict(self.local.params),
            secrets=Secrets(secrets.secrets()),
        )


def _is_not_yet(error: BaseException) -> bool:
    if isinstance(error, SystemExit):
        return error.code == NOT_YET_EXIT
    return isinstance(error, NotYet) or (
        isinstance(error, CommandFailed) and error.exit_code == NOT_YET_EXIT
    )


def _failure_of(task: Task, error: BaseException) -> Failure:
    """Returns what a worker would report about an attempt that ended with `error`."""
    if isinstance(error, CommandFailed):
        return Failure(error.exit_code)
    if isinstance(error, subprocess.TimeoutExpired) and not isinstance(task.action, Python):
        return Failure(None, is_timeout=True)
    code = error.code if isinstance(error, SystemExit) and isinstance(error.code, int) else 1
    return Failure(code, error.names if isinstance(error, TaskFailure) else class_names(error))
