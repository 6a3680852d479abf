"""The function of an export's task."""

from __future__ import annotations

import codecs
import os
from collections import Counter
from collections.abc import Iterator
from typing import Any, BinaryIO

from grampus.domain.values.export import FILE, TableFormat
from grampus.tasks.failure import TaskFailure, one_line
from grampus.tasks.tables.cells import Csv
from grampus.tasks.tables.kinds import Table, as_table

#: A table is converted in slices of so many cells, which limits the memory that this takes.
CSV_CELLS, PARQUET_CELLS = 500_000, 4_000_000


def export(value: Any, format: TableFormat) -> None:
    table = as_table(value)
    try:
        with open(FILE, "wb") as file:
            if format == "parquet":
                _write_parquet(table, file)
            else:
                _write_csv(table, Csv(file, is_for_spreadsheet=format == "spreadsheet"))
    except BaseException:
        os.remove(FILE)  # The worker would upload it even after a failure.
        raise


def _write_csv(table: Table, csv: Csv) -> None:
    if csv.is_for_spreadsheet:
        csv.file.write(codecs.BOM_UTF8)  # Excel assumes a legacy encoding without it.
    if table.names:
        csv.write([[csv.cell(name)] for name in table.names])
        for start, stop in _slices(table, CSV_CELLS):
            table.write_csv(start, stop, csv)


def _write_parquet(table: Table, file: BinaryIO) -> None:
    if twice := [name for name, count in Counter(table.names).items() if count > 1]:
        raise TaskFailure(f"it has two columns named {twice[0]!r}. Download it as CSV")
    if table.write_parquet(file):
        return
    try:
        import pyarrow
        from pyarrow.parquet import ParquetWriter
    except ImportError:
        raise TaskFailure(
            "Parquet needs pyarrow, which the task's packages lack. Download it as CSV, or add"
            " pyarrow to its `requires` and run it again"
        ) from None
    try:
        whole = table.to_arrow()
        with ParquetWriter(file, whole.schema) as writer:
            for start, stop in _slices(table, PARQUET_CELLS):
                writer.write_table(whole.slice(start, stop - start))
    except (pyarrow.ArrowException, OverflowError) as error:
        text = f"Parquet can't hold its values ({one_line(error)[:300]}). Download it as CSV"
        raise TaskFailure(text) from None


def _slices(table: Table, cells: int) -> Iterator[tuple[int, int]]:
    """Prints each new percentage on the way, which the API shows as the progress."""
    step, shown = max(1, cells // max(1, len(table.names))), 0
    for start in range(0, table.length, step):
        if (percent := start * 100 // table.length) > shown:
            print(f"{(shown := percent)}%", flush=True)
        yield start, min(start + step, table.length)
