"""Chooses the workflows and services of a Python file that has been imported."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from types import ModuleType

from grampus.errors import Problem
from grampus.sdk.flow import WorkflowFunction
from grampus.sdk.loading.packages import is_installed
from grampus.sdk.service_declarations.model_service import ModelService
from grampus.sdk.service_declarations.service import ServiceFunction
from grampus.sdk.tracing.declared import Declared
from grampus.system.text_files import display_path

Flow = WorkflowFunction | ServiceFunction[..., object] | ModelService
_KINDS = (WorkflowFunction, ServiceFunction, ModelService)


def flows_of(
    module: ModuleType, declared: Iterable[Declared], *, in_project: bool
) -> tuple[list[Flow], list[Problem]]:
    """Returns what the module has created, and warnings about what is left out.

    Outside of a project, a file that keeps workflows in variables publishes only those."""
    values = dict.fromkeys(each for each in vars(module).values() if isinstance(each, _KINDS))
    named = [each for each in values if each.__module__ == module.__name__]
    known = set(map(_identity, named))
    others = [
        each
        for each in declared
        if each.namespace is vars(module) and _identity(each.value) not in known
    ]
    if in_project or not named:
        return [*named, *(each.value for each in others)], []
    names, file = {each.name for each in named}, display_path(str(module.__file__))
    return named, [Problem(_why_left_out(x.value.name, names), file, x.line) for x in others]


def declaring_files(functions: Iterable[object], declared: Sequence[Declared]) -> dict[str, Path]:
    """Returns the file that creates each workflow among `functions`, by name. Workflows of
    installed packages are left out."""
    flows = {_identity(each): each for each in functions if isinstance(each, WorkflowFunction)}
    if not flows:
        return {}
    modules = {_identity(each.value): each.namespace.get("__file__") for each in declared}
    files = {flow.name: modules.get(key) or flow.source for key, flow in flows.items()}
    return {name: Path(os.path.abspath(x)) for name, x in files.items() if not is_installed(x)}


def _identity(flow: Flow) -> tuple[str, object]:
    """`options()` returns another object for the same workflow."""
    return flow.name, getattr(flow, "__wrapped__", flow)


def _why_left_out(name: str, applied: set[str]) -> str:
    if name in applied:
        return f"this `{name}` is not applied, because another one has the same name: rename one"
    return (
        f"`{name}` is not applied. To apply workflows that a loop or another module creates, make"
        " this folder a project with `grampus init`"
    )
