"""Computes a request that has more rows than the model may get at once."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import numpy as np

from grampus.serving.batch_check import is_same
from grampus.serving.waiting import Result
from grampus.tasks.models.tensors import Array

_Predict = Callable[[dict[str, Array]], Result]


def compute_in_pieces(
    predict: _Predict, inputs: dict[str, Array], most: int, *, is_row_wise: bool
) -> Result | None:
    """Returns the result, or None if it depends on how the rows are divided.

    Unless the model is known to be row-wise, the request is computed a second time, in pieces with
    other sizes and neighbors."""
    rows = len(next(iter(inputs.values())))
    result = _compute(predict, inputs, np.split(np.arange(rows), range(most, rows, most)))
    if result is None or is_row_wise or most == 1:
        return result
    # The first row goes alone. The others are taken from both ends in turn: 9, 1, 8, 2, ...
    order = np.column_stack([np.arange(rows), np.arange(rows)[::-1]]).ravel()[:rows]
    try:
        again = _compute(predict, inputs, np.split(order, range(1, rows, most)))
    except Exception:  # It has taken the same rows before, so it minds their grouping.
        return None
    expected = {name: each[order] for name, each in result.items()}
    return result if again is not None and is_same(again, expected) else None


def is_same_in_a_pair(predict: _Predict, inputs: dict[str, Array], result: Result) -> bool | None:
    """Checks a result that was computed row by row, with its first and last row together. Returns
    None if the model takes only single rows."""
    pair = np.array([0, -1])
    try:
        together = _compute(predict, inputs, [pair])
    except Exception:
        return None
    expected = {name: each[pair] for name, each in result.items()}
    return None if together is None else is_same(together, expected)


def _compute(predict: _Predict, inputs: dict[str, Array], pieces: Sequence[Array]) -> Result | None:
    """Joins the results for pieces with these row numbers. Returns None if they don't fit."""
    results = []
    for piece in pieces:
        result = predict({name: each[piece] for name, each in inputs.items()})
        if any(each.shape[:1] != piece.shape for each in result.values()):
            return None
        # A model may write each result into the same buffer.
        results.append({name: each.copy() for name, each in result.items()})
    shapes = [{name: each.shape[1:] for name, each in result.items()} for result in results]
    if any(each != shapes[0] for each in shapes):
        return None
    return {name: np.concatenate([each[name] for each in results]) for name in results[0]}
