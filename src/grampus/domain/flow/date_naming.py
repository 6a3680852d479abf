"""Finds the datasets and partitions that a date names, without running it.

The names come from the definition, the tick and the params. Whatever only a run can know, such as
an output or an item, counts as a star.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from grampus.domain.datasets.date_names import NamedUse
from grampus.domain.datasets.latest import LATEST
from grampus.domain.datasets.options import DatasetUse, uses_of
from grampus.domain.datasets.partition_names import is_pattern
from grampus.domain.datasets.selectors import SelectorError, render_uses
from grampus.domain.flow.own_partitions import INSERTION
from grampus.domain.params import default_value
from grampus.domain.schedules.schedule_params import convert_value
from grampus.domain.schedules.window import Find, Window, passed_window
from grampus.domain.templates.references import ITEM
from grampus.domain.templates.template import evaluate, is_template, references_in
from grampus.domain.workflow import StartWorkflow, Task, Workflow

#: How many sub-workflows of one date are looked at.
_MAX_CALLS = 200
_EVERYTHING = ("*",)


def name_date(
    workflow: Workflow, window: Window, given: Mapping[str, Any], find: Find
) -> list[NamedUse]:
    """Returns what a date's tasks name, and those of its sub-workflows. `given` has the templates
    that its schedule has for params. Raises InvalidInput if the time zone is unknown."""
    return name_run(workflow, window, _known_params(workflow, window, given, {}), find)


def name_run(
    workflow: Workflow, window: Window, params: Mapping[str, Any], find: Find
) -> list[NamedUse]:
    """Like `name_date`, with the values of the params. Those that are left out are unknown."""
    found, calls = list[NamedUse](), [("", workflow, window, params)]
    for owner, each, its_window, its_params in calls:
        scope = {"tick": its_window.scope(), "params": its_params}
        for task in each.tasks:
            found += _name_task(each, task, owner or task.name, scope)
            action = task.action
            if not isinstance(action, StartWorkflow) or len(calls) > _MAX_CALLS:
                continue
            if started := find(action.name):
                passed = passed_window(its_window, started)
                values = _known_params(started, passed, action.params, scope)
                calls.append((owner or task.name, started, passed, values))
    return found


def _known_params(
    workflow: Workflow, window: Window, given: Mapping[str, Any], caller: Mapping[str, Any]
) -> dict[str, Any]:
    tick, known = window.scope(), {}
    scope = caller or {"tick": tick, "params": {}}
    for param in workflow.params:
        with suppress(ValueError):  # For example, it needs an event.
            if param.name in given:
                if _is_known(given[param.name], scope):
                    known[param.name] = convert_value(param, evaluate(given[param.name], scope))
            elif not param.required:
                known[param.name] = default_value(param, tick)
    return known


def _is_known(template: object, scope: Mapping[str, Any]) -> bool:
    """Rendering alone wouldn't tell, because `default` hides a missing value."""
    used = references_in(template)
    if used.outputs or used.states or ITEM in used.newer:
        return False
    return all(name in scope["params"] for name in used.params)


def _name_task(
    workflow: Workflow, task: Task, owner: str, scope: Mapping[str, Any]
) -> Iterator[NamedUse]:
    def can_render(insertion: str) -> bool:
        with suppress(ValueError):
            if _is_known(insertion, scope):
                evaluate(insertion, scope)
                return True
        return False

    for use in uses_of(task):
        templates = tuple(_with_stars(each, can_render) for each in use.partitions)
        selectors = _render(use, templates, scope) if templates else ()
        is_vague = selectors == _EVERYTHING or any(
            is_pattern(each) and not is_template(each) for each in templates
        )
        is_latest = use.dataset + LATEST in getattr(task, use.option)
        yield NamedUse(
            owner, use.dataset, use.is_write, selectors, is_vague, is_latest, use.replaces,
            use.allows_missing,
        )  # fmt: skip


def _with_stars(template: str, can_render: Callable[[str], bool]) -> str:
    kept, level = "", ""
    for piece in INSERTION.split(template):
        if not INSERTION.fullmatch(piece):
            kept, level = kept + piece, (level + piece).rpartition("/")[2]
        elif can_render(piece):
            kept += piece
        elif "=" in level:
            kept += "*"
        else:
            return f"{kept}*"  # This value is a part of a path, so it may have several levels.
    return kept


def _render(
    use: DatasetUse, templates: tuple[str, ...], scope: Mapping[str, Any]
) -> tuple[str, ...]:
    # Only a reader may have patterns, or an empty list.
    reader = DatasetUse("reads", use.dataset, "", partitions=templates, allows_missing=True)
    try:
        return render_uses([reader], scope)[reader.key]
    except SelectorError:  # Its run is going to fail, and a corrected one could name anything.
        return _EVERYTHING
