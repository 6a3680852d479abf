"""Turns a record into rows of inputs and outputs, which are the same for every request format."""

from __future__ import annotations

import base64
import csv
import io
import struct
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from grampus.datasets.records.bodies import find_tensors, inflate, read_tensors, split_json, unpack
from grampus.datasets.records.chats import is_stream, read_choices, read_stream
from grampus.datasets.records.listing import Input
from grampus.datasets.records.segments import Record

Row = dict[str, Any]
#: What reading a body of an unexpected form can raise.
UNREADABLE = (
    ValueError, LookupError, TypeError, AttributeError, RecursionError, csv.Error, struct.error,
    msgspec.DecodeError,
)  # fmt: skip
_MISSING = frozenset(("", "na", "n/a", "#n/a", "<na>", "nan", "null", "none"))
_BOOLEANS = {"true": True, "false": False}
_MAX_CELLS = 2_000_000


class Rows(NamedTuple):
    #: At least one. The keys are `input`, `input_NAME`, `output` and `output_NAME`.
    rows: list[Row]
    #: Why values are missing, or "".
    note: str


def read_rows(record: Record, inputs: Sequence[Input]) -> Rows:
    """Only successful requests have values, so that a wrong one can't change a column's type."""
    if not record.has_succeeded:
        return Rows([{}], "the request failed" if record.is_complete else "it was interrupted")
    notes = ["its query isn't recorded"] * record.has_query
    request, response = inflate(record.request), inflate(record.response)
    asked: list[Row] = []
    answered: list[Row] = []
    is_selection = False
    try:
        rows, is_selection = _read_request(record, request or b"", inputs)
        asked = [_columns("input", _name_inputs(row, inputs)) for row in rows]
        if asked and type(asked[0].get("input")) is list:
            notes.append("the names of its inputs are unknown")
    except UNREADABLE:
        notes.append(f"the request {_describe(request)}")
    try:
        answered = _read_outputs(response or b"", len(asked), is_selection)
    except UNREADABLE:
        notes.append(f"the response {_describe(response)}")
    if len(asked) == len(answered):
        asked = [one | other for one, other in zip(asked, answered, strict=True)]
    elif asked and answered:
        notes.append("the response doesn't have one output for each row")
    return Rows(asked or answered or [{}], "; ".join(notes))


def split_request(record: Record) -> list[Any]:
    """Returns the rows as the caller has sent them, or [] if the request has none."""
    try:
        return list(_read_request(record, inflate(record.request) or b"", ())[0])
    except UNREADABLE:
        return []


def _describe(body: bytes | None) -> str:
    return "is too large" if body is None else "has no columns"


def _read_request(record: Record, body: bytes, inputs: Sequence[Input]) -> tuple[list[Any], bool]:
    """Returns the rows, and whether the caller has asked for certain outputs."""
    if record.is_csv:
        typed = {n for x in inputs if x.datatype != "BYTES" for n in x.columns or (x.name,)}
        has_texts = not inputs or any(each.datatype == "BYTES" for each in inputs)
        lines = io.StringIO(body.decode("utf-8-sig"), newline="")
        names, *rows = filter(None, csv.reader(lines, skipinitialspace=True))
        typed |= {name for name in names if name.isdecimal() and not has_texts}
        return [
            {n: _read_cell(x) if n in typed else x or None for n, x in zip(names, row, strict=True)}
            for row in rows
        ], False
    value, binary = split_json(body)
    if tensors := find_tensors(value, "inputs"):
        return _as_rows(read_tensors(tensors, binary)), bool(value.get("outputs"))
    match value:
        case {"dataframe_split": {"columns": list(names), "data": rows}}:
            if len(set(names)) < len(names):
                return rows, False
            return [dict(zip(map(str, names), row, strict=True)) for row in rows], False
        case {"dataframe_split": {"data": given}} | {"dataframe_records": given}:
            return given, False
        case {"inputs": given} | {"instances": given}:
            return _as_rows(given), False
        case {"input": given} if record.path.endswith(b"/embeddings"):
            return [given] if type(given[0]) is int else _as_rows(given), False
    return value if type(value) is list and type(value[0]) is dict else [value], False


def _read_cell(text: str) -> Any:
    if (word := text.strip().lower()) in _MISSING:
        return None
    for kind in (int, float):
        with suppress(ValueError):
            return kind(word)
    return _BOOLEANS.get(word, text)


def _read_outputs(body: bytes, count: int, is_selection: bool) -> list[Row]:
    """`count` is the number of rows in the request, or 0 if that is unknown."""
    if is_stream(body):
        return [read_stream(body)]
    value, binary = split_json(body)
    match value:
        case {"choices": [{"message": dict()}, *_] as choices}:
            return [read_choices(choices)]
    return [_name_outputs(row, is_selection) for row in _read_response(value, binary, count)]


def _read_response(value: Any, binary: bytes, count: int) -> list[Any]:
    match value:
        case _ if tensors := find_tensors(value, "outputs"):
            value = read_tensors(tensors, binary)
        case {"predictions": given}:
            value = given
        case {"data": [{"embedding": _}, *_] as items}:
            vectors = (each["embedding"] for each in sorted(items, key=lambda x: x["index"]))
            return [unpack(base64.b64decode(x), "FP32") if type(x) is str else x for x in vectors]
        case _ if count <= 1 and type(value) is not list:
            return [value]
    with suppress(ValueError):
        if len(rows := _as_rows(value)) == 1 or count != 1:
            return rows
    return [value]


def _as_rows(given: Any) -> list[Any]:
    """Takes rows, one value, or columns by name, where a single value counts for all rows."""
    if type(given) is not dict:
        return given if type(given) is list else [given]
    count = max((len(each) for each in given.values() if type(each) is list), default=1)
    if count * len(given) > _MAX_CELLS:
        raise ValueError("too many values")
    columns = (each if type(each) is list else [each] * count for each in given.values())
    return [dict(zip(given, row, strict=True)) for row in zip(*columns, strict=True)]


def _name_inputs(row: Any, inputs: Sequence[Input]) -> Any:
    """Gives values that were sent by position the names that the model has for them."""
    if not inputs:
        return row
    if type(row) is dict and not any(each.name in row for each in inputs):
        if all(str(at) in row for at in range(len(row))):
            row = [row[str(at)] for at in range(len(row))]
        elif len(row) == 1 and "messages" not in row:
            (row,) = row.values()
    has_each = type(row) is list and len(row) == len(inputs)
    if has_each and (len(row) > 1 or type(row[0]) not in (list, dict)):
        row = {each.name: value for each, value in zip(inputs, row, strict=True)}
    elif type(row) is not dict and len(inputs) == 1:
        row = {inputs[0].name: row}
    for each in inputs if type(row) is dict else ():
        if each.columns and each.name in row and each.name not in each.columns:
            values = row.pop(each.name)
            row.update(zip(each.columns, values if type(values) is list else [values], strict=True))
    return row


def _name_outputs(row: Any, is_selection: bool) -> Row:
    """A model's only output is `output`, because not every format says its name."""
    if type(row) is not dict or len(row) != 1:
        return _columns("output", row)
    return _columns("output", *row.values()) | (_columns("output", row) if is_selection else {})


def _columns(prefix: str, row: Any) -> Row:
    found = {f"{prefix}_{n}": x for n, x in row.items()} if type(row) is dict else {prefix: row}
    for name, value in found.items():
        if type(value) is list and len(value) == 1 and type(value[0]) in (int, float, type(None)):
            found[name] = value[0]
    return found
