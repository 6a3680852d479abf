"""Writes Python values as the cells of a CSV file."""

from __future__ import annotations

import csv
import dataclasses
import json
import re
from collections.abc import Iterable, Mapping
from decimal import Decimal
from enum import Enum
from types import SimpleNamespace
from typing import Any, BinaryIO

#: A spreadsheet computes a text that begins like this, unless it is just a negative number.
_FORMULA = re.compile(r"(?!-\d+(\.\d+)?([eE][-+]?\d+)?\Z)([\t\r]|\s*[-=+@])")
#: Those of pydantic, of named tuples and SQLAlchemy, and of PySpark.
_FIELD_METHODS = ("model_dump", "_asdict", "asDict")


class Csv:
    def __init__(self, file: BinaryIO, *, is_for_spreadsheet: bool) -> None:
        self.file, self.is_for_spreadsheet = file, is_for_spreadsheet

    def write(self, columns: Iterable[Iterable[object]]) -> None:
        """Adds rows. The columns have numbers, None, and results of `cell`."""
        lines = list[str]()
        # A spreadsheet may also split at semicolons and tabs, but not within quotes.
        quoting: Any = csv.QUOTE_NONNUMERIC if self.is_for_spreadsheet else csv.QUOTE_MINIMAL
        # Python 3.11 only quotes a carriage return if lines end with one, so it is cut off later.
        writer = csv.writer(SimpleNamespace(write=lines.append), quoting=quoting)
        writer.writerows(zip(*columns, strict=True))
        text = "".join([f"{line[:-2]}\n" for line in lines])
        self.file.write(text.encode(errors="backslashreplace"))

    def cell(self, value: object) -> object:
        """Returns a number, None, or a text."""
        if type(value) is not str:
            value = _simplify(value)
            if value is None or isinstance(value, int | float | Decimal):
                return value
            if not isinstance(value, str):
                value = json.dumps(value, ensure_ascii=False, default=str)
        return f"'{value}" if self.is_for_spreadsheet and _FORMULA.match(value) else value

    def text(self, value: object) -> str | None:
        cell = self.cell(value)
        return None if cell is None else str(cell)


def fields_of(value: Any) -> Mapping[Any, Any] | None:
    """Returns the fields of a row, or None for another value. A row that can list them is asked, so
    that what it hides stays out."""
    if isinstance(value, Mapping):
        return value
    kind = type(value)
    for name in _FIELD_METHODS:
        if callable(method := getattr(kind, name, None)):
            fields = method(value)
            return fields if isinstance(fields, Mapping) else None
    if dataclasses.is_dataclass(kind):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(kind)}
    # A named tuple that is written in C, such as Arrow's interval, or a struct of msgspec.
    names = getattr(kind, "__match_args__" if issubclass(kind, tuple) else "__struct_fields__", ())
    return {name: getattr(value, name) for name in names} if names else None


def _simplify(value: Any) -> Any:
    """Returns a value that consists of JSON's types and decimals. Whatever is missing is None."""
    if value is None or type(value) in (str, int, bool):
        return value
    if isinstance(value, Enum):
        return _simplify(value.value)
    if isinstance(value, float):
        return None if value != value else float(value)
    if isinstance(value, Decimal):
        return None if value.is_nan() else value
    if isinstance(value, bytes | bytearray):
        return value.hex()
    if (fields := fields_of(value)) is not None:
        return {str(key): _simplify(each) for key, each in fields.items()}
    name, library = type(value).__name__, type(value).__module__.partition(".")[0]
    if library == "pandas" and name in ("NAType", "NaTType"):
        return None
    if library == "numpy" and name != "ndarray" and value.dtype.kind in "biuf":
        # As text, a float32 has only the digits that it needs.
        return _simplify(float(str(value)) if value.dtype.kind == "f" else value.item())
    if isinstance(value, list | tuple | set | frozenset) or getattr(value, "ndim", None):
        if hasattr(value, "columns"):  # Iterating would only give their names.
            return _simplify({str(key): value[key] for key in value.columns})
        return [_simplify(each) for each in value]
    return str(value)
