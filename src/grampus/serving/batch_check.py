"""Checks with real requests that code of users answers the same in a batch as alone.

Such code never gets made-up inputs, for which it could hang or have effects.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

import numpy as np

from grampus.serving.waiting import Query, Result
from grampus.tasks.models.objects import is_close
from grampus.tasks.models.tensors import Array

#: Number of batches with different requests that are checked.
CHECKED_BATCHES = 8


class BatchCheck:
    def __init__(self, predict: Callable[[dict[str, Array]], Result]) -> None:
        self._predict = predict
        self._left = CHECKED_BATCHES
        self._has_checked = False

    def passes(self, batch: Sequence[Query], result: Result) -> bool:
        """Returns False if the first or the last request gets another result alone."""
        if not self._left:
            return True
        first, last = batch[0], batch[-1]
        # Equal requests prove little: their mean is that of each one.
        if not all(_is_equal(first.inputs, query.inputs) for query in batch[1:]):
            self._left -= 1
        elif self._has_checked:
            return True
        self._has_checked = True
        for query, start in ((first, 0), (last, sum(each.rows for each in batch[:-1]))):
            part = {name: each[start : start + query.rows] for name, each in result.items()}
            inputs = {name: each.copy() for name, each in query.inputs.items()}
            if query.rows and not is_same(part, self._predict(inputs)):
                return False
        return True


def _is_equal(one: Mapping[str, Array], other: Mapping[str, Array]) -> bool:
    return all(np.array_equal(each, other[name]) for name, each in one.items())


def is_same(found: Result, wanted: Result) -> bool:
    """Returns True if two results differ at most by rounding."""
    return found.keys() == wanted.keys() and all(
        each.shape == wanted[name].shape and _is_close(each, wanted[name])
        for name, each in found.items()
    )


def _is_close(found: Array, wanted: Array) -> bool:
    """Allows for rounding, which depends on the size of a matrix."""
    if found.dtype.kind != "f" or wanted.dtype.kind != "f":
        return is_close(found.tolist(), wanted.tolist(), 1e-6)
    error = 100 * float(np.finfo(found.dtype).eps) if found.itemsize == 2 else 1e-4
    largest = float(np.abs(wanted[np.isfinite(wanted)]).max(initial=0))
    return np.allclose(found, wanted, error, error * largest, equal_nan=True)
