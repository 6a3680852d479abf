"""Checks, before anything is published, that workflows have their code."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from typing import Any

from msgspec import Struct

from grampus.errors import MAX_PROBLEMS, Problem
from grampus.sdk.loading.loaded import Loaded
from grampus.sdk.loading.missing_code import (
    Modules,
    Published,
    calls_of,
    files_of,
    judge,
    outside_modules,
)
from grampus.sdk.publishing.server import Server

#: Maximum number of notes about the modules of one workflow.
_MAX_NOTES = 5


class CodeReport(Struct, frozen=True):
    errors: list[Problem]
    #: Remarks by the name of the workflow.
    notes: dict[str, list[str]]


def check_code(server: Server, loaded: Sequence[Loaded]) -> CodeReport:
    """Returns what is missing, and what may be."""
    report = CodeReport([], {})
    known: dict[str | None, Modules] = {None: Modules(())}
    for each in loaded:
        name = each.workflow.bundle
        if name is not None and each.bundle is None and not server.has_bundle(name):
            text = (
                "this cluster does not have these files: remove this line, and put the files that"
                " the tasks need next to the workflow file"
            )
            report.errors.append(each.locate(Problem(text, field="bundle")))
        elif calls_of(each) and len(report.errors) < MAX_PROBLEMS:
            if name not in known:
                known[name] = Modules(files_of(each.bundle)) if each.bundle else _list(server, name)
            _check_modules(server, each, known[name], report)
    return report


def _check_modules(server: Server, loaded: Loaded, bundled: Modules, report: CodeReport) -> None:
    outside = list(islice(outside_modules(loaded, bundled), MAX_PROBLEMS))
    published = _published(server, loaded.workflow.name) if outside else None
    notes = report.notes.setdefault(loaded.workflow.name, [])
    for module, tasks in outside:
        problem, is_error = judge(module, tasks, bundled, published)
        if is_error:
            report.errors.append(loaded.locate(problem))
        elif len(notes) < _MAX_NOTES:
            notes.append(problem.message)


def _published(server: Server, name: str) -> Published | None:
    if (info := server.find_workflow(name)) is None:
        return None
    actions: list[dict[str, Any]] = [task["action"] for task in info.definition.get("tasks", ())]
    called = frozenset(each["call"].partition(":")[0] for each in actions if "call" in each)
    return Published(info.version, called, _list(server, info.definition.get("bundle")))


def _list(server: Server, bundle: str | None) -> Modules:
    """Returns the modules of a stored bundle."""
    return Modules(() if bundle is None else server.bundle_files(bundle))
