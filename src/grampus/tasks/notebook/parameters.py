"""Writes the params of a task as a cell, in the language of the notebook.

The cell follows the one that is tagged `parameters`, which has the defaults. This is the convention
of papermill, so that notebooks for it work unchanged. If further cells have the tag, each is
followed by the params that it assigns, because its defaults would replace them.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Mapping
from typing import Any

import nbformat

from grampus.tasks.failure import TaskFailure
from grampus.tasks.notebook.param_names import (
    DEFAULTS,
    INJECTED,
    NoteParams,
    assigned_names,
    find_misspelled,
    may_keep_params,
)
from grampus.tasks.notebook.param_values import like_default, read_defaults
from grampus.tasks.reports.run_warnings import warn


def add_parameters(notebook: Any, language: str, params: Mapping[str, Any]) -> None:
    """Adds the cells with `params`, and removes those that an earlier run has added. Raises
    TaskFailure for languages in which they cannot be written."""
    cells = [cell for cell in notebook.cells if INJECTED not in _tags(cell)]
    if len(cells) < len(notebook.cells):
        text = f"the cell with the tag `{INJECTED}` is left out: it has the params of another run"
        print(text, file=sys.stderr)
    if params:
        writer = _WRITERS.get(language.lower())
        if writer is None:
            known = ", ".join(_WRITERS)
            raise TaskFailure(f"params cannot be written in {language}, only in {known}")
        tagged = [index for index, cell in enumerate(cells) if DEFAULTS in _tags(cell)]
        defaults = "\n".join(cells[index].source for index in tagged) if tagged else None
        params = _like_defaults(params, defaults)
        _check_effect(tagged, NoteParams(defaults, _code(cells), writer is repr), params)
        for index in reversed(tagged[1:]):
            source = cells[index].source
            assigned = {*assigned_names(source), *read_defaults(source)}
            if again := {name: value for name, value in params.items() if name in assigned}:
                cells.insert(index + 1, _cell(notebook, writer, again))
        cells.insert(tagged[0] + 1 if tagged else 0, _cell(notebook, writer, params))
    notebook.cells = cells


def _code(cells: list[Any]) -> list[str]:
    return [cell.source if cell.cell_type == "code" else "" for cell in cells]


def _check_effect(tagged: list[int], note: NoteParams, params: Mapping[str, Any]) -> None:
    if text := next(iter(find_misspelled(note, params)), ""):
        raise TaskFailure(text)
    for name in note.without_effect(params):
        warn(f"no cell uses the param `{name}`")
    undeclared = params.keys() - {*note.names, *read_defaults(note.defaults)}
    for index in range(tagged[0] + 1 if tagged else 0, len(note.code)):
        source = note.code[index]
        assigned = set(read_defaults(source))
        if not may_keep_params(source):
            assigned.update(assigned_names(source))
        if name := min(undeclared & assigned, default=""):
            raise TaskFailure(
                f"cell {index + 1} assigns `{name}`, which would replace the param. Set its default"
                f" only in a cell with the tag `{DEFAULTS}`"
            )


def _cell(notebook: Any, writer: Callable[[Any], str], params: Mapping[str, Any]) -> Any:
    sign = "<-" if writer is _r else "="
    lines = [f"{name} {sign} {writer(value)}" for name, value in params.items()]
    cell = nbformat.v4.new_code_cell(
        "\n".join(["# Params of the run", *lines]), metadata={"tags": [INJECTED]}
    )
    if (notebook.nbformat, notebook.nbformat_minor) < (4, 5):
        del cell["id"]
    return cell


def _like_defaults(params: Mapping[str, Any], source: str | None) -> dict[str, Any]:
    """Returns the params in the types of their defaults, and logs where the types differ."""
    defaults, found = read_defaults(source), {}
    for name, given in params.items():
        default = defaults.get(name)
        value = found[name] = like_default(given, default)
        if type(value) is not type(given):
            print(f"param {name}: {given!r:.80} is passed as {value!r:.80}", file=sys.stderr)
        elif isinstance(value, str) and default is not None and default.type in (bool, int, float):
            text = f"is a string, but its default is of type {default.type.__name__}"
            print(f"param {name}: {value!r:.80} {text}", file=sys.stderr)
    return found


def _tags(cell: Any) -> list[str]:
    tags = cell.metadata.get("tags", [])
    return tags if isinstance(tags, list) else []


def _r(value: Any) -> str:
    match value:
        case None:
            return "NULL"
        case bool():
            return str(value).upper()
        case list():
            return f"list({', '.join(map(_r, value))})"
        case dict():
            return f"list({', '.join(f'{json.dumps(k)} = {_r(v)}' for k, v in value.items())})"
    return json.dumps(value, ensure_ascii=False)


def _julia(value: Any) -> str:
    match value:
        case None:
            return "nothing"
        case list():
            return f"[{', '.join(map(_julia, value))}]"
        case dict():
            return f"Dict({', '.join(f'{_julia(k)} => {_julia(v)}' for k, v in value.items())})"
        case str():
            # A dollar sign begins an expression within a string.
            return json.dumps(value, ensure_ascii=False).replace("$", "\\$")
    return json.dumps(value)


_WRITERS: dict[str, Callable[[Any], str]] = {"python": repr, "r": _r, "julia": _julia}
