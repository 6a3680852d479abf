"""Finds the part of a value that can't be pickled."""

from __future__ import annotations

import inspect
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from itertools import islice
from types import FunctionType, MethodType
from typing import Any

from grampus.tasks.values.value_pickler import NOWHERE, ValuePickler

_MAX_DEPTH, _MAX_PARTS, _MAX_KEY = 12, 200_000, 200


class _Probe(ValuePickler):
    def __init__(self, outer: list[object]) -> None:
        """Skips the `outer` objects, so that a part isn't blamed for pointing to its parent."""
        super().__init__(NOWHERE, protocol=5)
        self.memo = {id(each): (number, each) for number, each in enumerate(outer)}

    def fails(self, value: object) -> bool:
        try:
            self.dump(value)
        except Exception:
            return True
        return False


def find_culprit(value: object, name: str) -> str:
    """Returns a text such as "result['db'].lock is a lock", or "" if `value` can be pickled."""
    outer: list[object] = []
    if not _Probe(outer).fails(value):
        return ""
    with suppress(Exception):  # Looking into the user's objects can raise anything.
        while len(outer) < _MAX_DEPTH:
            outer.append(value)
            probe, parts = _Probe(outer), islice(_parts(value, name), _MAX_PARTS)
            found = next((each for each in parts if probe.fails(each[1])), None)
            if found is None:
                break
            name, value = found
    return f"{name} is a {type(value).__name__}"


def _parts(value: Any, name: str) -> Iterator[tuple[str, object]]:
    if isinstance(value, dict):
        for key, item in value.items():
            # A key is never shortened, because half of a secret wouldn't be masked.
            shown = repr(key) if len(repr(key)) <= _MAX_KEY else "..."
            yield f"a key of {name}", key
            yield f"{name}[{shown}]", item
    elif isinstance(value, list | tuple | deque):
        fields = getattr(value, "_fields", ())
        for number, item in enumerate(value):
            yield f"{name}.{fields[number]}" if fields else f"{name}[{number}]", item
    elif isinstance(value, set | frozenset):
        yield from ((f"an element of {name}", item) for item in value)
    elif isinstance(value, FunctionType):
        used = inspect.getclosurevars(value)
        for variable, item in {**used.globals, **used.nonlocals}.items():
            yield f"{name} uses a variable, and {variable}", item
    elif isinstance(value, MethodType):
        yield f"{name}.__self__", value.__self__
    elif isinstance(value, partial):
        yield from ((f"{name}.{key}", getattr(value, key)) for key in ("func", "args", "keywords"))
    state = value.__getstate__()
    for attributes in state if isinstance(state, tuple) else (state,):
        if isinstance(attributes, dict):
            yield from ((f"{name}.{key}", item) for key, item in attributes.items())
