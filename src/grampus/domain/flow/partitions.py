"""Renders the partitions of a task for the leader, which does that like a condition."""

from __future__ import annotations

import msgspec
from msgspec import Struct

from grampus.domain.datasets.options import uses_of
from grampus.domain.datasets.selectors import (
    SelectorError,
    Selectors,
    depends_on_item,
    render_elements,
    render_selectors,
    render_uses,
)
from grampus.domain.flow.conditions import Scope
from grampus.domain.flow.outline import OutlineReader
from grampus.domain.scalars.stored_reason import storable_reason
from grampus.domain.templates.references import WARN
from grampus.domain.templates.template import evaluate
from grampus.domain.workflow import Task
from grampus.errors import InvalidInput

#: How many bytes the names of all elements of a `map` can have.
MAX_MAP_BYTES = 8 * 1024**2


class NamedPartitions(Struct, frozen=True):
    #: `Selectors` as JSON: first the task's, then each element's, if they differ.
    rows: list[msgspec.Raw] = []
    #: Why the task fails.
    error: str = ""


def name_partitions(task: Task, scope: Scope) -> NamedPartitions:
    """The list of a `map` has to be valid."""
    try:
        values = scope.values(OutlineReader())
        if task.map is None:
            rows = [_encode(render_selectors(task, values))]
        else:
            rows = _rows_of_map(task, values)
    except (InvalidInput, ValueError) as error:
        return NamedPartitions(error=storable_reason(str(error)))
    return NamedPartitions(rows)


def _rows_of_map(task: Task, values: dict[str, object]) -> list[msgspec.Raw]:
    uses = list(uses_of(task))
    shared = render_uses((use for use in uses if not depends_on_item(use)), values)
    items = evaluate(task.map, {**values, WARN: None})
    if not any(map(depends_on_item, uses)):
        items = items[:2]  # These show whatever is wrong with all.
    rows, size = [_encode(shared)], 0
    for selectors in render_elements(task, values, items):
        if own := {name: each for name, each in selectors.items() if name not in shared}:
            rows.append(_encode(own))
            size += len(rows[-1])
        if size > MAX_MAP_BYTES:
            text = f"the names of its elements' partitions have more than {MAX_MAP_BYTES >> 20} MiB"
            raise SelectorError(f"{text}: use patterns, or fewer elements")
    return rows


def _encode(selectors: Selectors) -> msgspec.Raw:
    return msgspec.Raw(msgspec.json.encode(selectors))
