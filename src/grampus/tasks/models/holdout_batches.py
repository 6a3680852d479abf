"""Decides which rows of a holdout a version gets next, whether a replica or a task runs it."""

from __future__ import annotations

from typing import Any

from msgspec import Struct

from grampus.tasks.models.holdout_rows import Holdout

#: The outputs for each row, or None where the version has failed.
Predictions = list[dict[str, Any] | None]

#: Batches are small, because the live version's callers wait behind them.
BATCH_ROWS, BATCH_CELLS = 32, 100_000
#: A version gets no further rows after this time, or once it has returned this much.
BUDGET_S, BUDGET_BYTES = 120.0, 16 << 20
#: A version that fails on so many rows at the start can't take this holdout.
MAX_FAILED = 3


class Predicted(Struct):
    """The result of a task that predicts a holdout."""

    #: The inputs that the columns stood for, as in a replica's example.
    inputs: list[dict[str, Any]] = []
    rows: Predictions = []
    #: The first error. Without rows, it has kept the model from predicting at all.
    error: str = ""
    #: `Holdout.checksum`.
    sample: int = 0


class Batches:
    def __init__(self, holdout: Holdout, count: int, now: float) -> None:
        self._rows = holdout.x[:count]
        self._size = max(1, min(BATCH_ROWS, BATCH_CELLS // len(holdout.x[0])))
        self._until, self._room = now + BUDGET_S, BUDGET_BYTES
        self.found: Predictions = []

    def next_rows(self, now: float) -> list[list[Any]]:
        """Returns [] at the end."""
        done = len(self.found)
        is_hopeless = done == MAX_FAILED and not any(self.found)
        if is_hopeless or now >= self._until or self._room <= 0:
            return []
        return self._rows[done : done + self._size]

    def add(self, asked: int, answers: list[Any], size: int) -> None:
        """Takes the answers to `asked` rows, and their size in bytes."""
        self._room -= size
        if len(answers) == asked and type(answers[0]) is dict:
            self.found += answers
        elif asked > 1:
            self._size = 1  # One row may be at fault, or the model takes no batches.
        else:
            self.found.append(None)
