"""Runs one attempt: first what surrounds a task, in order, and then the action of its kind.

Only this process decodes pickles, imports the user's code and renders complex templates. To start
fast, it imports the code of an entry only when that entry applies.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from grampus.domain.workflow import Http, Notebook, Python, Score, Shell, Sql, Wait
from grampus.tasks.cache.hints import WATCHED
from grampus.tasks.callables import find
from grampus.tasks.failure import TaskFailure
from grampus.tasks.own_temporary import TEMPORARY
from grampus.tasks.spec import Spec, decode_spec
from grampus.tasks.startup import actions, outcome, steps
from grampus.tasks.startup.attempt_host import AttemptHost
from grampus.tasks.startup.host import Host
from grampus.tasks.startup.own_layer import LAYER
from grampus.tasks.startup.steps import (
    has,
    has_bundle,
    has_variable,
    is_function,
    is_new_batch,
    on_worker,
)

if TYPE_CHECKING:
    from grampus.tasks.kinds.python import Hooks
    from grampus.tasks.startup.libraries import Preloaded


class Entry:
    """Something that surrounds a task if all its `conditions` hold. `code` is a function, or its
    name as `module:function`, which is imported only then."""

    def __init__(self, code: Callable[..., Any] | str, *conditions: steps.Condition) -> None:
        self.code, self.conditions = code, conditions

    def applies(self, host: Host) -> bool:
        for holds in self.conditions:  # `all` would cost each attempt several microseconds.
            if not holds(host):
                return False
        return True

    def load(self) -> Callable[..., Any]:
        return find(self.code) if isinstance(self.code, str) else self.code


class Before(Entry):
    """The runner calls `code(host)`, and goes on."""


class Around(Entry):
    """The runner returns `code(host, run)`, where `run()` goes on and returns the result."""


#: What surrounds a task, outermost first. See "A new task option" in CONTRIBUTING.md.
SURROUNDINGS = (
    Before(steps.prepare_process, on_worker),
    Before(steps.move_to_temporary_folder, on_worker, has_variable(TEMPORARY)),
    Before(steps.move_to_layer, on_worker, has_variable(LAYER)),
    Before(steps.take_secrets, on_worker, has_variable("GRAMPUS_SECRETS")),
    Before(steps.set_up_logging, on_worker, is_function),
    Around(steps.limit_exit, on_worker, lambda host: host.spec.task.nodes > 1),
    Around(steps.flush_metrics, on_worker),
    # Below this entry, `run()` returns the task's result. Above it, it returns the exit code.
    Around(outcome.report, on_worker),
    Before(steps.note_start_folder),
    Around(steps.watch_driver, on_worker, lambda host: host.spec.task.dynamic == "driver"),
    Before(steps.set_import_path, has_bundle),
    Before(steps.mark_imports, has_bundle, has_variable(WATCHED)),
    Before(steps.watch_listings, has_variable(steps.UNLISTABLE)),
    Before(steps.connect_mlflow, on_worker, has_variable("GRAMPUS_MLFLOW")),
    Around("grampus.tasks.startup.environment:run_in_environment", has("env", "cwd")),
    Around("grampus.tasks.engines.attempt:run_with_engine", has("engine")),
    Before("grampus.tasks.startup.batch_import:import_for_batch", is_function, is_new_batch),
    Before(steps.import_module, is_function),
    # An entry that you add here surrounds only the action, and the loading of its inputs.
)

#: Each kind of task: its action, an option that it sets, and what runs it. The first match counts.
KINDS: tuple[tuple[type, str | None, Callable[[Host, Any, actions.Scope], Any]], ...] = (
    (Python, "airflow", actions.run_airflow),
    (Python, "dynamic", actions.run_dynamic),
    (Python, "batch", actions.run_batch),
    (Python, None, actions.run_function),
    (Shell, None, actions.run_shell),
    (Sql, None, actions.run_sql),
    (Http, None, actions.run_http),
    (Notebook, None, actions.run_notebook),
    (Score, None, actions.run_score),
    (Wait, None, actions.run_wait),
)


def main(
    spec: Spec | None = None,
    arguments: Mapping[str, Any] | None = None,
    hooks: Hooks | None = None,
    preloaded: Preloaded | None = None,
) -> int:
    """Runs an attempt on a worker, and returns its exit code.

    `spec`: content of `$GRAMPUS_SPEC`; None to read it from there. `arguments`: the result of
    `plain_arguments` for it, if that was called. `preloaded` is None unless this is a fork.
    """
    if spec is None:
        with open(os.environ["GRAMPUS_SPEC"], "rb") as file:
            spec = decode_spec(file.read())
    code: int = execute(AttemptHost(spec, arguments, hooks, preloaded))
    return code


def execute(host: Host, first: int = 0) -> Any:
    """Runs a task inside the surroundings that apply, from the one at `first`. For `run debug` and
    `local()`, it returns the task's result, and lets its exceptions pass."""
    for position, entry in enumerate(SURROUNDINGS[first:], first):
        if not entry.applies(host):
            continue
        if isinstance(entry, Around):
            return entry.load()(host, partial(execute, host, position + 1))
        entry.load()(host)
    return _run_action(host)


def _run_action(host: Host) -> Any:
    if host.arguments is not None:
        return actions.run_with_arguments(host, host.arguments)
    task = host.spec.task
    for action, option, run in KINDS:
        if isinstance(task.action, action) and (option is None or getattr(task, option)):
            return run(host, task.action, host.scope())
    raise TaskFailure(f"{type(task.action).__name__} is not for the runner")
