"""The states that a partition goes through."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

#: In place of a content's ID: the partition doesn't exist, or that state is no longer kept.
ABSENT, EXPIRED = 0, -1


class PartitionState(NamedTuple):
    """What one commit has made of a partition."""

    content: int
    #: The version that the commit has added, and when.
    first: int
    at: int
    #: The version that has written the content. That is an earlier one after going back.
    origin: int
    #: The writer's workflow and run. Both are "" for a put.
    workflow: str
    top: str
    #: The writer's date. Without `is_dated`, only the earlier data rules have one.
    date: int | None
    is_dated: bool
    #: False if it has the same data as the state before, or drops the partition.
    outdates: bool


#: The states of each partition, from the oldest.
Histories = Mapping[str, Sequence[PartitionState]]
