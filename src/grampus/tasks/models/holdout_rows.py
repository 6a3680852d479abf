"""Reads a sample of a holdout, and writes it as requests. Servers don't have numpy.

A holdout is a zip file with the answers in numpy's format. Its rows are an array too, or a table:
one line of JSON for each row, with the names of the columns in a header.
"""

from __future__ import annotations

import ast
import io
import math
import re
import struct
import zipfile
import zlib
from collections import Counter
from collections.abc import Sequence
from itertools import product
from pathlib import Path
from random import Random
from types import NoneType
from typing import IO, Any, NamedTuple

import msgspec

#: The limits of the sample.
MAX_ROWS, MAX_CELLS, MAX_SAMPLE_BYTES = 2_000, 2_000_000, 64 << 20
#: The limit of the file and of each array in it, and the rows from which the sample is drawn.
MAX_BYTES, MAX_DRAWN_ROWS = 2 << 30, 200_000
MAX_CLASSES = 100
ANSWERS_FILE, ARRAY_FILE, HEADER_FILE, ROWS_FILE = "y.npy", "x.npy", "header.json", "x.jsonl"
#: The inputs of a model that doesn't describe them.
UNKNOWN_INPUTS: list[dict[str, Any]] = [{"name": "X"}]
_MAX_HEADER_BYTES = 4096
_CODES = {
    "b1": "?", "i1": "b", "i2": "h", "i4": "i", "i8": "q", "u1": "B", "u2": "H", "u4": "I",
    "u8": "Q", "f2": "e", "f4": "f", "f8": "d",
}  # fmt: skip
_DATATYPES = {str: "BYTES", bool: "BOOL", int: "INT64", float: "FP64"}
_DAMAGED = (
    zipfile.BadZipFile, zlib.error, struct.error, EOFError, LookupError, SyntaxError, TypeError,
    ValueError, RuntimeError, msgspec.DecodeError,
)  # fmt: skip


class Unscorable(Exception):
    """No version could be scored on this holdout. The text says why."""


class TooLarge(Unscorable):
    def __str__(self) -> str:
        return (
            f"it is too large: it can have {MAX_BYTES >> 30} GiB, also when unpacked, and a row"
            f" {MAX_CELLS:,} values and {MAX_SAMPLE_BYTES >> 20} MiB"
        )


class Holdout(NamedTuple):
    #: In random order. Each row is flat, and `shape` is its real shape.
    x: list[list[Any]]
    #: Tuples if it has several columns.
    y: list[Any]
    shape: tuple[int, ...]
    #: The names of a table's columns; () for an array.
    columns: tuple[str, ...] = ()

    @property
    def checksum(self) -> int:
        """Shows whether two processes have drawn the same sample."""
        return zlib.crc32(ascii(self.y[:100]).encode())


class TableHeader(msgspec.Struct, frozen=True):
    columns: tuple[str, ...]
    rows: int


class Table:
    """The rows of a holdout with named columns."""

    def __init__(self, archive: zipfile.ZipFile) -> None:
        size = archive.getinfo(ROWS_FILE).file_size
        if size > MAX_BYTES or archive.getinfo(HEADER_FILE).file_size > MAX_SAMPLE_BYTES:
            raise TooLarge
        header = msgspec.json.decode(archive.read(HEADER_FILE), type=TableHeader)
        if header.rows < 1 or not header.columns:
            raise Unscorable("it is empty")
        self._archive, self.columns, self.rows = archive, header.columns, header.rows
        self.shape = [len(self.columns)]
        row_bytes = size // self.rows + 1
        self.most_rows = min(MAX_CELLS // len(self.columns), MAX_SAMPLE_BYTES // row_bytes)
        if not self.most_rows:
            raise TooLarge

    def read(self, rows: Sequence[int]) -> list[list[Any]]:
        """`rows` are in ascending order."""
        wanted, decoder = set(rows), msgspec.json.Decoder(list[bool | int | float | str | None])
        with io.BufferedReader(self._archive.open(ROWS_FILE)) as file:  # type: ignore[type-var]
            lines = iter(lambda: file.readline(MAX_SAMPLE_BYTES), b"")
            found = [decoder.decode(line) for at, line in enumerate(lines) if at in wanted]
        if {*map(len, found)} - {len(self.columns)}:
            raise ValueError("a row doesn't fit the header")
        return found


class _Array:
    """A file in numpy's format, which is read forwards only."""

    columns: tuple[str, ...] = ()

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        length = int.from_bytes(file.read(2 if file.read(8)[6] == 1 else 4), "little")
        header = ast.literal_eval(file.read(min(length, _MAX_HEADER_BYTES)).decode())
        found = re.fullmatch(r"([<>|])([biufUS])([1-9]\d*)", str(header["descr"]))
        if found is None:
            raise Unscorable("it has values that are neither numbers nor text")
        self._order, self._kind = found[1].replace("|", "<"), found[2]
        self._item_bytes = int(found[3]) * (4 if self._kind == "U" else 1)
        self._is_by_column, self._start = header["fortran_order"], file.tell()
        self.rows, *self.shape = map(int, header["shape"])
        if min([self.rows, *self.shape]) < 1:
            raise Unscorable("it is empty")
        self.width = math.prod(self.shape)
        self.row_bytes = self.width * self._item_bytes
        self.most_rows = min(MAX_CELLS // self.width, MAX_SAMPLE_BYTES // self.row_bytes)
        if self.rows * self.row_bytes > MAX_BYTES or not self.most_rows:
            raise TooLarge

    def read(self, rows: Sequence[int]) -> list[list[Any]]:
        """`rows` are in ascending order."""
        if not self._is_by_column:
            return [self._read(row * self.width, self.width) for row in rows]
        places = product(*map(range, reversed(self.shape)))
        columns = {
            place[::-1]: [self._read(at * self.rows + row, 1)[0] for row in rows]
            for at, place in enumerate(places)
        }
        return [list(row) for row in zip(*(columns[x] for x in sorted(columns)), strict=True)]

    def _read(self, first: int, count: int) -> list[Any]:
        size = self._item_bytes
        while (gap := self._start + first * size - self._file.tell()) > 0:
            if not self._file.read(min(gap, 1 << 20)):
                break
        data = self._file.read(count * size)
        if len(data) < count * size:
            raise EOFError
        if self._kind not in "US":
            return list(struct.unpack(f"{self._order}{count}{_CODES[f'{self._kind}{size}']}", data))
        wide = "utf-32-le" if self._order == "<" else "utf-32-be"
        texts = (data[at : at + size] for at in range(0, len(data), size))
        return [each.decode(wide if self._kind == "U" else "utf-8").rstrip("\0") for each in texts]


def check_size(path: Path) -> None:
    """Raises TooLarge. It reads only the headers, and leaves other faults to `read_holdout`."""
    if path.stat().st_size > MAX_BYTES:
        raise TooLarge
    try:
        with zipfile.ZipFile(path) as npz, npz.open(ARRAY_FILE) as xs, npz.open(ANSWERS_FILE) as ys:
            _Array(xs)
            _Array(ys)
    except TooLarge:
        raise
    except (Unscorable, *_DAMAGED):
        return


def read_holdout(file: IO[bytes]) -> Holdout:
    """Returns the same sample each time. Raises Unscorable."""
    try:
        with zipfile.ZipFile(file) as archive:
            x = Table(archive) if is_table(archive) else _Array(archive.open(ARRAY_FILE))
            y = _Array(archive.open(ANSWERS_FILE))
            if x.rows != y.rows:
                raise Unscorable("`y` must have as many rows as `x`")
            drawn = Random(0).sample(range(y.rows), min(y.rows, y.most_rows, MAX_DRAWN_ROWS))
            read = dict(zip(sorted(drawn), y.read(sorted(drawn)), strict=True))
            labels = {
                row: tuple(read[row]) if y.width > 1 else read[row][0]
                for row in drawn
                if all(map(_is_finite, read[row]))
            }
            chosen = _choose(labels, min(MAX_ROWS, x.most_rows))
            rows = dict(zip(sorted(chosen), x.read(sorted(chosen)), strict=True))
    except _DAMAGED:
        raise Unscorable("it isn't a valid npz file or table") from None
    if not chosen:
        raise Unscorable("`y` has no finite value")
    return Holdout(
        [rows[at] for at in chosen], [labels[at] for at in chosen], tuple(x.shape), x.columns
    )


def is_table(archive: zipfile.ZipFile) -> bool:
    return ROWS_FILE in archive.namelist()


def _is_finite(value: Any) -> bool:
    return type(value) is not float or math.isfinite(value)


def _choose(labels: dict[int, Any], count: int) -> list[int]:
    """Makes sure that rare classes are in the sample, in up to a tenth of its rows."""
    classes = len(set(labels.values()))
    quota = count // 10 // classes if 0 < classes <= MAX_CLASSES else 0
    taken: Counter[Any] = Counter()
    first: list[int] = []
    others: list[int] = []
    for row, label in labels.items():
        taken[label] += 1
        (first if taken[label] <= quota else others).append(row)
    chosen = (first + others)[:count]
    Random(0).shuffle(chosen)
    return chosen


def write_request(
    rows: Sequence[list[Any]], holdout: Holdout, inputs: Sequence[dict[str, Any]]
) -> bytes:
    """`rows` are some of the holdout's. `inputs` come from a replica's example: one for all
    columns, or one for each. Raises Unscorable."""
    shape, names = holdout.shape, holdout.columns
    if names and [*inputs] == UNKNOWN_INPUTS:
        inputs = [{"name": name} for name in names]
    lacking = [each["name"] for each in inputs if each["name"] not in names]
    if not lacking:
        places = [names.index(each["name"]) for each in inputs]
        columns, shape = [[row[at] for row in rows] for at in places], ()
    elif len(inputs) == 1:
        columns = [[value for row in rows for value in row]]
    elif names:
        raise Unscorable(f"it has no column {lacking[0]!r}")
    elif shape == (len(inputs),):
        columns, shape = [list(each) for each in zip(*rows, strict=True)], ()
    else:
        text = f"`x` has {math.prod(shape)} columns, and the model has {len(inputs)} inputs"
        raise Unscorable(text)
    tensors = []
    for each, column in zip(inputs, columns, strict=True):
        datatype, data = _convert(column, each.get("datatype", ""))
        is_single = math.prod(shape) == 1 and math.prod(each.get("shape", [0])) == 1
        own = [len(rows), *(each["shape"][1:] if is_single else shape)]
        tensors.append({"name": each["name"], "datatype": datatype, "shape": own, "data": data})
    return msgspec.json.encode({"inputs": tensors})


def _convert(values: list[Any], datatype: str) -> tuple[str, list[Any]]:
    """An array has one type, so a table's integers may be floats in it, and its numbers text."""
    kinds = {*map(type, values)}
    if kinds <= {int, float, bool, NoneType} and len(kinds) > 1 and kinds != {bool, NoneType}:
        values, kinds = [math.nan if each is None else float(each) for each in values], {float}
    own = next((name for kind, name in _DATATYPES.items() if kind in kinds), datatype or "FP64")
    if None in values or datatype in ("", "BYTES", own):
        return own, values
    try:
        numbers = [float({"True": "1", "False": "0", "": "nan"}.get(x, x)) for x in values]
    except ValueError:
        return own, values
    if datatype.startswith("FP"):
        return datatype, numbers
    if not all(each.is_integer() for each in numbers):
        return "FP64", numbers
    return datatype, [bool(each) if datatype == "BOOL" else int(each) for each in numbers]
