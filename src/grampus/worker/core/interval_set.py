"""A set of integers that is stored as intervals."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable


class IntervalSet:
    """A set of non-negative integers. It stays small if they are dense, as attempt numbers are."""

    def __init__(self) -> None:
        #: The intervals are half-open and ascending, and neither touch nor overlap.
        self._starts: list[int] = []
        self._stops: list[int] = []

    def __contains__(self, n: int) -> bool:
        i = bisect_right(self._starts, n) - 1
        return i >= 0 and n < self._stops[i]

    def add(self, n: int) -> None:
        if (
            self._stops and self._starts[-1] <= n <= self._stops[-1]
        ):  # Numbers mostly come in order.
            self._stops[-1] = max(self._stops[-1], n + 1)
        else:
            self.add_range(n, n + 1)

    def add_range(self, start: int, stop: int) -> None:
        """Adds start, start + 1, ..., stop - 1."""
        if start >= stop:
            return
        first = bisect_right(self._stops, start - 1)
        last = bisect_right(self._starts, stop)
        if first < last:
            start = min(start, self._starts[first])
            stop = max(stop, self._stops[last - 1])
        self._starts[first:last] = [start]
        self._stops[first:last] = [stop]

    def add_ranges(self, ranges: Iterable[tuple[int, int]]) -> None:
        for start, stop in ranges:
            self.add_range(start, stop)

    def close_below(self, stop: int, excluded: Iterable[int]) -> bool:
        """Adds every number below `stop` that is not in `excluded`. Returns True if any was new."""
        before = self._starts.copy(), self._stops.copy()
        at = 0
        for n in sorted(set(excluded)):
            if n >= stop:
                break
            self.add_range(at, n)
            at = n + 1
        self.add_range(at, stop)
        return before != (self._starts, self._stops)

    def intervals(self) -> list[tuple[int, int]]:
        """Returns the half-open intervals in ascending order."""
        return list(zip(self._starts, self._stops, strict=True))
