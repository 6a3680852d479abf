"""Finds the watches that a change concerns, without looking at all the others."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from os.path import commonprefix
from typing import Generic, TypeVar

#: The first key of the range, and the end, which is not part of it.
Range = tuple[bytes, bytes]
T = TypeVar("T")


def _stem_of(keys: Range) -> bytes:
    return commonprefix(keys) or b""  # noqa: RUF071 (keys aren't paths)


class RangeIndex(Generic[T]):
    """Items by their ranges of keys. All keys of a range begin with its stem, which is what its two
    ends have in common. So a key takes one lookup for each length of stem in use."""

    def __init__(self) -> None:
        self._items: dict[Range, dict[T, None]] = {}
        #: The ranges by the length of their stem, and then by the stem.
        self._ranges: dict[int, dict[bytes, dict[Range, None]]] = {}
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[T]:
        return (item for items in self._items.values() for item in items)

    def add(self, keys: Range, item: T) -> None:
        if keys not in self._items:
            stem = _stem_of(keys)
            self._ranges.setdefault(len(stem), {}).setdefault(stem, {})[keys] = None
        self._items.setdefault(keys, {})[item] = None
        self._count += 1

    def discard(self, keys: Range, item: T) -> None:
        if item not in self._items.get(keys, ()):
            return
        del self._items[keys][item]
        self._count -= 1
        if self._items[keys]:
            return
        stem = _stem_of(keys)
        stems = self._ranges[len(stem)]
        del self._items[keys], stems[stem][keys]
        if not stems[stem]:
            del stems[stem]
        if not stems:
            del self._ranges[len(stem)]

    def containing(self, changed: Iterable[bytes]) -> dict[Range, list[T]]:
        """Returns the items of the ranges that contain any of these keys."""
        found: dict[Range, None] = {}
        for key in changed:
            for length, stems in self._ranges.items():
                for start, end in stems.get(key[:length], ()):
                    if start <= key < end:
                        found[start, end] = None
        return {keys: list(self._items[keys]) for keys in found}
