"""Selects the rows of a task and its elements by their primary key."""

from __future__ import annotations

from grampus.domain.flow.elements import FIRST_ELEMENT, element_index

IN_RANGE = "run = ? AND idx >= ? AND idx < ?"


def ranges_of(run: str, index: int) -> list[tuple[str, int, int]]:
    """Returns values for `IN_RANGE`. With one OR instead, SQLite reads all rows of the run."""
    own = run, index, index + 1
    if index >= FIRST_ELEMENT:
        return [own]
    return [own, (run, element_index(index, 0), element_index(index + 1, 0))]
