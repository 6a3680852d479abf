"""The batches of a `map` with `batch`. To the ledger, each batch is one element.

A batch's item is `[first, items]`, where `first` is the position of its first element in the whole
list. Its result is `[results, failures]`. The leader joins these to the result of the task.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Any, NamedTuple

from grampus.domain.flow.elements import MAX_ELEMENTS, MAX_ITEM_BYTES
from grampus.domain.scalars.duration import format_duration
from grampus.domain.workflow import Retry, Task

#: The most elements in one batch, and in all batches of a list.
MAX_BATCH_SIZE, MAX_BATCHED_ELEMENTS = 10_000, 1_000_000
#: This leaves room for the padding of base64.
_MAX_BYTES = MAX_ITEM_BYTES - 8
#: Validation also sees absurd numbers of retries.
_MAX_SUMMED_WAITS = 1_000
#: The options with which an element needs an attempt of its own, and why.
NEEDS_OWN_START = {
    "poll": "waits by itself",
    "writes": "commits or discards its own changes",
    "files": "keeps its own files",
    "checkpoints": "has its own checkpoints",
    "mlflow": "is a run of its own in MLflow",
}


class ElementFailure(NamedTuple):
    """An element that has failed after all its retries."""

    number: int
    error: str

    def __str__(self) -> str:
        return f"element {self.number}: {self.error}"


def describe_conflict(option: str) -> str:
    why = NEEDS_OWN_START[option]
    return f"with `{option}`, each element {why}, so it can't run in a batch: remove `batch`"


def split(items: Sequence[Any], size: int, encode: Callable[[Any], bytes]) -> list[Any]:
    """Returns the items of the batches. One that would be too large to store is halved. Raises
    ValueError if there are too many."""

    def fitting(first: int, end: int) -> Iterator[list[Any]]:
        batch = [first, list(items[first:end])]
        if end - first == 1 or len(encode(batch)) <= _MAX_BYTES:
            yield batch
        else:
            middle = (first + end) // 2
            yield from fitting(first, middle)
            yield from fitting(middle, end)

    batches: list[Any] = []
    for first in range(0, len(items), size):
        batches += fitting(first, min(first + size, len(items)))
    if len(batches) > MAX_ELEMENTS:
        raise ValueError(f"{len(batches)} batches (allowed: at most {MAX_ELEMENTS})")
    return batches


def retry_waits(retry: Retry) -> Iterator[float]:
    """Yields the ms that a batch waits before each retry of its failed elements."""
    wait, longest = float(retry.delay), max(retry.delay, retry.max_delay)
    for _ in range(retry.max):
        yield wait
        wait = min(wait * max(retry.factor, 1), longest)


def explain_short_timeout(task: Task) -> str:
    """Returns why a batch would time out while it waits for its retries, or ""."""
    waits = islice(retry_waits(task.retry), _MAX_SUMMED_WAITS)
    if task.timeout is None or (waited := sum(waits)) < task.timeout:
        return ""
    return (
        f"`timeout` limits a whole batch, whose retries can wait {format_duration(round(waited))}:"
        " raise the timeout, or shorten the delay"
    )


def tolerated_rows(task: Task) -> int:
    """Returns how many of the ledger's elements may fail. A batch that fails also lacks the results
    of its good elements, so `max_failed` never covers it."""
    return task.max_failed if task.batch is None else 0
