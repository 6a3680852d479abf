"""Converts the fields that declare a param in YAML to a `Param`, and back.

A type alone is short for an object: `items: int` means `items: {type: int}`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, get_args

from grampus.domain.param_inference import infer
from grampus.domain.param_schema import Declared, normalize_value
from grampus.domain.params import parse_text
from grampus.domain.scalars.json_value import json_fault
from grampus.domain.validation.locations import with_location
from grampus.domain.workflow import Param, ParamType, Schema
from grampus.errors import Problem
from grampus.sdk.tracing.field_reader import Convert, FieldReader, json_value, one_of, text

#: Names of types that are hardly ever meant as a default. `json` is left out, because it is often
#: the default of a param for a format.
_TYPE_NAMES = frozenset(get_args(ParamType)) - {"json"}
#: Types whose values are strings in JSON.
_TEXTS = frozenset({"str", "date", "datetime", "decimal"})
_KEEP: Convert = lambda value: value  # noqa: E731


def _boolean(value: Any) -> bool:
    if not isinstance(value, bool):
        raise ValueError("true or false")
    return value


def _sequence(value: Any) -> list[Any]:
    if not isinstance(value, list) or not value:
        raise ValueError("a list")
    return value


def _value(value: Any) -> Any:
    if isinstance(value, int) and json_fault(value):
        raise ValueError("a whole number of 64 bits; in quotes it is a string, and may be longer")
    return json_value(value)


_SCHEMA: dict[str, Convert] = {
    "type": one_of(get_args(ParamType)),
    "items": _KEEP,
    "nullable": _boolean,
    "choices": _sequence,
    "any_of": _sequence,
    "fields": _KEEP,
}
FIELDS: dict[str, Convert] = {**_SCHEMA, "default": _KEEP, "description": text}


def read_param(reader: FieldReader, name: str, value: object, within: str = "params") -> Param:
    """Returns the param `name`. `value` is what the file has for it: nothing, a default, or an
    object of its fields."""
    field = f"{within}.{name}"
    if value is None:
        return Param(name, required=True)
    if not isinstance(value, Mapping):
        found = reader.read_fields({name: value}, within, {name: _value})
        _note_version(reader, value, field)
        _note_type_name(reader, value, field)
        return Param(name, infer(value), found.get(name), required=not found)
    found = reader.read_fields(value, field, FIELDS)
    default, required = found.get("default"), "default" not in value
    schema = _schema(reader, found, field, "str" if required else infer(default))
    if not found.keys() & _SCHEMA.keys():
        _note_version(reader, default, f"{field}.default")
    default = with_original_texts(reader, schema, default, f"{field}.default")
    default = reader.read_fields({"default": default}, field, {"default": _value}).get("default")
    if schema.type == "bool" and isinstance(default, str) and default in ("yes", "no"):
        default = parse_text(schema, default)
    return Param(
        name,
        schema.type,
        default,
        required,
        found.get("description", ""),
        schema.items,
        schema.nullable,
        schema.choices,
        schema.any_of,
        schema.fields,
    )


def _note_version(reader: FieldReader, value: object, field: str) -> None:
    """Adds a warning to a param without a type whose default loses digits: `3.10` may be a version,
    but YAML reads it as the number 3.1."""
    written = reader.written.get(field, "")
    if isinstance(value, float) and "." in written and repr(value) != written.lstrip("+"):
        text = f"`{written}` is the number {value!r}; if you mean a string, put it in quotes"
        reader.notes.append(with_location(Problem(text, field=field), reader.places))


def _note_type_name(reader: FieldReader, value: object, field: str) -> None:
    """Adds a warning to `day: date`, which declares a text with the default "date"."""
    if isinstance(value, str) and value in _TYPE_NAMES:
        text = f"`{value}` is the default here, a string; to declare the type: {{type: {value}}}"
        reader.notes.append(with_location(Problem(text, field=field), reader.places))


def _schema(reader: FieldReader, found: Mapping[str, Any], field: str, kind: ParamType) -> Schema:
    """Returns the schema that the converted fields `found` declare. `kind` is its type if they do
    not name or imply one."""
    items, choices = found.get("items"), found.get("choices", [])
    any_of = tuple(
        _read(reader, option, f"{field}.any_of[{index}]")
        for index, option in enumerate(found.get("any_of", ()))
    )
    if "type" in found:
        kind = found["type"]
    elif "fields" in found:
        kind = "dict"
    elif any_of or items:
        kind = "json" if any_of else "list"
    elif choices:
        kinds = {infer(choice) for choice in choices}
        kind = kinds.pop() if len(kinds) == 1 else "float" if kinds == {"int", "float"} else "json"
    if "type" not in found and kind == "float":
        for index, choice in enumerate(choices):
            _note_version(reader, choice, f"{field}.choices[{index}]")
    if kind in _TEXTS:
        choices = reader.as_written(choices, f"{field}.choices")
    choices = reader.read_fields({"choices": choices}, field, {"choices": _value}).get(
        "choices", ()
    )
    if isinstance(items, list):
        inner: Any = tuple(
            _read(reader, item, f"{field}.items[{index}]") for index, item in enumerate(items)
        )
    else:
        inner = None if items is None else _read(reader, items, f"{field}.items")
    within = f"{field}.fields"
    named = reader.read_mapping(found.get("fields", {}), within, "params by name")
    fields = tuple(read_param(reader, name, each, within) for name, each in named.items())
    return Schema(kind, inner, found.get("nullable", False), tuple(choices), any_of, fields)


def with_original_texts(reader: FieldReader, schema: Declared, value: Any, field: str) -> Any:
    """Returns `value` with the original text of the file wherever `schema` has a text: `3.10` is
    not 3.1."""
    if value is None or (schema.any_of and _fits(schema, value)):
        return value
    if schema.any_of or schema.type in _TEXTS:
        return reader.as_written(value, field)
    items = schema.items
    if isinstance(items, Schema) and isinstance(value, dict):
        return {
            key: with_original_texts(reader, items, item, f"{field}.{key}")
            for key, item in value.items()
        }
    if items is None or not isinstance(value, list):
        return value
    each = items if isinstance(items, tuple) else [items] * len(value)
    if len(each) != len(value):
        return value  # The validation of the workflow reports it.
    pairs = enumerate(zip(each, value, strict=True))
    return [with_original_texts(reader, one, item, f"{field}[{n}]") for n, (one, item) in pairs]


def _fits(schema: Declared, value: Any) -> bool:
    try:
        normalize_value(schema, value)
    except ValueError:
        return False
    return True


def _read(reader: FieldReader, raw: object, field: str) -> Schema:
    if isinstance(raw, str):
        path, _, name = field.rpartition(".")
        found = reader.read_fields({name: raw}, path, {name: _SCHEMA["type"]})
        return Schema(found.get(name, "json"))
    given = reader.read_mapping(raw, field, f"a type, or an object of {', '.join(_SCHEMA)}")
    return _schema(reader, reader.read_fields(given, field, _SCHEMA), field, "json")


def param_fields(param: Param) -> dict[str, Any]:
    """Returns the fields of a YAML file that declare `param`."""
    shown = {"type": param.type} | _inner(param)
    if not param.required:
        shown["default"] = param.default
    if param.description:
        shown["description"] = param.description
    return shown


def _inner(declared: Declared) -> dict[str, Any]:
    shown: dict[str, Any] = {}
    if isinstance(declared.items, Schema):
        shown["items"] = _short(declared.items)
    elif declared.items is not None:
        shown["items"] = _shorts(declared.items)
    if declared.nullable:
        shown["nullable"] = True
    if declared.choices:
        shown["choices"] = list(declared.choices)
    if declared.any_of:
        shown["any_of"] = _shorts(declared.any_of)
    if declared.fields:
        shown["fields"] = {each.name: param_fields(each) for each in declared.fields}
    return shown


def _shorts(schemas: Sequence[Schema]) -> list[Any]:
    return list(map(_short, schemas))


def _short(schema: Schema) -> Any:
    inner = _inner(schema)
    return {"type": schema.type} | inner if inner else schema.type
