"""Lets the runner execute an attempt in the caller's process, with the caller's objects."""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from grampus.domain.scalars.database_values import plain_rows
from grampus.domain.templates.template import evaluate, render
from grampus.domain.worker_task import for_worker
from grampus.domain.workflow import Notebook, Python, Score, Shell, Sql, Task
from grampus.ids import run_id
from grampus.sdk.local_run.command import run_command
from grampus.system.portable import IS_LINUX
from grampus.tasks.changes.checks import Checks
from grampus.tasks.failure import TaskFailure
from grampus.tasks.kinds.python import awaited
from grampus.tasks.kinds.shell import render_command
from grampus.tasks.secret_values import SecretValues
from grampus.tasks.spec import Spec
from grampus.tasks.startup.host import Host


def for_caller(task: Task) -> Task:
    """Returns the task for a local `Spec`. A file with the same path stands in for a notebook of
    the cluster, and elements run without batches."""
    task = for_worker(replace(task, batch=None))
    if not isinstance(action := task.action, Notebook):
        return task
    if not IS_LINUX:
        raise TaskFailure("a notebook task needs Linux: replace it here, or run it on a node")
    local = Notebook(
        file=action.file or action.path,
        params=action.params,
        kernel=action.kernel,
        folder="none" if action.folder == "none" or task.cwd is not None else "read",
    )
    return replace(task, action=local)


class CallerHost(Host):
    owns_process = False

    def __init__(
        self,
        spec: Spec,
        *,
        folder: Path,
        function: Callable[..., Any] | None,
        inputs: dict[str, Any],
        secrets: SecretValues,
        checks: Checks,
        warn: Callable[[str], None],
    ) -> None:
        """`folder` has the workflow's files. In a dynamic run, `function` takes no arguments."""
        super().__init__(spec)
        self._folder, self._function, self._warn = folder, function, warn
        self._inputs, self._secrets, self._checks = inputs, secrets, checks
        #: The variables that Grampus has set for the attempt. They win over `env`.
        self.reserved: Mapping[str, str] = {}
        #: The task's `cwd`. The caller's working directory never changes.
        self.cwd = os.path.expanduser(spec.task.cwd) if spec.task.cwd else ""

    def warn(self, text: str) -> None:
        self._warn(text)

    def checks(self) -> Checks:
        return self._checks

    def secrets(self) -> SecretValues:
        return self._secrets

    def inputs(self) -> dict[str, Any]:
        if isinstance(self.spec.task.action, Sql | Shell):
            return self._inputs
        return {name: plain_rows(value) for name, value in self._inputs.items()}

    @contextmanager
    def variables(self, rendered: Mapping[str, str]) -> Iterator[None]:
        with temporary_variables({**rendered, **self.reserved}):
            yield

    def enter(self, folder: str) -> None:
        self.cwd = os.path.expanduser(folder)

    def working_directory(self) -> str:
        if not isinstance(self.spec.task.action, Shell):
            return os.getcwd()
        return str(self._folder / self.cwd)

    def folder_of(self, file: str | None) -> str:
        return str(self._folder)

    def import_module(self, action: Python) -> None:
        """The caller has imported it."""

    def function(self, action: Python) -> Callable[..., Any]:
        assert self._function is not None
        return self._function

    def run_dynamic(self, action: Python) -> Any:
        return awaited(self.function(action)(), None)

    def run_shell(self, action: Shell, scope: Mapping[str, Any]) -> Any:
        command = render_command(action.command, scope)
        with self._checks.command(scope):
            return run_command(self.spec.task, command, self._folder / self.cwd)

    def run_score(self, action: Score, scope: Mapping[str, Any]) -> Any:
        """Applies the model of the node that `Client()` finds."""
        import grampus  # Not at the top, because `Client` is in a higher layer than this module.
        from grampus.domain.model import Manifest
        from grampus.tasks.models.isolation.own_code import run_isolated
        from grampus.tasks.scoring.table_scoring import score_tables

        action = replace(action, params=evaluate(action.params, scope))
        *source, target = (
            os.path.join(self._folder, self.cwd, render(path, scope, quote=False))
            for path in (*action.source, action.target)
        )
        with (
            grampus.Client() as client,
            tempfile.TemporaryDirectory(prefix="grampus-model-") as folder,
        ):
            found = client.models.download(action.model, Path(folder, "files"))
            manifest = msgspec.convert(found.manifest, Manifest).content()
            Path(folder, "manifest.json").write_bytes(manifest)
            run = run_id(os.urandom(8))
            arguments = (action, folder, source, target, run, self.spec.task.name)
            client.models._refuse_unstored(Path(folder))
            return run_isolated(Path(folder), score_tables, *arguments)


@contextmanager
def temporary_variables(env: Mapping[str, str]) -> Iterator[None]:
    """Sets environment variables of this process, and restores them at the end."""
    before = {name: os.environ.get(name) for name in env}
    try:
        _set_variables(env)
        yield
    finally:
        _set_variables(before)


def _set_variables(env: Mapping[str, str | None]) -> None:
    for name, text in env.items():
        if text is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = text
    if "TZ" in env and hasattr(time, "tzset"):  # Windows doesn't have it.
        time.tzset()
