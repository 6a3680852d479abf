"""Gives a job the command and options of the job that it resumes."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from typing import Any, NamedTuple

from msgspec.structs import replace

from grampus.cli.run.jobs import read_job
from grampus.cli.submit.definition import TASK, item_template
from grampus.domain.datasets.options import override
from grampus.domain.definition.project_lines import is_itself
from grampus.domain.training.checkpoint_paths import RESUMED_VARIABLE
from grampus.domain.workflow import Task
from grampus.errors import UsageError
from grampus.sdk.answers import Run, Started
from grampus.sdk.client import Client
from grampus.sdk.loading.loaded import Loaded


class EarlierJob(NamedTuple):
    run: Run
    task: Task
    #: Its shell command, from `exec` on.
    command: str

    def grid(self) -> dict[str, list[str | float]]:
        """Returns the values of `--each`."""
        parts = self.task.map if isinstance(self.task.map, list) else [{}]
        return {name: list(dict.fromkeys(part[name] for part in parts)) for name in parts[0]}

    def words(self) -> list[str]:
        return shlex.split(self.command)[1:]

    def fill(self, task: Mapping[str, Any]) -> dict[str, Any]:
        """Adds the fields that are read together with the folder, unless flags have set them."""
        old = self.task
        requires = [
            re.sub(r"^(\..*)#sha256=\w*$", r"\1", x) for x in old.requires if not is_itself(x)
        ]
        kept = {"shell": self.command, "requires": requires, "image": old.image, "cwd": old.cwd}
        filled = {field: value for field, value in kept.items() if value} | dict(task)
        if old.map is not None:
            filled["map"] = old.map
        filled["env"] = {**old.env, **task.get("env", {})}
        texts = " ".join([filled["shell"], *filled["env"].values()])
        for name in self.grid():
            if item_template(name) not in texts:
                raise UsageError(f"run {self.run.id} is a sweep: write {{{name}}} in the command")
        return filled | {"checkpoints": True, "shell": self._check_for_files() + filled["shell"]}

    def _check_for_files(self) -> str:
        """Only the worker can see whether the earlier job has saved anything. The variable is
        unset after `run retry --from job`, which starts over on purpose."""
        text = f"grampus: run {self.run.id} left no checkpoints"
        if self.task.map is None:
            otherwise = (
                f"{{ echo '{text}. To start over, submit without --resume' >&2; exit 125; }}"
            )
        else:
            otherwise = f"echo '{text} for this part, so it starts over' >&2"
        has_files = '[ -n "$(ls -A "$GRAMPUS_CHECKPOINTS")" ]'
        return f'{has_files} || [ -z "${{{RESUMED_VARIABLE}-}}" ] || {otherwise}; '

    def with_options(self, loaded: Loaded, given: Mapping[str, Any]) -> Loaded:
        """Returns the new job with the earlier options for all fields that aren't `given`."""
        new = loaded.workflow.tasks[0]
        fields = {name: getattr(new, name) for name in Task.__struct_fields__ if name in given}
        resources = {name: getattr(new.resources, name) for name in given.get("resources", ())}
        fields |= {"action": new.action, "resources": replace(self.task.resources, **resources)}
        inherited = {"reads": self.task.reads, "writes": self.task.writes}
        tasks = (replace(self.task, **override(inherited, fields)),)
        return replace(loaded, workflow=replace(loaded.workflow, tasks=tasks))

    def resume(self, client: Client, loaded: Loaded, priority: int | None) -> Started:
        """Runs the parts that didn't succeed, or all of them if the job has succeeded."""
        run = self.run
        task = TASK if run.state == "SUCCEEDED" else None
        priority = run.priority if priority is None else priority
        return client.submit_trial(loaded, priority=priority, like=run, task=task, resume=True)


def job_to_resume(client: Client, run: Run, name: str | None) -> EarlierJob:
    """Raises UsageError if the run can't be resumed."""
    if (found := read_job(client, run, passwords=True)) is None:
        fix = f"run retry {run.id} --latest"
        if run.trial:
            fix = f"run start FILE --trial --like {run.id} --from TASK"
        raise UsageError(f"run {run.id} isn't a job. To continue it: grampus {fix}")
    job = EarlierJob(run, *found)
    if not job.task.checkpoints:
        raise UsageError(
            f"run {run.id} was submitted without --checkpoints, so there is nothing to resume."
            " To start over, submit without --resume"
        )
    if name not in (None, run.workflow):
        raise UsageError(f"a resumed job keeps its name, {run.workflow}: leave out --name")
    return job
