"""Tells the worker which strings and paths in a result point into the attempt's own folder, without
carrying their content.

That folder is deleted with the attempt. The worker never unpickles, so it can't find them itself.
"""

from __future__ import annotations

import dataclasses
import json
import os
from collections.abc import Iterable, Iterator
from pathlib import PurePath

from grampus.domain.tracking.metric_lines import RETURNED_FIELD

_MAX_PATHS = 100


def record_returned_paths(
    result: object, paths: Iterable[PurePath], folders: Iterable[str | None]
) -> None:
    """Appends those of `paths`, and of the strings in `result`, that lead into one of `folders` to
    the metrics stream."""
    inside = tuple(os.path.realpath(folder) + "/" for folder in folders if folder)
    found: dict[str, str] = {}

    def add(given: str) -> None:
        if len(found) < _MAX_PATHS and os.path.exists(given):
            path = os.path.realpath(given)
            if (path + "/").startswith(inside) and path.isprintable():
                found[given] = path

    for text in _texts_in(result):
        if text.startswith(inside):
            add(text)
    for path in paths:
        add(str(path))
    if found and (stream := os.environ.get("GRAMPUS_METRICS")):
        with open(stream, "a") as file:
            file.write(json.dumps({RETURNED_FIELD: found}) + "\n")


def _texts_in(result: object) -> Iterator[str]:
    """Yields the strings in containers and dataclasses. Other objects, such as a trained model,
    often remember a folder that they don't need."""
    todo, seen = [result], set[int]()
    while todo:
        value = todo.pop()
        if isinstance(value, str):
            yield value
        elif id(value) not in seen and (parts := _parts_of(value)):
            seen.add(id(value))
            todo.extend(parts)


def _parts_of(value: object) -> Iterable[object]:
    if isinstance(value, dict):
        return value.values()
    if isinstance(value, list | tuple | set | frozenset):
        return value
    if dataclasses.is_dataclass(value):
        return [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    return ()
