"""Generates the JSON Schema of workflow files from the tables that the loader reads them with.

Editors use it to complete field names and flag unknown ones. Most values have several spellings,
so checking those is left to `grampus workflow validate`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from grampus.sdk.loading.yaml.actions import ACTION_FIELDS
from grampus.sdk.loading.yaml.file import SECTION_FIELDS


def workflow_schema() -> dict[str, Any]:
    actions = {kind: _fields(names) for kind, names in ACTION_FIELDS.items()}
    task = {"type": "object", **_fields(SECTION_FIELDS["task"], **actions)}
    workflow = _fields(
        SECTION_FIELDS["workflow"],
        tasks={"type": "object", "additionalProperties": task},
        defaults=_fields(SECTION_FIELDS["defaults"]),
    )
    service = _fields(SECTION_FIELDS["service"], python=actions["python"])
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


def _fields(names: Iterable[str], **nested: dict[str, Any]) -> dict[str, Any]:
    """Returns a schema that allows only these fields, if the value is an object."""
    properties = {name: nested.get(name, {}) for name in names}
    return {"properties": properties, "additionalProperties": False}
