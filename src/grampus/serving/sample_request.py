"""Makes up a request from what an open model says about its inputs. For a pickle, only a replica
knows that."""

from __future__ import annotations

import math
from typing import Any

from grampus.domain.column_types import Kind
from grampus.tasks.models.model import Model
from grampus.tasks.models.table_model import Column, TableModel

#: An input with more values has no data, because nobody reads or edits so many.
MAX_VALUES = 400
_PLACEHOLDERS: dict[str, Any] = {"BOOL": False, "BYTES": "text"}
_BY_KIND: dict[Kind, Any] = {
    Kind.TEXT: "text", Kind.CATEGORY: "text", Kind.BOOL: False, Kind.TIME: "2000-01-01T00:00:00",
}  # fmt: skip
_DATATYPES = {bool: "BOOL", int: "INT64", float: "FP64", str: "BYTES"}


def sample_request(model: Model) -> dict[str, Any]:
    """Returns a request of the Open Inference Protocol with one row of placeholders. It has no
    inputs if the model does not describe them."""
    inputs = []
    if isinstance(model, TableModel) and model.takes_columns and model.names:
        for name, column in model.columns(model.names).items():
            value = _value_of(column)
            inputs.append(_input(name, _DATATYPES[type(value)], [1], value))
        return {"inputs": inputs}
    signature = model.listed_signature
    for tensor in () if signature is None else signature.inputs:
        shape = [abs(size) for size in tensor.shape] or [1]
        value = _PLACEHOLDERS.get(tensor.datatype, 0)
        inputs.append(_input(tensor.name, tensor.datatype, shape, value))
        if tensor.name in model.upload_inputs:
            inputs[-1] |= {"data": [], "parameters": {"content_type": "base64"}}
    return {"inputs": inputs}


def _value_of(column: Column) -> Any:
    """Returns a category that the model knows, because encoders refuse others, or a placeholder."""
    known = column.order or sorted(column.categories, key=str)
    for each in known if column.kind is not Kind.TIME else ():
        value = each.item() if hasattr(each, "item") else each
        if type(value) in _DATATYPES and not (isinstance(value, float) and math.isnan(value)):
            return value
    return _BY_KIND.get(column.kind, 0.0)


def _input(name: str, datatype: str, shape: list[int], value: Any) -> dict[str, Any]:
    size = math.prod(shape)
    data = [value] * size if size <= MAX_VALUES else []
    return {"name": name, "shape": shape, "datatype": datatype, "data": data}
