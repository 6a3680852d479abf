"""Applies a model to a batch of rows, and finds the row at fault if it fails."""

from __future__ import annotations

from collections.abc import Mapping

import numpy as np

from grampus.tasks.failure import one_line
from grampus.tasks.models.model import Model
from grampus.tasks.models.tensors import Array, check_inputs, with_keys_as_outputs
from grampus.tasks.scoring.faults import RowFault
from grampus.tasks.wrong_input import WrongInput


def predict_rows(
    model: Model,
    inputs: Mapping[str, Array],
    rows: int,
    most: int,
    faults: list[RowFault] | None = None,
) -> dict[str, Array]:
    """Returns the outputs for all rows. `rows`: their number. `most`: how many the model gets at
    once at most. Raises RowFault if the model fails.

    With `faults`, a row for which it fails is added to that list instead, and has no outputs."""
    fixed = _fixed_rows(model)
    most = fixed or most
    parts = []
    todo = [(start, min(start + most, rows)) for start in reversed(range(0, rows, most))]
    while todo:
        start, end = todo.pop()
        some, count = {name: array[start:end] for name, array in inputs.items()}, end - start
        if fixed and count < fixed:  # The model takes no fewer, so the last row is repeated.
            some = {
                name: np.concatenate([array, np.repeat(array[-1:], fixed - count, axis=0)])
                for name, array in some.items()
            }
        try:
            found = _predict(model, some)
        except MemoryError:
            raise
        except Exception as error:
            is_refused = isinstance(error, WrongInput)
            text = str(error) if is_refused else f"the model failed: {one_line(error)}"
            if faults is None:
                row = _first_wrong(model, some, count) if not fixed else None
                raise RowFault(None if row is None else start + row, "", text) from error
            if count == 1:
                faults.append(RowFault(start, "", text))
            else:
                todo += [(start + count // 2, end), (start, start + count // 2)]
            continue
        parts.append({name: array[:count] for name, array in found.items()} if fixed else found)
    found = parts[0] if parts else {}
    if len(parts) > 1:
        found = {name: np.concatenate([part[name] for part in parts]) for name in found}
    return dict(with_keys_as_outputs(found)) if model.strict else found


def _predict(model: Model, inputs: Mapping[str, Array]) -> dict[str, Array]:
    check_inputs(model.signature, inputs, model.optional_inputs)
    return model.predict(inputs)


def _fixed_rows(model: Model) -> int:
    """Returns how many rows the model takes, if that is a fixed number, else 0. Raises RowFault if
    an input has no rows at all."""
    inputs = model.signature.inputs if model.signature is not None else ()
    sizes = {tensor.name: tensor.shape[0] for tensor in inputs if tensor.shape}
    if len(set(sizes.values())) > 1:
        name = max(sizes, key=sizes.__getitem__)
        text = (
            f"the input {name!r} has a fixed size instead of a value for each row, so a table"
            " cannot hold it: call the model from a task with models.load(), or export it with"
            " that input as a constant"
        )
        raise RowFault(None, "", text)
    return max([0, *sizes.values()])


def _first_wrong(model: Model, inputs: Mapping[str, Array], rows: int) -> int | None:
    """Returns the first row for which the model fails, or None if it fails only for several rows
    together."""
    low, high = 0, rows
    while high - low > 1:
        middle = (low + high) // 2
        if _fails(model, {name: array[low:middle] for name, array in inputs.items()}):
            high = middle
        else:
            low = middle
    return low if _fails(model, {n: array[low : low + 1] for n, array in inputs.items()}) else None


def _fails(model: Model, inputs: Mapping[str, Array]) -> bool:
    return try_rows(model, inputs) is None


def try_rows(model: Model, inputs: Mapping[str, Array]) -> dict[str, Array] | None:
    """Returns the outputs, or None if the model fails."""
    try:
        return _predict(model, inputs)
    except MemoryError:
        raise
    except Exception:
        return None
