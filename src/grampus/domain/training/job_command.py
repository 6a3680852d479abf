"""Recognizes jobs, which `grampus submit`, `model score` and `model update` start as unpublished
workflows, and recovers their commands."""

from __future__ import annotations

import re
import shlex

from grampus.domain.training.job_files import JOB_TASK
from grampus.domain.workflow import Python, Score, Shell, Task, Workflow

_EXEC = re.compile(r"(?:^|; )(exec .*)", re.DOTALL)
_ITEM = re.compile(r'\{\{ item(?:\.(\w+)|\["(\w+)"\]) \}\}')
_UPDATE = "grampus.sdk.models.update_task:run_update"


def submitted_task(workflow: Workflow) -> tuple[Task, str] | None:
    """Returns the task of `grampus submit` and its command from `exec` on, or None."""
    match workflow.tasks:
        case [Task(action=Shell(command=command)) as task] if task.name == JOB_TASK:
            if found := _EXEC.search(command):
                return task, found[1]
    return None


def job_command(workflow: Workflow) -> str:
    """Returns the command of a job for people to read, or "" if the workflow is no job."""
    if submitted := submitted_task(workflow):
        return _as_typed(submitted[1])
    match [task.action for task in workflow.tasks[:1]]:
        case [Score() as score] if workflow.tasks[0].name == "part_1":
            sources = [word for path in score.source for word in ("--in", path)]
            return shlex.join(["model", "score", score.model, *sources, "--out", score.target])
        case [Python(function, {"model": str(model), "file": str(file)})] if function == _UPDATE:
            return shlex.join(["model", "update", model, file])
    return ""


def job_variables(workflow: Workflow) -> dict[str, str]:
    """Returns what `grampus submit --env` has set."""
    submitted = submitted_task(workflow)
    return {
        name: _with_placeholders(text).replace('{{ "{" }}', "{")
        for name, text in (submitted[0].env if submitted else {}).items()
        if not name.startswith("_GRAMPUS_") and not text.startswith("{{ secrets.")
    }


def name_flags(reason: str) -> str:
    """Replaces the fields in Grampus's advice about memory with the flags that set them."""
    return reason.replace(
        "raise resources.memory, or set max_memory", "raise --memory, or set --max-memory"
    ).replace("raise resources.max_memory", "raise --max-memory")


def _as_typed(command: str) -> str:
    """Undoes what `grampus submit` does to turn a command into a template."""
    text = command.removeprefix("exec ").replace('"$GRAMPUS_CHECKPOINTS"', "{checkpoints}")
    return _with_placeholders(text).replace("{''", "{")


def _with_placeholders(text: str) -> str:
    return _ITEM.sub(lambda found: f"{{{found[1] or found[2]}}}", text)
