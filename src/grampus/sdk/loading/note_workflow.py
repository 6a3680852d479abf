"""Creates the workflows that run a single note, for `grampus notebook run` and `note schedule`."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

from grampus.domain.definition.workflow_pattern import matches_workflow
from grampus.domain.graph import canonical
from grampus.domain.note_path import HOME, SHARED
from grampus.domain.scalars.suggestions import did_you_mean, few_suggestions
from grampus.domain.secrets.note_needs import read_needs
from grampus.domain.training.engines import jars_env
from grampus.domain.validation.workflow import check_workflow
from grampus.domain.workflow import (
    DEFAULT_GROUP,
    Notebook,
    Param,
    Schedule,
    Task,
    Workflow,
)
from grampus.errors import InvalidInput, Refused
from grampus.sdk.loading.loaded import Loaded
from grampus.tasks.notebook.param_names import read_params

#: Name of its only task.
TASK = "notebook"
_NO_NAME = re.compile(r"[^A-Za-z0-9_]+")


def note_workflow(
    path: str,
    params: Mapping[str, Any],
    version: int | None,
    group: str | None,
    content: bytes = b"",
    name: str | None = None,
) -> Loaded:
    """Returns a workflow with one task, which executes the note. `content` is the notebook.
    Raises InvalidInput.

    The values are params of the run, so they are not read as templates, and runs can be found by
    them."""
    workflow = Workflow(
        workflow_name(path) if name is None else name,
        (_task(path, content, params, version, group),),
        params=tuple(Param(key, "json", required=True) for key in params),
        description=f"Runs the note {path}",
        is_job=True,
    )
    return _checked(workflow, path)


def scheduled_note_workflow(
    path: str,
    content: bytes,
    cron: str,
    params: Mapping[str, Any],
    name: str | None = None,
    tz: str | None = None,
    group: str | None = None,
) -> Loaded:
    """Returns a workflow that executes the newest version of the note on a schedule. `params`
    become its defaults, so they may be templates of the tick. Raises InvalidInput."""
    workflow = Workflow(
        workflow_name(path) if name is None else name,
        (_task(path, content, params, None, group, report=True),),
        params=tuple(_param(key, value) for key, value in params.items()),
        schedule=Schedule(cron, tz=tz or Schedule().tz),
        description=f"Runs the note {path}",
    )
    return _checked(workflow, path)


def runs_only(definition: Mapping[str, Any], path: str) -> bool:
    """Returns True if a definition, as the API shows it, does nothing but execute this note."""
    return [task["action"].get("path") for task in definition.get("tasks", ())] == [path]


def workflow_name(path: str, patterns: Sequence[str] = ()) -> str:
    """Returns the default name of a note's workflow. `patterns` are those of which its user is an
    author. If none matches `note_…`, the name begins like the one that fits the note's folder.
    Raises Refused if it isn't clear which team may see the note."""
    stem = path.rpartition("/")[2].removesuffix(".ipynb")
    name = f"note_{_NO_NAME.sub('_', stem).strip('_') or 'run'}"[:64]
    top = path.partition("/")[0]
    return allowed_name(name, top, patterns, is_team_folder=top not in (HOME, SHARED))


def allowed_name(
    name: str, folder: str, patterns: Sequence[str], *, is_team_folder: bool = False
) -> str:
    """Returns `name` if one of `patterns` matches it, and else a name within the pattern that fits
    `folder`, or within the only one. The name decides who sees the work, so this raises Refused
    instead of choosing between teams, or taking work out of another team's folder."""
    if not patterns or any(matches_workflow(each, name) for each in patterns):
        return name
    names = {p: (p[:-1] + name)[:64] if p.endswith("*") else p for p in patterns}
    fitting = [p for p in patterns if p == folder or matches_workflow(p, f"{folder}_")]
    if fitting:
        return names[max(fitting, key=len)]
    if is_team_folder:
        problem = f"you aren't an author of {folder}, so this would run under another team's name"
    elif len(patterns) > 1:
        problem = (
            f"you are an author of {', '.join(patterns)}, so it isn't clear whose work this is"
        )
    else:
        return names[patterns[0]]
    choices = " or ".join(f"--name {each}" for each in names.values())
    raise Refused(f"{problem}. The name decides who sees its code and output. Pass {choices}")


def _task(
    path: str,
    content: bytes,
    params: Collection[str],
    version: int | None,
    group: str | None,
    report: bool = False,
) -> Task:
    references = {key: _reference(key) for key in params}
    action = Notebook(path, version=version, params=references, folder="write", report=report)
    needs = read_needs(path, content)
    group = group or needs.group or DEFAULT_GROUP
    return Task(
        TASK, action, group=group, secrets=needs.secrets, connections=needs.connections,
        resources=needs.resources, engine=needs.engine, nodes=needs.nodes, env=jars_env(needs.jars),
    )  # fmt: skip


def _param(name: str, value: Any) -> Param:
    match value:
        case str():
            return Param(name, "str", value)
        case bool():
            return Param(name, "bool", value, nullable=True)
        case int():
            return Param(name, "int", value, nullable=True)
        case float():
            return Param(name, "float", value, nullable=True)
    return Param(name, "json", value)


def _checked(workflow: Workflow, path: str) -> Loaded:
    if problems := check_workflow(canonical(workflow)):
        raise InvalidInput(problems)
    return Loaded(canonical(workflow), None, Path(path))


@few_suggestions()
def check_note_params(path: str, content: bytes, names: Collection[str]) -> list[str]:
    """Returns a text for each param that no cell of the note uses. This is no error, because
    programs may give the same params to all notes."""
    note = read_params(content) if names else None
    if note is None:
        return []
    free = [name for name in note.names if name not in names]
    return [
        f"{path} has no param `{name}`{did_you_mean(name, free)}"
        for name in note.without_effect(names)
    ]


def _reference(key: str) -> str:
    return "{{ params." + key + " }}"
