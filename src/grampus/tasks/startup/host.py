"""The steps of the runner that assume an attempt has its process to itself.

`local()` shares its process with the caller, so it overrides them in `sdk/local_run/host.py`.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any

from grampus.domain.definition.workflow_module import WORKFLOW_MODULE
from grampus.domain.templates.references import WARN, refuse
from grampus.domain.templates.template import is_template, may_contain
from grampus.domain.workflow import Python, Score, Shell
from grampus.tasks.cache.hints import WATCHED
from grampus.tasks.changes.checks import Checks
from grampus.tasks.failure import TaskFailure
from grampus.tasks.kinds import python
from grampus.tasks.reports.run_warnings import warn
from grampus.tasks.secret_values import SecretValues, held
from grampus.tasks.spec import Spec, load_inputs, scope_of
from grampus.tasks.values.carried_files import UNPACKED


class Host:
    """The process in which the attempt `spec` runs."""

    #: A worker has started the process, and waits for its output file.
    is_on_worker = False
    #: The attempt may handle signals, and replace the process.
    owns_process = True
    #: The attempt may start over in a fresh interpreter.
    can_restart = False
    #: The module was imported with the task's `env`, and may have changed it since.
    has_environment = False
    #: The arguments of a function, if a fork's shim has computed them.
    arguments: Mapping[str, Any] | None = None
    #: The folder in which the attempt has started. The worker collects files from there.
    start_folder = ""

    def __init__(self, spec: Spec, hooks: python.Hooks | None = None) -> None:
        self.spec, self.hooks = spec, hooks
        self._outputs: dict[str, Any] | None = None

    def checks(self) -> Checks:
        is_cached = WATCHED in os.environ
        return Checks(self.spec.later_uses, warn, is_cached, has_worker=True)

    def warn(self, text: str) -> None:
        """Adds a warning to the run."""
        warn(text)

    def record_inputs(self, scope: Mapping[str, Any]) -> None:
        """Records what the templates become. Only the attempts of a cluster do."""

    def secrets(self) -> SecretValues:
        return held()

    def inputs(self) -> dict[str, Any]:
        """Returns the upstream results. Unpickling them can import the user's modules."""
        return load_inputs(self.spec)

    def outputs(self) -> dict[str, Any]:
        """Returns the inputs that templates can use, and keeps them for `scope`."""
        if self._outputs is None:
            self._outputs = {} if self.spec.task.dynamic else self.inputs()
        return self._outputs

    def scope(self) -> dict[str, Any]:
        """Returns the values that templates can use. The inputs are freed with it, which makes room
        for writing the result."""
        outputs, self._outputs = self.outputs(), None
        return self.scope_with(outputs)

    def scope_with(self, outputs: dict[str, Any]) -> dict[str, Any]:
        spec = self.spec
        scope = scope_of(
            params=spec.params,
            after=spec.task.after,
            outputs=outputs,
            tick=spec.tick if _needs_tick(spec) else None,
            tz=spec.tz,
            run=spec.run,
            workflow=spec.workflow,
            version=spec.version,
            secrets=self.secrets(),
            tick_start=spec.tick_start,
            tick_covered=spec.tick_covered,
            states=spec.states,
        )
        scope[WARN] = refuse
        return scope

    @contextmanager
    def variables(self, rendered: Mapping[str, str]) -> Iterator[None]:
        """Sets variables of the task's `env` for the block."""
        from grampus.tasks.reports.rendered_env import showing

        os.environ.update(rendered)
        if "TZ" in rendered and hasattr(time, "tzset"):
            time.tzset()
        with showing(name for name in rendered if is_template(self.spec.task.env[name])):
            yield

    def enter(self, folder: str) -> None:
        """Changes to a `cwd` that was a template. The process has started in any other."""
        try:
            os.chdir(os.path.expanduser(folder))
        except (OSError, ValueError) as error:
            why = error.strerror if isinstance(error, OSError) else error
            raise TaskFailure(f"cannot enter the folder {folder!r}: {why}") from None

    def working_directory(self) -> str:
        """Returns the folder in which the task's code runs."""
        return os.getcwd()

    def folder_of(self, file: str | None) -> str | None:
        """Returns the folder that a SQL file or notebook is relative to."""
        return self.spec.bundle

    def import_module(self, action: Python) -> None:
        """Precedes `inputs`, which would otherwise import libraries ahead of the module's code."""
        if WORKFLOW_MODULE in self.spec.task.env:
            from grampus.tasks.startup.workflow_import import import_workflow

            import_workflow(self.spec.task.env)
        python.load(action.call, None)

    def function(self, action: Python) -> Callable[..., Any]:
        return python.load(action.call, self.hooks)

    def run_dynamic(self, action: Python) -> Any:
        from grampus.tasks.dynamic.attempt import run_dynamic

        return run_dynamic(self.spec, action, self.hooks, self.checks())

    def run_score(self, action: Score, scope: Mapping[str, Any]) -> Any:
        from grampus.tasks.kinds import score

        return score.run(action, scope, self.spec)

    def run_shell(self, action: Shell, scope: Mapping[str, Any]) -> Any:
        """Replaces this process with the command."""
        from grampus.tasks.kinds import shell

        task = self.spec.task
        if self.spec.later_uses and UNPACKED:
            from grampus.tasks.changes.commands import save, watch_files

            save(watch_files(self.spec.later_uses, scope), self.spec.scratch)
        # Without a bundle, an attempt starts in its own folder, unless `cwd` names another.
        own_folder = self.spec.bundle or ("." if task.cwd is None else None)
        if task.secrets or task.connections or (task.engine and task.endpoint):
            from grampus.tasks.notebook.with_secrets import with_secrets

            # This is an interpreter.
            with_secrets(task, held(), partial(shell.run, action, scope, own_folder))
        shell.run(action, scope, own_folder)


def _needs_tick(spec: Spec) -> bool:
    """Returns True if a template may use `tick`. Computing it touches many pages of memory, each of
    which a warm attempt has to copy."""
    action = spec.task.action
    if not isinstance(action, Python):
        return True
    return may_contain([action.args, spec.task.env, spec.task.cwd], "tick")
