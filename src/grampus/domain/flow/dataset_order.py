"""Orders the tasks of a run that share a dataset, as `local()` would run them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import NamedTuple

from grampus.domain.flow.rules import FlowRules

#: About how many edges lead to readers, and how many to writers. Beyond that, a task only gets
#: edges from the nearest writers, which wait for the others in turn.
MAX_EDGES = 10_000


class Usage(NamedTuple):
    """The datasets of a task, or of the workflow that it starts."""

    reads: tuple[str, ...] = ()
    writes: tuple[str, ...] = ()


class Order(NamedTuple):
    """An edge that a dataset adds."""

    writer: int
    task: int
    dataset: str
    #: The task fails with the writer, and is rerun with it.
    is_needed: bool


def find_ancestors(rules: FlowRules) -> list[int]:
    """Returns a number for each task, whose bits are the tasks before it, directly or not."""
    ancestors = [0] * len(rules.tasks)
    for index in rules.order():
        for up in rules.upstream[index]:
            ancestors[index] |= ancestors[up] | 1 << up
    return ancestors


def find_orders(rules: FlowRules, usages: Mapping[int, Usage]) -> Iterator[Order]:
    """Yields an edge from each writer to the later users of its dataset that don't follow it yet.
    They all agree with `rules.order()`, so they can't form a cycle."""
    ancestors, writers = find_ancestors(rules), dict[str, list[int]]()
    reads = sum(len(each.reads) for each in usages.values())
    writes = sum(len(each.writes) for each in usages.values())
    for index in filter(usages.__contains__, rules.order()):
        usage = usages[index]
        for name in sorted({*usage.reads, *usage.writes}):
            is_reader, earlier = name not in usage.writes, writers.setdefault(name, [])
            limit = 1 + MAX_EDGES // (reads if is_reader else writes)
            for writer in islice(reversed(earlier), limit):
                if not ancestors[index] >> writer & 1:
                    is_input = is_reader or name in rules.tasks[index].reads
                    yield Order(writer, index, name, is_input and index not in rules.handlers)
            if not is_reader:
                earlier.append(index)


def find_early_readers(rules: FlowRules, usages: Mapping[int, Usage]) -> Iterator[Order]:
    """Yields the readers that come before a dataset's first writer only by their position."""
    ancestors, readers, written = find_ancestors(rules), dict[str, list[int]](), set[str]()
    for index in filter(usages.__contains__, rules.order()):
        for name in usages[index].writes:
            written.add(name)
            for reader in readers.pop(name, ()):
                if not ancestors[index] >> reader & 1:
                    yield Order(index, reader, name, False)
        for name in usages[index].reads:
            if name not in written:
                readers.setdefault(name, []).append(index)
