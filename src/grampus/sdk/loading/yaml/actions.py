"""Reads the actions of tasks and services from YAML files."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from grampus.domain.workflow import (
    Action,
    Http,
    Notebook,
    Python,
    Shell,
    Sleep,
    StartWorkflow,
    Wait,
)
from grampus.sdk.calls import HTTP, NOTEBOOK, SCORE, SQL, WAIT, make_http, make_score, make_sql
from grampus.sdk.loading.approve_fields import read_approve
from grampus.sdk.loading.defined_names import may_take_kwargs
from grampus.sdk.tracing.field_reader import (
    Convert,
    FieldReader,
    boolean,
    duration,
    json_object,
    names,
    text,
)

#: The fields of a task that define its action.
KINDS = (
    "shell",
    "python",
    "http",
    "sql",
    "notebook",
    "score",
    "wait",
    "sleep",
    "workflow",
    "approve",
)
_PYTHON: dict[str, Convert] = {
    "call": text,
    "args": json_object,
    "interpreter": text,
    "computed": names,
}
_WORKFLOW: dict[str, Convert] = {
    "name": text,
    "params": json_object,
    "call": boolean,
    "untyped": names,
    "classes": names,
}
#: The fields of actions that can be written as objects, for the JSON Schema.
ACTION_FIELDS = {
    "python": _PYTHON,
    "http": HTTP,
    "sql": SQL,
    "notebook": NOTEBOOK,
    "wait": WAIT,
    "score": SCORE,
    "workflow": _WORKFLOW,
}


def read_action(
    reader: FieldReader, kind: str, done: Mapping[str, Any], field: str, folder: Path
) -> tuple[Action, str | None]:
    """Returns the action `kind`, and the interpreter that a Python task names.

    `done`: the fields of the task or service. `field`: its path, "" for a service.
    `folder`: that of the file."""
    raw, within = done.get(kind), field
    field = f"{field}.{kind}" if field else kind
    match kind:
        case "shell":
            made = reader.read_fields({"shell": raw}, within, {"shell": text})
            return Shell(made.get("shell", ":")), None
        case "sleep":
            made = reader.read_fields({"sleep": raw}, within, {"sleep": duration})
            return Sleep(made.get("sleep", 0)), None
        case "python":
            if isinstance(raw, str):
                return Python(raw), None
            made = reader.read_fields(
                reader.read_mapping(raw, field, ", ".join(_PYTHON)), field, _PYTHON
            )
            _require(reader, made, raw, field, "call")
            call, args = made.get("call", "m:f"), made.get("args", {})
            if list(args) != sorted(args) and not may_take_kwargs(call, folder):
                args = dict(sorted(args.items()))
            return Python(call, args, made.get("computed", ())), made.get("interpreter")
        case "http":
            if isinstance(raw, str):
                return Http(raw), None
            made = reader.read_fields(reader.read_mapping(raw, field, ", ".join(HTTP)), field, HTTP)
            if "connection" not in made:
                _require(reader, made, raw, field, "url")
            return make_http(made), None
        case "sql":
            made = reader.read_fields(reader.read_mapping(raw, field, ", ".join(SQL)), field, SQL)
            if "connection" not in made:
                _require(reader, made, raw, field, "url")
            return make_sql(reader, made, field), None
        case "notebook":
            if isinstance(raw, str):
                return Notebook(raw), None
            known = ", ".join(NOTEBOOK)
            made = reader.read_fields(reader.read_mapping(raw, field, known), field, NOTEBOOK)
            return Notebook(**made), None
        case "wait":
            made = reader.read_fields(reader.read_mapping(raw, field, ", ".join(WAIT)), field, WAIT)
            return Wait(**made), None
        case "approve":
            return read_approve(reader, raw, field), None
        case "score":
            known = ", ".join(SCORE)
            made = reader.read_fields(reader.read_mapping(raw, field, known), field, SCORE)
            for name in ("model", "in", "out"):
                _require(reader, made, raw, field, name)
            return make_score(made), None
        case "workflow":
            if isinstance(raw, str):
                return StartWorkflow(raw), None
            known = ", ".join(_WORKFLOW)
            made = reader.read_fields(reader.read_mapping(raw, field, known), field, _WORKFLOW)
            _require(reader, made, raw, field, "name")
            return StartWorkflow(**{"name": "x", **made}), None
    return Shell(":"), None


def _require(
    reader: FieldReader, made: Mapping[str, Any], raw: object, field: str, name: str
) -> None:
    if isinstance(raw, Mapping) and raw.get(name) is None:
        reader.add_problem(field, f"`{name}` is missing")
