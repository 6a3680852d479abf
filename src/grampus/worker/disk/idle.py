"""Decides which idle copies give way."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import NamedTuple


class Idle(NamedTuple):
    """Something on the disk that no attempt uses, and that the worker can fetch or make again."""

    #: What its store knows it by.
    key: object
    size: int
    #: Wall time in ms.
    used_at: int
    #: Removes it, unless an attempt has taken it since it was listed.
    drop: Callable[[], Awaitable[None]]
    #: True for results and datasets, False for what runs tasks, such as code and environments.
    is_data: bool = False


def worth_evicting(entries: list[Idle], lacking: int) -> list[Idle]:
    """If all of them together free no more than `lacking` bytes, only data goes. The rest couldn't
    come back, and tasks that still work would stop."""
    if sum(each.size for each in entries) > lacking:
        return entries
    return [each for each in entries if each.is_data]


def eviction_order(entries: Iterable[Idle], spared: Collection[object] = ()) -> list[Idle]:
    """Returns the longest unused first. `spared` has the keys that the asking attempt will use."""
    return sorted((each for each in entries if each.key not in spared), key=lambda x: x.used_at)
