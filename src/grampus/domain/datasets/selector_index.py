"""Finds, among many selectors of one dataset, those that can name the same partition as another."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import islice, takewhile
from typing import Generic, TypeVar

from grampus.domain.datasets.date_names import common_part
from grampus.domain.datasets.partition_names import is_pattern

T = TypeVar("T")


class SelectorIndex(Generic[T]):
    """A tree with a level for each level of the selectors."""

    def __init__(self) -> None:
        self._values: list[T] = []
        #: By what a level has before its first star, and then by the whole level.
        self._below: dict[str, dict[str, SelectorIndex[T]]] = {}
        #: The lengths of those beginnings, for the levels that have a star.
        self._lengths: set[int] = set()
        self._sorted: list[str] = []

    def add(self, selector: str, value: T) -> None:
        node = self
        for level in selector.split("/"):
            start = level.partition("*")[0]
            if start != level:
                node._lengths.add(len(start))
            levels = node._below.setdefault(start, {})
            node = levels.get(level) or levels.setdefault(level, SelectorIndex())
        node._values.append(value)

    def overlapping(self, selector: str) -> Iterator[T]:
        """A selector also names everything below it."""
        return self._search(selector.split("/"))

    def _search(self, levels: Sequence[str]) -> Iterator[T]:
        yield from self._values
        level = levels[0] if levels else "*"
        for start in self._starts(level) if self._below else ():
            for other, node in self._below.get(start, {}).items():
                if other == level or common_part(other, level):
                    yield from node._search(levels[1:])

    def _starts(self, level: str) -> set[str]:
        start = level.partition("*")[0]
        found = {start, *(start[:length] for length in self._lengths)}
        if is_pattern(level):
            if len(self._sorted) != len(self._below):
                self._sorted = sorted(self._below)
            later = islice(self._sorted, bisect_left(self._sorted, start), None)
            found.update(takewhile(lambda each: each.startswith(start), later))
        return found
