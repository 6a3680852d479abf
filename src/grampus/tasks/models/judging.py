"""Scores a model by rows whose answers are known."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

import numpy as np

from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.model import Model
from grampus.tasks.models.tensors import DTYPES, UNNAMED_OUTPUT, Array

#: Rows that are predicted at once.
_BATCH = 8192


class Score(NamedTuple):
    """The quality of a model's answers. Higher is better."""

    #: `balanced_accuracy`: the share of right answers in each class, on average. It is low for a
    #: model that always returns the most frequent class. `r2`: the explained share of the variance.
    metric: str
    value: float


def judge(model: Model, x: Array | dict[str, Array], y: Array) -> Score:
    """Returns the score for the rows `x`, an array or named columns, with the right answers `y`.
    Raises TaskFailure if rows and answers do not fit, and every exception of the model."""
    y = np.asarray(y).reshape(-1)
    inputs = _from_columns(model, x) if isinstance(x, dict) else _from_array(model, x)
    count = len(next(iter(inputs.values())))
    if count != len(y) or not count:
        raise TaskFailure(f"the holdout set has {count} rows and {len(y)} labels")
    parts = []
    for start in range(0, count, _BATCH):
        batch = {name: array[start : start + _BATCH] for name, array in inputs.items()}
        parts.append(_answers(model, model.predict(_with_types(model, batch))))
    return score_answers(np.concatenate(parts), y)


def _input_names(model: Model) -> list[str]:
    tensors = model.signature.inputs if model.signature is not None else ()
    return [tensor.name for tensor in tensors] or list(model.input_names(()))


def _from_array(model: Model, x: Array) -> dict[str, Array]:
    """Returns the rows as the inputs that the model takes: one array, or one for each column."""
    names = _input_names(model) or ["X"]
    if len(names) == 1:
        return {names[0]: x}
    if x.ndim != 2 or x.shape[1] != len(names):
        raise TaskFailure(f"the rows have the shape {list(x.shape)}, but the model takes {names}")
    return {name: x[:, number] for number, name in enumerate(names)}


def _from_columns(model: Model, table: dict[str, Array]) -> dict[str, Array]:
    """Returns the inputs that the model takes: columns by name, or one matrix of them."""
    names = _input_names(model) or list(table)
    is_matrix = len(names) == 1 and names[0] not in table
    wanted = names
    if is_matrix:
        declared = model.signature.inputs[0].columns if model.signature is not None else ()
        wanted = list(declared or table)
    if lacking := [name for name in wanted if name not in table]:
        raise TaskFailure(f"the holdout set has no column {lacking[0]!r}")
    if is_matrix:
        return {names[0]: np.column_stack([table[name] for name in wanted])}
    return {name: table[name] for name in wanted}


def _with_types(model: Model, inputs: dict[str, Array]) -> dict[str, Array]:
    tensors = model.signature.inputs if model.signature is not None else ()
    types = {tensor.name: DTYPES[tensor.datatype] for tensor in tensors if tensor.datatype}
    return {
        name: array.astype(types.get(name, array.dtype), copy=False)
        for name, array in inputs.items()
    }


def _answers(model: Model, outputs: Mapping[str, Array]) -> Array:
    """Returns the output with the answers: `predict`, or else the first one."""
    found = outputs.get(UNNAMED_OUTPUT)
    if found is None:
        found = next(iter(outputs.values()))
    return found[:, 0] if found.ndim == 2 and found.shape[1] == 1 else found


def score_answers(answers: Array, y: Array) -> Score:
    """Compares answers with the right ones.

    Classes are compared one by one, even if the model returns a probability for each. Numbers that
    are not classes are compared by their distance."""
    if answers.dtype.kind == "f" and y.dtype.kind in "iub":
        if answers.ndim == 2:
            answers = np.where(np.isfinite(answers).all(axis=1), answers.argmax(axis=1), -1)
        elif set(np.unique(y)) <= {0, 1} and _is_probability(answers):
            answers = np.where(np.isfinite(answers), answers >= 0.5, -1)
    if answers.ndim != 1:
        raise TaskFailure(
            "the model returns several values for each row, so it cannot be evaluated"
        )
    if answers.dtype.kind != "f" and y.dtype.kind != "f":
        if answers.dtype.kind in "OUS":
            answers, y = answers.astype(str), y.astype(str)
        right = [float(np.mean(answers[y == each] == each)) for each in np.unique(y)]
        return Score("balanced_accuracy", float(np.mean(right)))
    answers, y = answers.astype(np.float64), y.astype(np.float64)
    if not np.isfinite(answers).all():
        return Score("r2", float("-inf"))
    spread = float(np.sum((y - y.mean()) ** 2))
    error = float(np.sum((y - answers) ** 2))
    return Score("r2", 1 - error / spread if spread else -error)


def _is_probability(values: Array) -> bool:
    """Returns True if all finite values are between 0 and 1. The others are wrong answers."""
    finite = values[np.isfinite(values)]
    return bool(((finite >= 0) & (finite <= 1)).all())
