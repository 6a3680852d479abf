"""The workflow file reference: the fields that the YAML reader accepts.

Their descriptions are in workflow_file.toml. A field without one, or one without a field, is an
error."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path

from grampus.sdk import calls
from grampus.sdk.loading import approve_fields, param_fields
from grampus.sdk.loading.yaml import actions, file
from grampus.sdk.tracing import field_reader, schedule_fields, service_fields, update_fields

_TEXTS = Path(__file__).with_suffix(".toml")
#: The reader's tables, by their section in the descriptions.
_TABLES: dict[str, Mapping[str, object]] = {
    "workflow": file._TOP,
    "param": param_fields.FIELDS,
    "schedule": schedule_fields.FIELDS,
    "deadline": field_reader.DEADLINE,
    "notify": field_reader.NOTIFY,
    "task": file._TASK,
    "retry": field_reader.RETRY,
    "resources": field_reader.RESOURCES,
    "python": actions._PYTHON,
    "http": calls.HTTP,
    "sql": calls.SQL,
    "notebook": calls.NOTEBOOK,
    "score": calls.SCORE,
    "wait": calls.WAIT,
    "sub_workflow": actions._WORKFLOW,
    "approve": approve_fields._APPROVE,
    "service": file._SERVICE,
    "record": service_fields._RECORD,
    "health": service_fields._HEALTH,
    "replicas": service_fields._SCALING,
    "update": update_fields._UPDATE,
    "gates": update_fields._GATES,
}


def lines() -> Iterator[str]:
    texts = tomllib.loads(_TEXTS.read_text(encoding="utf-8"))
    yield texts["introduction"].strip()
    for section, table in _TABLES.items():
        described = dict(texts[section])
        yield f"\n{described.pop('_').strip()}\n"
        shared = [n for n in table if section == "service" and n not in described]
        shared = [name for name in shared if name in texts["task"]]
        if differ := sorted({*described, *shared} ^ set(table)):
            raise ValueError(f"[{section}] of {_TEXTS.name} and the reader differ in: {differ}")
        yield "| Field | Description |\n|---|---|"
        yield from (f"| `{name}` | {text} |" for name, text in described.items())
        if shared:
            yield f"\nThese [task options](#task-options) work too: {_code(shared)}."
        if section == "task":
            yield f"\nThe options that you can put in `defaults` are {_code(list(file._DEFAULTS))}."
    yield f"\n{texts['end'].strip()}"


def schema_descriptions() -> str:
    """Returns the descriptions for the JSON Schema, without their links into the manual."""
    texts = tomllib.loads(_TEXTS.read_text(encoding="utf-8"))
    link = re.compile(r"\[([^\]]+)\]\([^)]+\)")
    found = {}
    for section, table in _TABLES.items():
        described = texts["task"] | texts[section]
        found[section] = {name: link.sub(r"\1", described[name]) for name in sorted(table)}
    return json.dumps(found, indent=2) + "\n"


def _code(names: list[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)
