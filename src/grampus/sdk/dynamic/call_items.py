"""Finds the `item` that names a call's partitions. As with `map`, it is the first argument."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from grampus.domain.datasets.options import uses_of, with_normal_folders
from grampus.domain.datasets.selectors import depends_on_item
from grampus.domain.flow.calls import MAX_CALL_ITEM_BYTES
from grampus.domain.templates.value_text import json_of
from grampus.domain.workflow import Shell, Task
from grampus.sdk.tracing.resource_fields import dataset_reads, dataset_writes


def needs_item(options: Mapping[str, Any]) -> bool:
    """Takes a task's options as its author wrote them."""
    reads, writes = options.get("reads") or {}, options.get("writes") or {}
    task = Task("", Shell(""), reads=dataset_reads(reads), writes=dataset_writes(writes))
    return any(map(depends_on_item, uses_of(with_normal_folders(task))))


def first_argument(
    function: Callable[..., Any], args: Sequence[Any], kwargs: Mapping[str, Any]
) -> object:
    """Raises ValueError."""
    if args:
        return args[0]
    first = next(iter(inspect.signature(function).parameters.values()), None)
    if first is None or (value := kwargs.get(first.name, first.default)) is first.empty:
        raise ValueError("the call has none")
    return value


def encode_item(value: object) -> bytes:
    """Raises ValueError."""
    if len(encoded := json_of(value, strict=True).encode()) > MAX_CALL_ITEM_BYTES:
        raise ValueError(f"it has more than {MAX_CALL_ITEM_BYTES >> 10} KiB")
    return encoded
