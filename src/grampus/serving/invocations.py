"""Converts requests to `/invocations` to the inputs of a model, and writes the answers."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import msgspec

from grampus.domain.model import Tensor
from grampus.serving.refusal import Refusal
from grampus.serving.request_body import ONE_OF, UNWRAPPED, Body, Columns
from grampus.serving.table_requests import read_table_request
from grampus.serving.tensors import from_json, to_nested_json
from grampus.serving.waiting import Result
from grampus.tasks.models.mlflow_signature import TENSOR, UNNAMED
from grampus.tasks.models.model import Model
from grampus.tasks.models.table_model import MISSING, TableModel
from grampus.tasks.models.tensors import Array, describe

_MISSING = frozenset((None, *MISSING))
_BOOLEANS = {"true": True, "false": False, "1": True, "0": False}
_MAX_SHOWN = 20
_PIECE_ROWS = 2048


def take_params(body: Body) -> dict[str, Any]:
    """Removes the params from a body and returns them. They stand in `params` as for MLflow, in
    `parameters` as for Hugging Face's API, or beside the inputs. Raises Refusal."""
    params, body.params = body.params, {}
    nested = {"params": params, "parameters": body.others.pop("parameters", None) or {}}
    found, body.others = body.others, {}
    for key, values in nested.items():
        if not isinstance(values, dict):
            raise Refusal(400, f"`{key}` has to be an object")
        if twice := sorted(found.keys() & values.keys()):
            raise Refusal(400, f"the param {twice[0][:80]!r} is given more than once")
        found |= values
    return found


def read_invocation(body: Body, model: Model) -> dict[str, Array]:
    """Returns the inputs. Raises Refusal."""
    if body.form == UNWRAPPED:
        raise Refusal(400, ONE_OF)
    if body.params:
        raise Refusal(400, "the model takes no `params`")
    if isinstance(model, TableModel) and model.takes_columns:
        if (inputs := read_table_request(body, model)) is not None:
            return inputs
    tensors = _find_tensors(model, body)
    given = body.given
    if isinstance(given, dict) and body.form in ("inputs", "instances"):
        if not any(each.columns and each.name not in given for each in tensors):
            return _read_named(_as_rows(body, tensors, model), tensors)
    elif body.columns is None:
        listed = model.listed_signature
        return _read_named(_single(body, listed.inputs if listed else tensors), tensors)
    inputs = _read_named(_read_table(body, tensors, model), tensors)
    for name, each in inputs.items() if body.is_csv else ():
        inputs[name] = model.read_cells(name, each) if each.dtype.kind == "O" else each
    return inputs


def find_ignored(body: Body, model: Model, inputs: Mapping[str, Array]) -> list[str]:
    """Returns the columns of a request that aren't among the `inputs`. Raises Refusal for one that
    is meant for the model. A table may have any columns."""
    ignored = [name for name in body.columns or () if name not in inputs]
    for name in ignored if body.form in ("inputs", "instances") else ():
        if name in model.param_names:
            raise Refusal(400, f"{name!r} can't be set for each row: send it in `params`")
        if name in model.misplaced_columns:
            raise Refusal(400, f"there is no input {name!r}: {describe(model.signature)}")
    return ignored


def write_with_ignored(ignored: list[str], result: Result) -> bytes:
    """Returns the body of an answer that names the columns that the model didn't get."""
    return b'%b,"ignored":%b}' % (write_predictions(result)[:-1], msgspec.json.encode(ignored))


def _find_tensors(model: Model, body: Body) -> Sequence[Tensor]:
    """Returns the inputs of the model's signature. Without a signature, returns the inputs that the
    request names."""
    if model.signature is not None:
        return model.signature.inputs
    if body.is_csv:
        raise Refusal(
            400,
            "CSV has no types, and the model has no input signature: send JSON, or add the model"
            " with --example",
        )
    if isinstance(body.given, dict) and body.form in ("inputs", "instances"):
        names: Sequence[str] = [*body.given]
    else:
        names = model.input_names([*body.columns]) if body.columns else ()
    if not names:
        text = f"`{body.form}` has to name the inputs: the model has no input signature"
        raise Refusal(400, text)
    return [Tensor(name, "", ()) for name in names]


def _as_rows(body: Body, tensors: Sequence[Tensor], model: Model) -> dict[str, Any]:
    """Returns the inputs by name. A single value stands for the same value in each row."""
    given: dict[str, Any] = body.given
    shapes = {each.name: each.shape for each in tensors}
    if unknown := [name for name in given if name not in shapes]:
        raise Refusal(400, f"there is no input {unknown[0][:80]!r}: {describe(model.signature)}")
    rows = max((len(each) for each in given.values() if type(each) is list), default=1)
    repeated = [v for n, v in given.items() if type(v) is not list and shapes[n][:1] == (-1,)]
    body.check_repeats(rows, repeated)
    found = dict(given)
    for name, value in given.items():
        if type(value) is not list and shapes[name][:1] == (-1,):
            found[name] = [value] * rows
        elif type(value) is not list and rows == 1 and not model.checks_shapes:
            found[name] = [value]
    return found


def _single(body: Body, tensors: Sequence[Tensor]) -> dict[str, object]:
    """Returns the inputs of a request that does not name them."""
    if not isinstance(body.values, list):
        raise Refusal(400, f"`{body.form}` has to be a list or an object")
    if len(tensors) != 1:
        names = ", ".join(each.name for each in tensors)
        text = f"`{body.form}` has to name the inputs, because there are several: {names}"
        raise Refusal(400, text)
    return {tensors[0].name: body.values}


def _read_table(body: Body, tensors: Sequence[Tensor], model: Model) -> dict[str, object]:
    """Returns the columns that the model takes. Other columns are ignored, as in MLflow."""
    table = body.columns or {}
    if body.given == []:
        return {tensor.name: [] for tensor in tensors}
    if len({*map(len, table.values())}) > 1:
        raise Refusal(400, "the columns differ in their number of rows")
    found: dict[str, object] = {}
    for tensor in tensors:
        names: Sequence[str] = (tensor.name,)
        if tensor.name not in table:
            if tensor.name in model.optional_inputs:
                continue
            if tensor.columns and table.keys() >= {*tensor.columns}:
                names = tensor.columns
            elif len(tensors) == 1 and tensor.shape and not tensor.columns and table:
                names = _by_position(table, tensor) if model.strict else [*table]
            else:
                wanted = tensor.columns or [each.name for each in tensors]
                missing = ", ".join(name for name in wanted if name not in table)
                raise Refusal(400, f"the table lacks the columns {missing}")
        columns = [
            _parse(table[name], name, tensor.datatype) if body.is_csv else table[name]
            for name in names
        ]
        is_matrix = tensor.name not in table
        found[tensor.name] = [*map(list, zip(*columns, strict=True))] if is_matrix else columns[0]
    return found


def _by_position(table: Columns, tensor: Tensor) -> Sequence[str]:
    """Returns the columns for an input that has no names for them. Raises Refusal if their order
    would be a guess."""
    if len(tensor.shape) == 1 and not tensor.name.startswith(UNNAMED):
        raise Refusal(400, f"the table lacks the columns {tensor.name}")
    return in_order([*table])


def in_order(names: Sequence[str]) -> Sequence[str]:
    """Returns the columns of a table for a model that knows its columns only by their position.
    Raises Refusal unless there is only one, or their names are the numbers that pandas gives."""
    numbers = [*map(str, range(len(names)))]
    if len(names) == 1 or {*names} == {*numbers}:
        return names if len(names) == 1 else numbers
    shown = ", ".join(name[:80] for name in names[:_MAX_SHOWN])
    raise Refusal(
        400,
        f"the model doesn't know the names of its columns, so it can't tell the order of {shown}:"
        ' send rows in training order, as in {"inputs": [[1, 2]]}, or add the model with'
        " --columns",
    )


def read_cells(name: str, texts: list[str], datatype: str) -> Array:
    """Returns an input whose values were sent as text. Raises Refusal."""
    return _read_named({name: _parse(texts, name, datatype)}, [Tensor(name, datatype, (-1,))])[name]


def _parse(texts: list[Any], name: str, datatype: str) -> list[Any]:
    """Returns the values of a column of CSV."""
    if datatype in ("BYTES", ""):
        return texts
    values: list[Any] = []
    for text in texts:
        try:
            values.append(None if text in _MISSING else _parse_value(text.strip(), datatype))
        except (ValueError, KeyError):
            place = f"row {len(values) + 1} of the column {name!r}"
            raise Refusal(400, f"{place} has {text[:80]!r}, which is not {datatype}") from None
    return values


def _parse_value(text: str, datatype: str) -> object:
    if datatype == "BOOL":
        return _BOOLEANS[text.lower()]
    if "_" in text:  # Python would read 1_0 as 10.
        raise ValueError(text)
    if text.lower() in ("true", "false"):
        return int(_BOOLEANS[text.lower()])
    return float(text) if datatype.startswith("FP") else int(text.removesuffix(".0"))


def _read_named(given: Mapping[str, object], tensors: Sequence[Tensor]) -> dict[str, Array]:
    """Converts the values to the types of the model."""
    types = {each.name: each for each in tensors}
    inputs: dict[str, Array] = {}
    for name, values in given.items():
        tensor = types[name]
        try:
            found = from_json(values, tensor.datatype, nulls=True)
        except Refusal as error:
            raise Refusal(error.status, f"the input {name!r}: {error.text}") from None
        if not found.size and found.ndim == 1:
            # A list without rows does not contain the length of a row, so the signature gives it.
            found = found.reshape([0, *(max(size, 0) for size in tensor.shape[1:])])
        inputs[name] = found
    return inputs


def find_writer(body: Body, model: Model) -> Callable[[Result], bytes]:
    """Returns the function that writes the answer. A graph from a folder of MLflow answers as in
    MLflow's server: with a table if MLflow would pass it one."""
    specs = model.mlflow_inputs
    if specs is None or not model.strict:
        return write_predictions
    is_table = specs[0].kind != TENSOR if specs else body.form not in ("inputs", "instances")
    return _write_table if is_table else _write_tensors


def _write_tensors(result: Result) -> bytes:
    found = {name: to_nested_json(each) for name, each in result.items()}
    return msgspec.json.encode({"predictions": found})


def _write_table(result: Result) -> bytes:
    if len({*map(len, result.values())}) != 1:
        return _write_tensors(result)
    return _write_rows({n: y[:, 0] if y.shape[1:] == (1,) else y for n, y in result.items()}, True)


def write_predictions(result: Result) -> bytes:
    """Returns the body of the answer. A model with one output gives a list of its values, others a
    list with an object for each row."""
    if len({*map(len, result.values())}) != 1:
        return _write_tensors(result)
    return _write_rows(result, len(result) > 1)


def _write_rows(result: Result, as_objects: bool) -> bytes:
    """Writes the rows in pieces, because they take far more memory as objects of Python."""
    pieces = []
    for start in range(0, len(next(iter(result.values()))), _PIECE_ROWS):
        columns = [to_nested_json(each[start : start + _PIECE_ROWS]) for each in result.values()]
        rows = columns[0]
        if as_objects:
            rows = [dict(zip(result, row, strict=True)) for row in zip(*columns, strict=True)]
        pieces += [b",", msgspec.json.encode(rows)[1:-1]]
    return b"".join([b'{"predictions":[', *pieces[1:], b"]}"])
