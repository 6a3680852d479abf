"""Loads the workflow that a user starts, and checks it before anything is stored on the server."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from grampus.clock import SystemClock
from grampus.errors import UsageError

if TYPE_CHECKING:
    from datetime import date

    from grampus.domain.workflow import Workflow
    from grampus.sdk.loading.load import Loaded


def load_one(what: object) -> Loaded:
    """Returns the workflow of a function, or of a file that declares exactly one. Raises
    InvalidInput or UsageError."""
    from grampus.sdk.loading.load import load, load_workflow
    from grampus.sdk.loading.loaded import not_started

    if isinstance(what, str):
        raise UsageError(
            f"a trial needs a workflow function or the Path of a file, not the name {what!r}"
        )
    if not isinstance(what, Path):
        return load_workflow(what)
    loaded = load(what)
    loaded = [each for each in loaded if each.workflow.service is None] or loaded
    loaded = list(not_started(loaded)) or loaded
    if len(loaded) != 1:
        names = ", ".join(each.workflow.name for each in loaded) or "no workflow"
        raise UsageError(f"{what} declares {names}: pass the function of one workflow")
    return loaded[0]


def check_params(
    workflow: Workflow, given: Mapping[str, Any], tick: str | date | None = None
) -> None:
    """Raises InvalidInput if the server would refuse these params, or the tick, for a run of
    `workflow`."""
    from grampus.domain.params import resolve_params
    from grampus.domain.schedules.planned_ticks import read_tick, scope_of_defaults
    from grampus.domain.schedules.schedule_names import schedule_of
    from grampus.sdk.tracing.param_values import param_json

    at = SystemClock().now() if tick is None else read_tick(workflow, tick)
    if workflow.params or given:
        scope = scope_of_defaults(workflow.params, schedule_of(workflow), at)
        resolve_params(workflow.params, param_json(dict(given)), scope)
