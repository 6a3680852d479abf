"""Records whether `len(rows)` or `rows[0]` was taken before a task got `rows`, or afterward.

A graph computes it when it is needed, so the definition alone can't tell.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import islice

from grampus.domain.values.later_use import EARLIER, LATER, LaterUse
from grampus.sdk.tracing.refs import Reference

#: How many values one placeholder remembers, and how many tasks that got one value.
_MAX_SOURCES = _MAX_TASKS = 16


class ReadOrder:
    def __init__(self) -> None:
        self._calls = 0
        #: By a task and its reader.
        self._orders = defaultdict[tuple[str, str], set[str]](set)

    def on_call(self, task: str, values: Iterable[Reference]) -> None:
        for value in values:
            if len(value._given_to) < _MAX_TASKS:
                value._given_to.append((self._calls, task))
        self._calls += 1

    def on_taken(self, value: Reference, sources: Iterable[Reference]) -> None:
        found = (x for each in sources for x in ((each._given_to, self._calls), *each._taken_from))
        value._taken_from = tuple(islice(found, _MAX_SOURCES))

    def on_used(self, value: Reference, reader: str) -> None:
        """`reader` is a task's name, or "" for the workflow's result."""
        for given_to, calls in value._taken_from:
            for number, task in given_to:
                if task != reader:
                    self._orders[task, reader].add(LATER if number < calls else EARLIER)

    def marks(self) -> Iterator[tuple[str, LaterUse]]:
        """Yields additions to `Workflow.later_uses`, except for readers that have both orders."""
        for (task, reader), (order, *others) in self._orders.items():
            if not others:
                yield task, LaterUse((order,), (), reader)
