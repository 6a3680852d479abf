"""The list of health conditions, as this server knows it."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from grampus.domain.health.condition import Condition, Unknown


class HealthBoard:
    def __init__(self) -> None:
        #: Asked every few seconds while this server leads. They answer from memory.
        self.sources: list[Callable[[], Iterable[Condition | Unknown]]] = []
        #: Asked whenever the list is read, for what a leader may be unable to record.
        self.local_sources: list[Callable[[], Iterable[Condition]]] = []

    def conditions(self) -> list[Condition]:
        return [condition for source in self.local_sources for condition in source()]
