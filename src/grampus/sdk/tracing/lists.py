"""Converts what users give to `map` in Python to a list, or to a reference to one."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping
from itertools import islice
from operator import length_hint
from typing import Any

from grampus.domain.flow.elements import MAX_ELEMENTS
from grampus.domain.templates.value_text import in_order
from grampus.domain.templates.zip_lists import zip_lists
from grampus.sdk.tracing.refs import (
    Elements,
    Reference,
    Unknown,
    apply,
)


def as_list(items: Any) -> Any:
    """Returns the value of `map`. Collections and iterators become lists; texts, dicts and
    references stay as they are. Raises ValueError."""
    if isinstance(items, Elements):
        return items.reference
    if isinstance(items, Reference | str | bytes | Mapping) or not isinstance(items, Iterable):
        return items
    if type(items) is zip:
        return _zipped([as_list(each) for each in _sources(items)])
    if hasattr(type(items), "columns"):
        raise ValueError("a table is not a list: name a column, or convert its rows")
    found = in_order(items) if isinstance(items, set | frozenset) else items
    found = list(islice(found, MAX_ELEMENTS + 1))
    if len(found) > MAX_ELEMENTS:
        raise ValueError(f"a list has at most {MAX_ELEMENTS} elements: pass them in batches")
    return found


def strictly(items: Iterable[Any]) -> Iterable[Any]:
    """Returns `items`. For a `zip`, returns one that raises ValueError if the lengths differ."""
    return zip(*_sources(items), strict=True) if type(items) is zip else items


def known_length(items: Iterable[Any]) -> int:
    """Returns how many items there are, or 0 if only taking them would tell."""
    if type(items) in (zip, enumerate, map):
        sources = (each for each in _sources(items) if hasattr(type(each), "__next__"))
        return min(map(known_length, sources), default=0)
    try:
        return length_hint(items)
    except OverflowError:
        return sys.maxsize


def _sources(zipped: Any) -> tuple[Any, ...]:
    """Returns the iterators of a `zip`, which would stop silently at the end of the shortest."""
    iterators: tuple[Any, ...] = zipped.__reduce__()[1]
    return iterators


def _zipped(lists: list[Any]) -> Any:
    references = [each for each in lists if isinstance(each, Reference)]
    if not references:
        return zip_lists(lists)
    if unknown := [each for each in references if isinstance(each, Unknown)]:
        return unknown[0]
    return apply(references[0], "zip", *lists)
