"""Reads and writes rows of Parquet files, a batch at a time."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from grampus.tasks.failure import TaskFailure
from grampus.tasks.scoring.faults import RowFault, damage
from grampus.tasks.scoring.files import DataFile
from grampus.tasks.scoring.partitions import Partition
from grampus.tasks.scoring.pieces import PIECE_BYTES, WHOLE, Extent
from grampus.tasks.scoring.rows import Rows

#: This many rows are read at once.
BATCH_ROWS = 65_536


class ParquetRows(Rows):
    """The rows of a piece of a Parquet file."""

    def __init__(
        self, path: str, extent: Extent, partition: Partition | None = None, most: int = BATCH_ROWS
    ) -> None:
        """`most`: how many rows are read at once."""
        self._file, self._most = _open(path), most
        schema = self._file.schema_arrow
        super().__init__(schema, schema.names, partition)
        end = self._file.num_row_groups if extent.end < 0 else extent.end
        self._groups = range(extent.start, end)
        self._rows_before = extent.rows_before

    def row_number(self, rows: int) -> int:
        return self._rows_before + rows + 1

    def _batches(self) -> Iterator[Any]:
        if not self._groups:
            return
        try:
            yield from self._file.iter_batches(self._most, list(self._groups), use_threads=False)
        except (OSError, pa.ArrowException) as error:
            raise RowFault(None, "", damage(error)) from None


class ParquetWriter:
    """Writes the rows of a result: columns of the scored file, and the outputs of the model."""

    def __init__(self, path: str, names: Sequence[str], metadata: Any) -> None:
        """`metadata` is that of the schema of the file, which pandas uses."""
        self._path, self._names, self._metadata = path, names, metadata
        self._writer: Any = None

    def write(self, columns: Sequence[Any]) -> None:
        """Writes rows, which are given as columns. Their types are those of the first call."""
        table = pa.Table.from_arrays(list(columns), list(self._names))
        if self._writer is None:
            schema = table.schema.with_metadata(self._metadata)
            # A dictionary of numbers takes longer than all the rest, and zstd saves nearly as much.
            others = [each.name for each in schema if not pa.types.is_primitive(each.type)]
            self._writer = pq.ParquetWriter(
                self._path, schema, compression="zstd", use_dictionary=others
            )
        self._writer.write_table(table.cast(self._writer.schema))

    def close(self) -> None:
        if self._writer is not None:
            self._writer.close()


def divide_parquet(file: DataFile) -> list[Extent]:
    """Returns the parts of a large file: some of its row groups each."""
    metadata = _open(file.path).metadata
    extents: list[Extent] = []
    start = size = rows = rows_before = 0
    for number in range(metadata.num_row_groups):
        group = metadata.row_group(number)
        size += sum(
            group.column(column).total_compressed_size for column in range(group.num_columns)
        )
        rows += group.num_rows
        if size >= PIECE_BYTES or number == metadata.num_row_groups - 1:
            extents.append(Extent(start, number + 1, rows_before))
            start, size, rows_before = number + 1, 0, rows
    return extents or [WHOLE]


def _open(path: str) -> Any:
    try:
        return pq.ParquetFile(path, buffer_size=1 << 20, pre_buffer=False)
    except OSError as error:
        raise TaskFailure(f"{path} cannot be read: {error.strerror or error}") from None
    except pa.ArrowException as error:
        raise TaskFailure(f"{path} is not a Parquet file: {error}") from None
