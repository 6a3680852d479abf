"""Reads the body of a request to `/invocations`, in the formats of MLflow's scoring server.

A body is CSV, or JSON with one of four keys: `dataframe_split` and `dataframe_records` are tables,
`instances` has a value for each row, and `inputs` one for each input.
"""

from __future__ import annotations

import codecs
import csv
import io
import json
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from functools import cached_property
from itertools import chain
from typing import Any

import msgspec

from grampus.serving.large_bodies import SMALL_BYTES, check_cost, most_texts
from grampus.serving.refusal import Refusal

FORMS = ("dataframe_split", "dataframe_records", "instances", "inputs")
CSV = "csv"
#: The form of a request to a language model, whose keys are the inputs themselves.
UNWRAPPED = ""
_UNWRAPPED_KEYS = ("messages", "prompt", "input")
ONE_OF = f"the body has to be a JSON object with one of {', '.join(FORMS)}"
#: A table may have this many more cells than its body has bytes.
_SPARE_CELLS = 100_000
_SPARE_CHARACTERS = 8_000_000
Columns = dict[str, list[Any]]


class Body:
    def __init__(self, form: str, given: Any, params: Any, size: int, strict: bool) -> None:
        self.form = form
        #: The value of the form's key, or the bytes of CSV.
        self.given = given
        self.params = params or {}
        #: The keys of the JSON object besides those two.
        self.others: dict[str, Any] = {}
        self.is_csv = form == CSV
        self.size = size
        self._strict = strict

    @property
    def values(self) -> Any:
        """The rows of a request that names no columns."""
        return self.given["data"] if self.form == "dataframe_split" else self.given

    @cached_property
    def columns(self) -> Columns | None:
        """The columns by name, with None for missing values, or None if the request names none. The
        values of CSV are texts. Raises Refusal."""
        given = self.given
        if self.is_csv:
            return self._read_csv()
        if self.form == "dataframe_split":
            return self._read_split()
        if isinstance(given, dict) and self.form != "dataframe_records":
            self._check_names(given)
            rows = max((len(each) for each in given.values() if type(each) is list), default=1)
            self.check_repeats(rows, [each for each in given.values() if type(each) is not list])
            return {name: v if type(v) is list else [v] * rows for name, v in given.items()}
        is_records = isinstance(given, list) and {*map(type, given)} <= {dict}
        if self.form == "dataframe_records" and not is_records:
            raise Refusal(400, "`dataframe_records` has to be a list of objects")
        if not is_records or (not given and self.form != "dataframe_records"):
            return None
        names = dict.fromkeys(chain.from_iterable(given))
        self._check_names(names)
        self._check_cells(len(given), len(names))
        return {name: [row.get(name) for row in given] for name in names}

    def _read_split(self) -> Columns | None:
        match self.given:
            case {"columns": list(names), "data": list(rows)}:
                pass
            case {"data": list()} if self.given.get("columns") is None:
                return None
            case _:
                raise Refusal(400, "`dataframe_split` needs the lists `columns` and `data`")
        self._check_names(names)
        for number, row in enumerate(rows):
            if not isinstance(row, list) or len(row) != len(names):
                text = f"row {number} of `dataframe_split` does not have a value for each column"
                raise Refusal(400, text)
        columns = [[row[at] for row in rows] for at in range(len(names))]
        return self._by_name([*map(str, names)], columns)

    def _read_csv(self) -> Columns:
        data: bytes = self.given
        if data.count(b",") + data.count(b"\n") + data.count(b"\r") > most_texts(len(data)):
            raise Refusal(413, "the table has too many values: split it over several requests")
        lines = io.TextIOWrapper(io.BytesIO(data), "utf-8-sig", newline="")
        reader = csv.reader(lines, skipinitialspace=True, strict=True)
        try:
            names = next(filter(None, reader), [])
            self._check_names(names)
            columns: list[list[Any]] = [[] for _ in names]
            for row in filter(None, reader):
                if len(row) != len(names):
                    raise csv.Error(f"it has {len(row)} values, but the header has {len(names)}")
                for column, value in zip(columns, row, strict=True):
                    column.append(value or None)
        except csv.Error as error:
            why = str(error).replace("unexpected end of data", "a quote isn't closed")
            raise Refusal(400, f"line {reader.line_num} of the CSV is invalid: {why}") from None
        except UnicodeDecodeError:
            raise Refusal(400, "CSV has to be UTF-8") from None
        if not names:
            raise Refusal(400, "CSV needs a header with the names of its columns")
        return self._by_name(names, columns)

    def _by_name(self, names: Sequence[str], columns: Sequence[list[Any]]) -> Columns:
        found = dict(zip(names, columns, strict=True))
        if len(found) < len(names):
            if self._strict or self.is_csv:
                name = Counter(names).most_common(1)[0][0]
                raise Refusal(400, f"the table has more than one column {name[:80]!r}")
            # A model that takes its columns by position needs all of them.
            last = {name: at for at, name in enumerate(names)}
            unique = (name if last[name] == at else f"{name}.{at}" for at, name in enumerate(names))
            return dict(zip(unique, columns, strict=True))
        return found

    def check_repeats(self, rows: int, values: Sequence[object]) -> None:
        """Raises Refusal if repeating these single values in each row would take too much
        memory."""
        if rows <= 1:
            return
        length = sum(len(each if isinstance(each, str) else repr(each)) for each in values)
        if (
            rows * len(values) > self.size // 8 + _SPARE_CELLS
            or rows * length > 4 * self.size + _SPARE_CHARACTERS
        ):
            text = f"the request has too many rows ({rows}) to repeat its single values in each"
            raise Refusal(413, f"{text}: split its rows over several requests")

    def _check_names(self, names: Collection[object]) -> None:
        """Raises Refusal for names of columns that would take too much memory."""
        if self.size <= SMALL_BYTES or not self._strict:
            return
        if len(names) > self.size // 32 + _SPARE_CELLS:
            raise Refusal(413, f"the table has {len(names)} columns: leave out those not needed")
        if any(isinstance(name, str) and len(name) > SMALL_BYTES for name in names):
            raise Refusal(413, "the name of a column is too long")

    def _check_cells(self, rows: int, columns: int) -> None:
        if rows * columns > self.size // 2 + _SPARE_CELLS:
            text = f"the request leaves out most values of its {rows} rows and {columns} columns"
            raise Refusal(413, f"{text}: give all rows the same columns")


def read_body(
    data: bytes, content_type: bytes = b"", *, strict: bool = True, keep_nan: bool = False
) -> Body:
    """Decodes a body. `strict` is `Model.strict`. Without `keep_nan`, the `NaN` that `json.dumps`
    writes for a missing value is the same as `null`. Raises Refusal."""
    content_type = content_type.lower()
    if b"csv" in content_type:
        return Body(CSV, data, None, len(data), strict)
    if b"parquet" in content_type:
        raise Refusal(415, "send the table as JSON or CSV, or use `grampus model score`")
    if strict:
        check_cost(data)
    asked = decode_json(data.removeprefix(codecs.BOM_UTF8), ONE_OF, keep_nan=keep_nan)
    if not isinstance(asked, dict):
        raise Refusal(400, ONE_OF)
    forms = [form for form in FORMS if form in asked]
    if not forms and any(key in asked for key in _UNWRAPPED_KEYS):
        return Body(UNWRAPPED, asked, None, len(data), strict)
    if len(forms) != 1:
        raise Refusal(400, ONE_OF)
    body = Body(forms[0], asked.pop(forms[0]), asked.pop("params", None), len(data), strict)
    body.others = asked
    return body


def decode_json(data: bytes, wanted: str, *, keep_nan: bool = False) -> Any:
    """Returns the value of JSON, which may have `NaN` and `Infinity`. Raises Refusal with the text
    `wanted`."""
    try:
        try:
            return msgspec.json.decode(data)
        except msgspec.DecodeError:
            if b"NaN" not in data and b"Infinity" not in data:
                raise
        constant: Callable[[str], object] = float if keep_nan else _nan_as_none
        return json.loads(data.decode(), parse_constant=constant)
    except UnicodeDecodeError:
        raise Refusal(400, f"{wanted}, and it is not UTF-8") from None
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise Refusal(400, f"{wanted}: {error}") from None


def _nan_as_none(constant: str) -> float | None:
    return None if constant == "NaN" else float(constant)
