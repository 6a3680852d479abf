"""Reads the JSON files that `airflow connections|variables|pools export` writes."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from grampus.domain.airflow.requests import ItemKind
from grampus.domain.airflow.tasks import plain_name
from grampus.domain.airflow.variables import as_text, stored_value
from grampus.domain.validation.task import MAX_PLACES
from grampus.errors import UsageError
from grampus.ids import is_name

_KINDS = ("connection", "variable", "pool")


@dataclass
class Exports:
    items: dict[tuple[ItemKind, str], str] = field(default_factory=dict)
    pools: dict[str, int] = field(default_factory=dict)
    #: The secrets for `env`, which only a capture has.
    secrets: dict[str, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


def read_exports(files: Sequence[str]) -> Exports:
    """Raises UsageError, so that nothing is stored if any entry is invalid."""
    found = Exports()
    for file in files:
        entries = _read(file)
        # A variable can look like a connection or a pool, so the content can't tell.
        kinds = [kind for kind in _KINDS if kind[:3] in Path(file).name.lower()]
        if len(kinds) != 1:
            raise UsageError(f"rename {file} to connections.json, variables.json or pools.json")
        for name, entry in entries.items():
            if kinds == ["pool"]:
                add_pool(found, name, entry)
            else:
                add_item(found, "variable" if kinds == ["variable"] else "connection", name, entry)
    return found


def _read(file: str) -> dict[str, Any]:
    try:
        entries = json.loads(Path(file).read_bytes())
    except OSError as error:
        raise UsageError(f"{file} can't be read: {error.strerror}") from None
    except (ValueError, RecursionError):
        entries = None
    if not isinstance(entries, dict):
        raise UsageError(f"{file} isn't a JSON object. Export to a file whose name ends in .json")
    return entries


def add_item(found: Exports, kind: ItemKind, name: str, entry: Any) -> None:
    if kind == "variable" and isinstance(entry, dict) and entry.keys() == {"value", "description"}:
        entry = entry["value"]
    value = stored_value(kind, name, as_text(entry))
    if found.items.setdefault((kind, name), value) != value:
        raise UsageError(f"two files have different values for the {kind} {name}")


def add_pool(found: Exports, original: str, entry: Any) -> None:
    name, slots = plain_name(original), entry.get("slots") if isinstance(entry, dict) else None
    if not isinstance(slots, int) or not -1 <= slots <= MAX_PLACES:
        raise UsageError(f"the pool {original} needs `slots`, from -1 to {MAX_PLACES}")
    if name in found.pools or not is_name(name):
        raise UsageError(f"the pool {original} would be named {name}, which is taken or too long")
    if name == "default_pool":
        found.notes.append("default_pool is left out: your workers' slots limit its tasks")
        return
    found.pools[name] = MAX_PLACES if slots == -1 else slots
    if entry.get("include_deferred"):
        text = f"the pool {original} counts deferred tasks: add `include_deferred: [{name}]`"
        found.notes.append(f"{text} to airflow.yaml")
    if name != original:
        found.notes.append(f"the pool {original} is named {name} here")
