"""Warns about absolute paths into the author's checkout, which usually come from `__file__`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path

from grampus.domain.templates.template import texts_in
from grampus.domain.workflow import Python, Workflow
from grampus.errors import Problem
from grampus.sdk.tracing.recording import Place
from grampus.system.project_root import project_of


def checkout_path_notes(
    workflow: Workflow, folder: Path, places: Mapping[str, Place]
) -> Iterator[Problem]:
    """Yields a warning for the first such path on each line. `folder` has the workflow's file."""
    root = project_of(folder)
    if root is None:
        return
    values: list[tuple[str, object]] = [("", param.default) for param in workflow.params]
    for task in workflow.tasks:
        arguments = task.action.args if isinstance(task.action, Python) else None
        values.append((f"tasks.{task.name}", [arguments, task.map, task.env]))
    found: dict[Place, str] = {}
    for field, value in values:
        for text in texts_in(value):
            if text.startswith(str(root)) and Path(text).is_relative_to(root):
                found.setdefault(places.get(field, places[""]), text)
    for place, text in found.items():
        relative = Path(text).relative_to(root).as_posix()
        yield Problem(
            f"{text} is in your checkout, which workers may not have. Tasks start in the deployed"
            f' copy of the project. Write "{relative}" to use that',
            *place,
        )
