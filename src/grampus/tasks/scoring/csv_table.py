"""Reads and writes rows of CSV files, a block at a time. All values are texts, so that columns
which the model does not need stay as they were written."""

from __future__ import annotations

import codecs
import os
import re
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from typing import IO, Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv

from grampus.tasks.scoring.csv_format import CsvFormat, find_opener, open_binary
from grampus.tasks.scoring.csv_quotes import Quotes
from grampus.tasks.scoring.faults import NOT_UTF8, READ_ERRORS, RowFault, damage
from grampus.tasks.scoring.partitions import Partition
from grampus.tasks.scoring.pieces import Extent
from grampus.tasks.scoring.rows import Rows

#: This many bytes are read at once. A row must not be longer.
BLOCK_BYTES = 8 << 20
#: Finds column and row in an error message of pyarrow.
_PLACE = re.compile(r"(?:CSV column #(\d+): )?Row #(\d+)")


class CsvRows(Rows):
    """The rows of a piece of a CSV file, without the empty ones."""

    def __init__(
        self, path: str, found: CsvFormat, extent: Extent, partition: Partition | None = None
    ) -> None:
        # Columns can have equal names, or none.
        schema = pa.schema([(str(number), pa.string()) for number in range(len(found.columns))])
        super().__init__(schema, found.columns, partition)
        self.format = found
        self.separator = found.separator
        self._path, self._extent = path, extent
        #: For each empty row so far, the number of yielded rows before it; an array per block.
        self._gaps: list[Any] = []

    @property
    def empty_rows(self) -> int:
        """Number of rows that were left out so far."""
        return sum(map(len, self._gaps))

    def row_number(self, rows: int) -> int:
        empty = sum(int(np.count_nonzero(gaps <= rows)) for gaps in self._gaps)
        return self.format.first_row + self._extent.rows_before + rows + empty

    def _batches(self) -> Iterator[Any]:
        blocks = _blocks(self._path, self.format, self._extent)
        quotes = Quotes(self.separator)
        rows = 0
        try:
            for data in quotes.whole_rows(blocks, self.format.is_padded, BLOCK_BYTES):
                batch, empty = self._parse(data)
                self._gaps.append(rows + empty - np.arange(len(empty)))
                rows += batch.num_rows
                if batch.num_rows:
                    yield batch
        except READ_ERRORS as error:
            raise RowFault(None, "", damage(error)) from None

    def _parse(self, data: bytes) -> tuple[Any, Any]:
        """Returns the rows that have values, and the numbers of the empty ones, from 0 on."""
        wrong: list[Any] = []
        skipped: list[int] = []

        def on_wrong_row(row: Any) -> str:
            if row.text.strip(f" \t\r\n{self.separator}"):
                wrong.append(row)
                return "error"
            skipped.append(row.number - 1)
            return "skip"

        try:
            table = pa.csv.read_csv(
                pa.BufferReader(data),
                pa.csv.ReadOptions(
                    column_names=self.schema.names, use_threads=False, block_size=len(data) + 1
                ),
                pa.csv.ParseOptions(
                    delimiter=self.separator,
                    newlines_in_values=True,
                    ignore_empty_lines=False,
                    invalid_row_handler=on_wrong_row,
                ),
                pa.csv.ConvertOptions(
                    column_types=self.schema,
                    null_values=[""],
                    strings_can_be_null=len(self.schema) == 1,
                    quoted_strings_can_be_null=False,
                ),
            )
        except pa.ArrowInvalid as error:
            raise self._fault(wrong, str(error)) from None
        batch = pa.record_batch(
            [each.combine_chunks() for each in table.columns], self.schema.names
        )
        is_empty = _find_empty(batch)
        if not skipped and not is_empty.any():
            return batch, np.empty(0, int)
        numbers = np.delete(np.arange(batch.num_rows + len(skipped)), skipped)
        return batch.filter(pa.array(~is_empty)), np.union1d(numbers[is_empty], skipped)

    def _fault(self, wrong: Sequence[Any], text: str) -> RowFault:
        """Returns the fault for an error of pyarrow. `wrong`: rows with a wrong number of values.
        `text`: the error message."""
        if wrong:
            row = wrong[0]
            found, expected = row.actual_columns, row.expected_columns
            why = f"has {found} values, but the header has {expected}: {row.text.strip()[:100]!r}"
            return RowFault(None if row.number is None else row.number - 1, "", why)
        place = _PLACE.search(text)
        if place is None:
            return RowFault(None, "", f"cannot be read: {text}")
        # Texts need no conversion, and pyarrow reports each wrong row that it can decode.
        return RowFault(
            int(place[2]) - 1, self.columns[int(place[1])] if place[1] else "", NOT_UTF8
        )


def _find_empty(batch: Any) -> Any:
    """Returns for each row whether it has nothing but spaces. In a single column, "" is a missing
    value, as pandas writes it, and an empty line is read as null."""
    if batch.num_columns == 1:
        return np.asarray(pc.fill_null(pc.utf8_is_space(batch.column(0)), True))
    is_empty = np.ones(batch.num_rows, bool)
    for column in batch.columns:
        is_empty &= np.asarray(pc.or_(pc.equal(column, ""), pc.utf8_is_space(column)))
        if not is_empty.any():
            break
    return is_empty


def has_decimal_comma(batch: Any, found: CsvFormat) -> bool:
    """Returns True if there are numbers with a decimal comma, such as 1,5. The outputs of the model
    are then written in the same way, so that Excel reads them."""
    return found.separator != "," and any(
        pc.any(pc.match_substring_regex(column, r"^\s*-?\d+,\d+\s*$")).as_py()
        for column in batch.columns
    )


class CsvWriter:
    """Writes the rows of a result, in the format of the scored file."""

    def __init__(
        self, path: str, found: CsvFormat, names: Sequence[str], result: str, comma: bool
    ) -> None:
        """`result` is the final name of the file, which says how it is compressed. `comma`: see
        `has_decimal_comma`."""
        self._opened = ExitStack()
        # With a descriptor, gzip does not store the name of the temporary file.
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o666)
        self._file = self._opened.enter_context(os.fdopen(descriptor, "wb"))
        if opener := find_opener(result):
            self._file = self._opened.enter_context(opener(self._file, "wb"))
        self._separator, self._newline = found.separator, found.newline
        self._comma = comma
        if found.has_mark:
            self._file.write(codecs.BOM_UTF8)
        self._write([pa.array([name]) for name in names])

    def write(self, columns: Sequence[Any]) -> None:
        """Writes rows, which are given as columns."""
        if len(columns[0]):
            self._write([self._text(column) for column in columns])

    def close(self) -> None:
        self._opened.close()

    def _write(self, columns: Sequence[Any]) -> None:
        rows = [self._quote(column) for column in columns]
        lines = pc.binary_join_element_wise(*rows, self._separator)
        if len(rows) == 1:  # Readers skip empty lines.
            lines = pc.if_else(pc.equal(lines, ""), '""', lines)
        whole = pa.ListArray.from_arrays([0, len(lines)], lines)
        self._file.write(pc.binary_join(whole, self._newline)[0].as_buffer())
        self._file.write(self._newline.encode())

    def _text(self, column: Any) -> Any:
        """Returns the values as texts; a missing value, also NaN, is an empty one."""
        if pa.types.is_list(column.type) or pa.types.is_fixed_size_list(column.type):
            lists = column.to_pylist()
            column = pa.array([None if each is None else str(each) for each in lists], pa.string())
        if pa.types.is_floating(column.type):
            column = pc.cast(pc.if_else(pc.is_nan(column), None, column), pa.string())
            if self._comma:
                column = pc.replace_substring(column, ".", ",")
        return pc.fill_null(pc.cast(column, pa.string()), "")

    def _quote(self, column: Any) -> Any:
        """Puts quotes around the values that need them."""
        needed = pc.match_substring_regex(column, f'[{self._separator}"\r\n]')
        if not pc.any(needed).as_py():
            return column
        inner = pc.replace_substring(column, '"', '""')
        return pc.if_else(needed, pc.binary_join_element_wise('"', inner, '"', ""), column)


def _blocks(path: str, found: CsvFormat, extent: Extent) -> Iterator[bytes]:
    """Yields the bytes of a piece, as UTF-8 and without header."""
    with open_binary(path) as file:
        if extent.end >= 0:
            file.seek(extent.start)
            for at in range(extent.start, extent.end, BLOCK_BYTES):
                yield file.read(min(BLOCK_BYTES, extent.end - at))
            return
        if found.has_mark and not found.encoding:
            file.read(len(codecs.BOM_UTF8))
        blocks: Iterator[bytes] = _read_to_end(file)
        if found.encoding:
            blocks = (text.encode() for text in codecs.iterdecode(blocks, found.encoding))
        header = found.start
        try:
            for block in blocks:
                yield block[header:]
                header = max(header - len(block), 0)
        except UnicodeError:
            cause = f"is not valid {found.encoding[:6].upper()}: save the file as UTF-8"
            raise RowFault(None, "", cause) from None


def _read_to_end(file: IO[bytes]) -> Iterator[bytes]:
    """Yields blocks up to the first short one, so that a file that keeps growing has an end."""
    while len(block := file.read(BLOCK_BYTES)) == BLOCK_BYTES:
        yield block
    yield block
