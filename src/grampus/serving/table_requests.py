"""Reads a request to `/invocations` for a model that takes columns in the types of its training."""

from __future__ import annotations

import re
from typing import Any

import numpy as np

from grampus.domain.column_types import Kind
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.serving.refusal import Refusal
from grampus.serving.request_body import Body
from grampus.serving.tensors import from_json
from grampus.tasks.models.table_model import (
    BOOLEANS,
    DECLARE_TYPES,
    MISSING,
    Column,
    TableModel,
    text_reader,
)
from grampus.tasks.models.tensors import Array
from grampus.tasks.wrong_input import WrongInput

#: Name of a matrix whose rows have the columns in the order of the training.
_ROWS = "X"
_NUMBER = re.compile(r"[-+]?(?:(\d{1,19})|\d+\.?\d*(?:e[-+]?\d+)?|\.\d+(?:e[-+]?\d+)?|inf)", re.I)


def read_table_request(body: Body, model: TableModel) -> dict[str, Array] | None:
    """Returns the inputs, or None if the signature says how to read them. Raises Refusal."""
    given, signature = body.columns, model.signature
    if given is None:
        return _read_rows(body.values, model) if signature is None else None
    if signature is not None and (
        not given or signature.inputs[0].name in given.keys() - model.names
    ):
        return None
    if signature is None and len(given) == 1 and given.keys() - set(model.names):
        (values,) = given.values()
        if values and type(values[0]) is list:
            return _read_rows(values, model)
    try:
        names = model.match([*given])
    except WrongInput as error:
        raise Refusal(400, str(error)) from None
    if not names:
        raise Refusal(400, "the request has no rows")
    if missing := [name for name in names.values() if name not in given]:
        hint = did_you_mean(missing[0], given)
        raise Refusal(400, f"the table lacks the columns {', '.join(missing)}{hint}")
    columns = model.columns([*names])
    if body.is_csv:
        given = {name: _parsed(name, given[name], columns[own]) for own, name in names.items()}
    return {own: _read_column(name, given[name]) for own, name in names.items()}


def _read_rows(rows: object, model: TableModel) -> dict[str, Array]:
    """Returns rows without names: lists in the order of the training, or the values of the only
    column."""
    if type(rows) is not list:
        raise Refusal(400, "the inputs have to be a list or an object")
    if not rows or type(rows[0]) is not list:
        if len(model.names) > 1:
            raise Refusal(400, f"each row needs the columns {', '.join(model.names)}")
        return {model.names[0] if model.names else _ROWS: _read_column(_ROWS, rows)}
    if any(type(row) is not list or len(row) != len(rows[0]) for row in rows) or not rows[0]:
        raise Refusal(400, "each row has to be a list with a value for each column")
    if model.strict and model.names and len(rows[0]) != len(model.names):
        raise Refusal(400, f"the model takes {len(model.names)} columns, not {len(rows[0])}")
    columns = [_read_column(f"{at}", [*each]) for at, each in enumerate(zip(*rows, strict=True))]
    if any(each.dtype.kind == "O" for each in columns):
        columns = [each.astype(object) for each in columns]
    return {_ROWS: np.stack(columns, axis=1)}


def _read_column(name: str, values: list[Any]) -> Array:
    """Returns values in the type that they have in JSON. The model checks that it takes it."""
    types = set(map(type, values))
    try:
        if types <= {int, float, type(None)} or list in types or types == {bool}:
            return from_json(values, "", nulls=True)
    except Refusal as error:
        raise Refusal(error.status, f"the column {name!r}: {error.text}") from None
    if dict in types:
        raise Refusal(400, f"the column {name!r} has an object instead of a value")
    return np.array(values, object)


def _parsed(name: str, texts: list[str | None], column: Column) -> list[Any]:
    """Returns the values of a column of CSV. Raises Refusal if their type would be a guess."""
    read = text_reader(column)
    if column.kind not in (Kind.NUMBER, Kind.BOOL, Kind.UNKNOWN):
        return [read(text or "") for text in texts]
    values = [_value((text or "").strip()) for text in texts]
    types = set(map(type, values)) - {type(None)}
    if column.kind is not Kind.UNKNOWN or not types:
        return values
    numbers = sum(type(value) in (int, float) for value in values)
    # A few cells such as `-` don't show that the model takes the numbers beside them as text.
    is_mixed = 2 * numbers >= len(values) - values.count(None)
    if (str in types and not is_mixed) or not column.categories.isdisjoint(filter(None, texts)):
        return [read(text or "") for text in texts]
    raise Refusal(
        400,
        f"the column {name!r} can be text or not, and the model does not record its type: send"
        f" JSON, or {DECLARE_TYPES}",
    )


def _value(text: str) -> object:
    if text in MISSING:
        return None
    if number := _NUMBER.fullmatch(text):
        return int(text) if number[1] and abs(int(text)) < 2**63 else float(text)
    return BOOLEANS.get(text, text)
