"""Declares the params of a DAG's workflow. The DAG's own `Param`s are keys of its `conf`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from grampus.domain.airflow.dates import TIMETABLE
from grampus.domain.airflow.facts import DagFacts, ParamFacts
from grampus.domain.workflow import Param, ParamType, Schema

_TYPES: dict[str, tuple[ParamType, ...]] = {
    "string": ("str",),
    "integer": ("int",),
    # `float` alone would turn 2 into 2.0, which templates write differently.
    "number": ("int", "float"),
    "boolean": ("bool",),
    "array": ("list",),
    "object": ("dict",),
}
_JSON_TYPES = {
    str: "string", int: "integer", float: "number", bool: "boolean", list: "array", dict: "object",
    type(None): "null",
}  # fmt: skip


def params_of(dag: DagFacts) -> tuple[Param, ...]:
    text = "The run's configuration, which overrides its params."
    params = (
        Param("conf", "dict", {}, description=text, keys=tuple(map(_key, dag.params))),
        Param("run_id", default="", description="Airflow's run id. By default, the tick decides."),
        Param("logical_date", default="", description="An ISO time. By default, the tick decides."),
    )
    if not dag.assets and (not dag.timetable or dag.timetable.interval == 0):
        return params
    text = "Defines the data interval. Leave it as it is."
    timetable = msgspec.json.decode(msgspec.json.encode(dag.timetable or {}))
    return (*params, Param(TIMETABLE, "dict", timetable, description=text))


def _key(param: ParamFacts) -> Param:
    form = _form_of(param.schema, param.default)
    return Param(
        param.name,
        default=param.default,
        required=param.required,
        description=param.description,
        json_schema=param.schema,
        **msgspec.structs.asdict(form),
    )


def _form_of(schema: Mapping[str, Any], default: Any = None, *, is_item: bool = False) -> Schema:
    """Returns how `-p` and forms read a text. Only the JSON schema decides what is valid."""
    enum = schema.get("enum") if isinstance(schema.get("enum"), list) else None
    declared = schema.get("type") or [_JSON_TYPES[type(each)] for each in enum or [default]]
    names = [str(each) for each in (declared if isinstance(declared, list) else [declared])]
    nullable = "null" in names
    types = list(dict.fromkeys(each for name in names for each in _TYPES.get(name, ()))) or ["str"]
    if enum and (choices := tuple(each for each in enum if each is not None)):
        is_text = all(isinstance(each, str) for each in choices)
        is_whole = all(type(each) is int for each in choices)
        kind: ParamType = "str" if is_text else "int" if is_whole else "json"
        return Schema(kind, nullable=None in enum, choices=choices)
    if len(types) > 1:
        return Schema("json", nullable=nullable, any_of=tuple(map(Schema, types)))
    if types == ["str"] and schema.get("format") == "date":
        return Schema("date", nullable=nullable)
    if types == ["list"] and not is_item:
        items = schema.get("items")
        if isinstance(items, dict) and items.keys() & {"type", "enum"}:
            return Schema("list", _form_of(items, is_item=True), nullable)
    return Schema(types[0], nullable=nullable)
