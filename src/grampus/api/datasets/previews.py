"""Reads the beginning of a text, CSV or Parquet file. Only a work process runs this."""

from __future__ import annotations

import csv
import io
from itertools import islice
from typing import IO, Any

from msgspec.structs import replace

from grampus.domain.values.trailer import Preview
from grampus.errors import Refused
from grampus.system.text_files import to_text
from grampus.tasks.installer.extras import install_extra
from grampus.tasks.values.preview import MAX_COLUMNS, MAX_ROWS, preview_of

#: How many bytes of a text are read, and how many characters of it and of a cell are shown.
HEAD_BYTES, MAX_TEXT, MAX_CELL = 256 * 1024, 20_000, 200
_SEPARATORS = ",;\t|"
_PARQUET_BUFFER = 64 * 1024
#: In bytes, unpacked: after how much no further row is read, and how large the first pages may be.
ROWS_BYTES, PAGES_BYTES = 16 << 20, 256 << 20
#: Writers may put this many rows into one page, however large they are.
_PAGE_ROWS = 1024


def preview_file(path: str, file: IO[bytes]) -> Preview:
    """Raises Refused for other formats."""
    head = file.read(HEAD_BYTES)
    if head.startswith(b"PAR1") and b"\0" in head:
        return _preview_parquet(path, file)
    is_whole, refusal = not file.read(1), f"{path} has no preview, because it isn't"
    try:
        text = to_text(head, is_whole=is_whole, needs_mark=True)
    except UnicodeDecodeError:
        raise Refused(f"{refusal} Parquet, or text in the encoding UTF-8 or UTF-16") from None
    if "\0" in text:
        raise Refused(f"{refusal} text, CSV or Parquet")
    table = _preview_csv(text, is_whole) if path.lower().endswith((".csv", ".tsv")) else None
    return table or Preview("text", text=_shorten(text, MAX_TEXT))


def _shorten(text: str, limit: int) -> str:
    return text if len(text) <= limit else f"{text[:limit]}…"


def _preview_csv(text: str, is_whole: bool) -> Preview | None:
    """Returns None unless exactly one separator gives all rows the same columns. The text itself is
    then the best preview."""
    separators = _SEPARATORS
    if text[:4].lower() == "sep=" and text[4:5] in tuple(_SEPARATORS):  # Excel's first line.
        separators, text = text[4], text[5:]
    tables = [rows for each in separators if (rows := _read_rows(text, each, is_whole))]
    if len(tables) != 1:
        return None
    header, *rows = tables[0]
    shown = [
        tuple(_shorten(cell, MAX_CELL) for cell in row[:MAX_COLUMNS])
        for row in (header, *rows[:MAX_ROWS])
    ]
    shape = (len(rows), len(header)) if is_whole else ()
    return Preview("CSV", shape, tuple((name, "") for name in shown[0]), tuple(shown[1:]))


def _read_rows(text: str, separator: str, is_whole: bool) -> list[list[str]]:
    lines, rows = io.StringIO(text, newline=""), []
    reader = filter(None, csv.reader(lines, delimiter=separator, strict=True))
    try:
        for row in islice(reader, None if is_whole else MAX_ROWS + 1):
            if not is_whole and lines.tell() == len(text):
                break  # This row may be incomplete.
            rows.append(row)
    except csv.Error:
        if is_whole or lines.tell() < len(text):
            return []
    widths = set(map(len, rows))
    return rows if len(widths) == 1 and widths != {1} else []


def _preview_parquet(path: str, file: IO[bytes]) -> Preview:
    try:
        import pyarrow
        import pyarrow.parquet
    except ImportError:
        raise Refused(
            f"to preview Parquet, the servers need the extra `serving`: {install_extra('serving')}"
        ) from None
    try:
        parquet = pyarrow.parquet.ParquetFile(file, buffer_size=_PARQUET_BUFFER, pre_buffer=False)
        schema = parquet.schema_arrow
        columns = schema.names[:MAX_COLUMNS] if len(schema) > MAX_COLUMNS else None
        rows = _read_first_rows(parquet, columns)
        preview = preview_of(pyarrow.Table.from_batches(rows) if rows else schema.empty_table())
    except (pyarrow.ArrowException, OSError, ValueError) as error:
        raise Refused(f"{path} can't be read as Parquet: {str(error)[:300]}") from None
    return replace(preview, type="Parquet", shape=(parquet.metadata.num_rows, len(schema)))


def _read_first_rows(parquet: Any, columns: list[str] | None) -> list[Any]:
    """Returns batches of one row each. A tiny file can unpack to gigabytes."""
    rows: list[Any] = []
    for number in range(parquet.num_row_groups):
        group = parquet.metadata.row_group(number)
        if group.total_byte_size * _PAGE_ROWS // max(group.num_rows, _PAGE_ROWS) > PAGES_BYTES:
            break
        for row in parquet.iter_batches(1, [number], columns, use_threads=False):
            rows.append(row)
            if len(rows) == MAX_ROWS or sum(each.nbytes for each in rows) > ROWS_BYTES:
                return rows
    return rows
