"""Adds what the user declares about the columns of a model: an example table, names and types."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec
from msgspec.structs import replace

from grampus.domain.column_types import COLUMNS_PATH, ColumnType, ColumnTypes, Kind, list_columns
from grampus.domain.model import ModelFormat, Signature, Tensor
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.errors import InvalidInput, Problem
from grampus.sdk.models.formats.examples import EXAMPLE_PATH
from grampus.sdk.models.model_files import SourceFile
from grampus.sdk.models.prepared import PreparedModel
from grampus.tasks.installer.extras import needs_extra
from grampus.tasks.scoring.files import is_table

if TYPE_CHECKING:
    from grampus.sdk.models.formats.example_table import ExampleColumn

#: Number of rows of an example table that are stored, and with which replicas test the model.
EXAMPLE_ROWS = 3
_KINDS = (Kind.TEXT, Kind.NUMBER, Kind.BOOL, Kind.TIME, Kind.CATEGORY, Kind.FILE)
_DATATYPES = {Kind.NUMBER: "FP64", Kind.BOOL: "BOOL"}


def is_example_table(example: object) -> bool:
    """Returns True for a CSV file, a Parquet file or a data frame."""
    return is_table(example.name) if isinstance(example, Path) else hasattr(example, "dtypes")


def with_types(model: PreparedModel, types: Mapping[str, str]) -> PreparedModel:
    """Returns a model without an example table with the types of some columns. Raises
    InvalidInput."""
    columns = tuple(ColumnType(name, kind) for name, kind in read_kinds(types).items())
    if model.format == ModelFormat.SKLEARN:
        _refuse_files(columns)
        return _with_file(model, COLUMNS_PATH, ColumnTypes(columns))
    if model.format != ModelFormat.CALLABLE or model.signature is not None:
        text = "the model or its example already declares the types of the inputs"
        raise InvalidInput([Problem(text, field="types")])
    tensors = (Tensor(each.name, _DATATYPES.get(each.kind, "BYTES"), (-1,)) for each in columns)
    notes = (*model.notes, f"it takes exactly these inputs: {list_columns(types)}")
    return replace(model, signature=Signature(tuple(tensors)), notes=notes)


def with_table(
    model: PreparedModel, example: Any, names: Sequence[str], types: Mapping[str, str]
) -> PreparedModel:
    """Returns the model with an example table. `names`: the columns that the model takes, in their
    order; () for all. Raises InvalidInput."""
    with needs_extra("an example table", "serving"):
        from grampus.sdk.models.formats.example_table import read_table

    kinds = read_kinds(types)
    table = {each.type.name: each for each in read_table(example, kinds)}
    for field, wanted in (("columns", names), ("types", kinds)):
        _check_names(wanted, table, field)
    for name, kind in kinds.items():
        if table[name].type.kind is not kind and not table[name].type.categories:
            table[name] = table[name]._replace(type=ColumnType(name, kind))
        else:
            table[name] = table[name]._replace(type=replace(table[name].type, inferred=False))
    table = {name: table[name] for name in names} or table
    if read := [f"{c.type.name} ({c.type.kind})" for c in table.values() if _is_guess(c.type)]:
        note = (
            f"CSV has no types, so where the model records none, these count: {list_columns(read)}."
            " To correct one, use --type NAME=TYPE"
        )
        model = replace(model, notes=(*model.notes, note))
    if model.format == ModelFormat.SKLEARN:
        # An estimator may not use such a column at all, and earlier workers don't know the kind.
        known = (
            ColumnType(name) if each.type.kind is Kind.FILE else each.type
            for name, each in table.items()
        )
        declared = ColumnTypes(tuple(known), is_table=True, is_exact=bool(names))
        if model.doubts.names and not names:
            note = (
                "it does not record the names of its columns, so it gets all columns of the"
                f" example: {list_columns(table)}. If it was trained with fewer, name them with"
                " --columns"
            )
            model = replace(model, notes=(*model.notes, note))
        model = _with_file(model, COLUMNS_PATH, declared)
        return _with_request(model, _signature(table), table)
    signature = _signature(table) if model.signature is None else _fitted(model.signature, table)
    return _with_request(replace(model, signature=signature), signature, table)


def _refuse_files(columns: Sequence[ColumnType]) -> None:
    for each in columns:
        if each.kind is Kind.FILE:
            text = "only a callable takes files: write one that decodes them for the estimator"
            raise InvalidInput([Problem(text, field=f"types.{each.name}")])


def _is_guess(column: ColumnType) -> bool:
    return column.inferred and column.kind is not Kind.UNKNOWN


def read_kinds(types: Mapping[str, str]) -> dict[str, Kind]:
    for name, kind in types.items():
        if kind not in _KINDS:
            text = f"is not a type{did_you_mean(str(kind), _KINDS)}"
            problem = Problem(text, None, None, f"types.{name}", repr(kind), ", ".join(_KINDS))
            raise InvalidInput([problem])
    return {name: Kind(kind) for name, kind in types.items()}


def _check_names(names: Any, table: Mapping[str, object], field: str) -> None:
    for name in names:
        if name not in table:
            text = f"the example has no column {name!r}{did_you_mean(name, table)}"
            raise InvalidInput([Problem(text, field=field, allowed=list_columns(table))])


def _signature(table: Mapping[str, ExampleColumn]) -> Signature:
    """Returns an input for each column."""
    tensors = []
    for name, column in table.items():
        types = set(map(type, column.values or ())) - {type(None)}
        datatype = "BOOL" if types == {bool} else "FP64" if types <= {int, float} else "BYTES"
        # Whole numbers in a CSV file do not show that there are no fractions.
        is_integer = column.type.dtype.startswith(("int", "uint"))
        tensors.append(Tensor(name, "INT64" if is_integer else datatype, (-1,)))
    return Signature(tuple(tensors))


def _fitted(signature: Signature, table: Mapping[str, ExampleColumn]) -> Signature:
    """Returns the model's own signature. If it takes one matrix, the table names its columns."""
    first, *others = signature.inputs
    if others or len(first.shape) != 2 or first.name in table:
        _check_names([each.name for each in signature.inputs], table, "example")
        return signature
    if first.shape[1] not in (-1, len(table)):
        text = f"the model takes {first.shape[1]} columns: choose them with --columns"
        raise InvalidInput([Problem(text, field="example", found=list_columns(table))])
    return replace(signature, inputs=(replace(first, columns=tuple(table)),))


def _with_request(
    model: PreparedModel, signature: Signature, table: Mapping[str, ExampleColumn]
) -> PreparedModel:
    """Returns the model with the first complete rows of the table as its example request, if there
    are any."""
    names = [name for each in signature.inputs for name in each.columns or [each.name]]
    values = [table[name].values or [] for name in names]
    found = (dict(zip(names, row, strict=True)) for row in zip(*values, strict=False))
    rows = [row for row in found if None not in row.values()][:EXAMPLE_ROWS]
    if not rows:
        return model
    inputs: list[dict[str, Any]] = []
    for each in signature.inputs:
        columns = each.columns or (each.name,)
        inputs.append({
            "name": each.name, "datatype": each.datatype,
            "shape": [len(rows), len(columns)][: len(each.shape) or 1],
            "data": [row[name] for row in rows for name in columns],
        })  # fmt: skip
        if table[columns[0]].type.kind is Kind.FILE:
            inputs[-1]["parameters"] = {"content_type": "base64"}
    return replace(_with_file(model, EXAMPLE_PATH, {"inputs": inputs}), example=EXAMPLE_PATH)


def _with_file(model: PreparedModel, path: str, value: object) -> PreparedModel:
    content = msgspec.json.encode(value)
    others = (file for file in model.files if file.path != path)
    return replace(model, files=(*others, SourceFile(path, content, len(content))))
