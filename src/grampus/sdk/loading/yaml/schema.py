"""Generates the JSON Schema of workflow files from the tables that the loader reads them with.

It must accept every valid file, so it checks only the names of fields and the types of values. The
rest is left to `grampus workflow validate`. `python -m docs.generate` writes descriptions.json.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any, get_args

from grampus.domain.workflow import OnFailure, Overlap
from grampus.sdk.loading.yaml.actions import ACTION_FIELDS
from grampus.sdk.loading.yaml.file import SECTION_FIELDS
from grampus.sdk.tracing import field_reader, resource_fields, service_fields
from grampus.sdk.tracing.field_reader import DEADLINE, RESOURCES, RETRY, Convert

#: Where the loader expects a string, it takes numbers and booleans as they are written.
_SCALAR = ("string", "number", "boolean")
_TYPES: dict[Convert, tuple[str, ...]] = {
    field_reader.text: _SCALAR,
    resource_fields.dataset_writes: ("object",),
    resource_fields.dataset_reads: ("object",),
    field_reader.upper: ("string",),
    field_reader.condition: ("string",),
    field_reader.integer: ("integer",),
    field_reader.integers: ("integer", "array"),
    field_reader.number: ("number",),
    field_reader.boolean: ("boolean",),
    field_reader.duration: ("string", "number"),
    field_reader.lease: ("string", "number"),
    field_reader.cache: ("boolean", "string"),
    field_reader.reuse: ("boolean", "string"),
    field_reader.names: (*_SCALAR, "array"),
    field_reader.exceptions: ("string", "array"),
    field_reader.pool: ("string", "array", "object"),
    field_reader.texts: ("object",),
    field_reader.json_object: ("object",),
    resource_fields.paths: ("string", "array"),
    resource_fields.notice: _SCALAR,
    service_fields.boolean: ("boolean",),
}


def workflow_schema() -> dict[str, Any]:
    actions = {
        kind: _fields("sub_workflow" if kind == "workflow" else kind, table)
        for kind, table in ACTION_FIELDS.items()
    }
    options = {
        "retry": {"type": ["integer", "object", "null"], **_fields("retry", RETRY)},
        "resources": {"type": ["object", "null"], **_fields("resources", RESOURCES)},
    }
    task = {"type": "object", **_fields("task", SECTION_FIELDS["task"], **actions, **options)}
    workflow = _fields(
        "workflow",
        SECTION_FIELDS["workflow"],
        tasks={"type": "object", "additionalProperties": task},
        defaults=_fields("task", SECTION_FIELDS["defaults"], **options),
        deadline=_fields("deadline", DEADLINE),
        reuse={"enum": ["run", False, None]},
        repair={"type": ["string", "object", "null"]},
        on_failure={"enum": [*get_args(OnFailure), None]},
        overlap={"enum": [*get_args(Overlap), None]},
    )
    service = _fields("service", SECTION_FIELDS["service"], python=actions["python"], **options)
    anchors: dict[str, Any] = {"patternProperties": {"^x-": {}}}
    return {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "Grampus workflow or service",
        "properties": {"workflow": {}, "service": {}},
        # Other YAML files in the same folders are left alone.
        "allOf": [
            {
                "if": {"required": ["workflow"]},
                "then": workflow | anchors | {"required": ["tasks"]},
            },
            {"if": {"required": ["service"]}, "then": service | anchors},
        ],
    }


def _fields(section: str, table: Mapping[str, Convert], **nested: dict[str, Any]) -> dict[str, Any]:
    """Returns a schema that allows only these fields, if the value is an object."""
    properties = {}
    for name, convert in table.items():
        field = properties[name] = dict(nested.get(name, {}))
        if convert in _TYPES:
            field["type"] = [*_TYPES[convert], "null"]  # An empty field keeps its default.
        if description := _descriptions()[section].get(name):
            field["description"] = description
    return {"properties": properties, "additionalProperties": False}


@cache
def _descriptions() -> dict[str, dict[str, str]]:
    return dict(json.loads(Path(__file__).with_name("descriptions.json").read_bytes()))
