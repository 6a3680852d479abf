"""Scores one piece with an open model, and writes its result."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import pyarrow as pa

from grampus.domain.workflow import Score
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.model import Model
from grampus.tasks.models.table_model import TableModel
from grampus.tasks.models.tensors import Array
from grampus.tasks.scoring.bad_rows import ERROR, error_column, good_rows, read_good_rows, with_gaps
from grampus.tasks.scoring.columns import InputColumns, match_columns
from grampus.tasks.scoring.csv_format import CsvFormat, find_header, read_format
from grampus.tasks.scoring.csv_table import CsvRows, CsvWriter, has_decimal_comma
from grampus.tasks.scoring.faults import RowFault
from grampus.tasks.scoring.file_rows import PATH, FileRows, file_input
from grampus.tasks.scoring.files import (
    FILES_AS_ROWS,
    check_unchanged,
)
from grampus.tasks.scoring.input_reader import InputReader
from grampus.tasks.scoring.notices import notice
from grampus.tasks.scoring.parquet_table import (
    BATCH_ROWS,
    ParquetRows,
    ParquetWriter,
)
from grampus.tasks.scoring.partitions import Partition
from grampus.tasks.scoring.pieces import Piece
from grampus.tasks.scoring.prediction import predict_rows
from grampus.tasks.scoring.renaming import result_names
from grampus.tasks.scoring.results import Results, Writing
from grampus.tasks.scoring.rows import Rows
from grampus.tasks.scoring.sources import Sources
from grampus.tasks.scoring.values import as_columns, as_input, empty_outputs, find_text, in_columns
from grampus.tasks.wrong_input import WrongInput

#: Limit for the rows of a batch times the values of a row, where Grampus chooses the rows.
_BATCH_VALUES = 8 << 20
#: Default rows of a batch for large models, whose memory grows with each row.
_LARGE_MODEL_ROWS = 32
#: Rows of Parquet that are read at once if they contain files.
_ROWS_WITH_FILES = 256
#: The format of the results for files that are rows.
_FILE_RESULTS = CsvFormat(
    columns=(PATH,), separator=",", newline="\n", has_mark=False, encoding="", start=0, first_row=1,
    is_padded=False,
)  # fmt: skip


def _batch_rows(action: Score, model: Model, has_files: bool) -> int:
    """Returns how many rows the model gets at once. Each call of a pipeline costs as much as
    thousands of rows, so it gets more than the default if it needs little memory for them."""
    is_default = action.batch == Score("", (), "").batch
    if is_default and (model.is_large or has_files):
        return _LARGE_MODEL_ROWS
    if is_default and isinstance(model, TableModel) and model.row_width:
        return max(action.batch, min(BATCH_ROWS, _BATCH_VALUES // model.row_width))
    return action.batch


class UnknownOutputs(TaskFailure):
    """A file has no rows, or only bad ones, and the outputs of the model are not known yet."""


class Scorer:
    """Scores pieces with an open model."""

    def __init__(
        self,
        action: Score,
        model: Model,
        has_files: bool,
        version: str = "",
    ) -> None:
        """`has_files`: whether the rows contain files."""
        try:
            model.check_params(action.params)
        except WrongInput as error:
            raise TaskFailure(str(error)) from None
        model.params = action.params
        self._action, self._model = action, model
        self._reader = InputReader(model)
        self._batch = _batch_rows(action, model, has_files)
        #: The columns that the model returns, without rows; {} if they are not known yet.
        self._no_outputs = as_columns(empty_outputs(model.signature), 0)
        self._marks = [ERROR] if action.on_error == "mark" else []
        self._version = [pa.scalar(version)] if action.version_column else []
        #: The number of marked rows in finished results, and the place and error of the first.
        self.bad_rows, self.first_bad = 0, ""

    def score(
        self, piece: Piece, partition: Partition, key: str, results: Results, sources: Sources
    ) -> int:
        """Writes the result of a piece, and returns its number of rows. Raises TaskFailure."""
        source, *members = (sources.name(each.path) for each in (piece.file, *piece.members))
        with results.writing(piece.result, key, source, sources.stamp(piece), members) as writing:
            bad_rows, first_bad = self._write(piece, self._rows_of(piece, partition), writing)
            for file in piece.members or [piece.file]:
                check_unchanged(file)
        self.bad_rows, self.first_bad = self.bad_rows + bad_rows, self.first_bad or first_bad
        return writing.rows

    def _rows_of(self, piece: Piece, partition: Partition) -> Rows:
        path, extent = piece.file.path, piece.extent
        if piece.members:
            return FileRows(piece.members)
        if piece.file.is_parquet:
            most = _ROWS_WITH_FILES if self._model.file_inputs else BATCH_ROWS
            return ParquetRows(path, extent, partition, most)

        def is_header(columns: tuple[str, ...]) -> bool:
            names = [*columns, *(name for name in partition if name not in columns)]
            try:
                match_columns(self._model, names, self._action.columns)
            except TaskFailure:
                return False
            return True

        first, found = read_format(path), find_header(path, is_header)
        if titles := found.first_row - first.first_row:
            notice(f"{path}: rows above the header left out: {titles}")
            # The file was divided as if its first row were the header.
            if piece.number:
                extent = extent._replace(rows_before=extent.rows_before - titles)
            elif extent.end >= 0:
                extent = extent._replace(start=extent.start + found.start - first.start)
        return CsvRows(path, found, extent, partition)

    def _write(self, piece: Piece, rows: Rows, writing: Writing) -> tuple[int, str]:
        """Returns the number of marked rows, and the place and error of the first."""
        path = piece.file.path
        bad_rows, first_bad = 0, ""
        try:
            if isinstance(rows, FileRows):
                inputs = [file_input(self._model)]
            else:
                inputs = match_columns(self._model, rows.columns, self._action.columns)
                unused = self._model.misplaced_columns.intersection(rows.columns)
                for name in sorted(unused) if not piece.number else ():
                    notice(f"{path}: the model doesn't read the column {name!r}", "warning: ")
            kept = self._kept(rows)
        except TaskFailure as error:
            advice = f". {FILES_AS_ROWS}" if self._lacks_files(rows) else ""
            raise TaskFailure(f"{path}: {error}{advice}") from None
        writer: CsvWriter | ParquetWriter | None = None
        first: dict[str, Any] = {}
        try:
            for batch in rows:
                marks = []
                if self._marks:
                    outputs, faults = self._outputs_of_good_rows(batch, inputs, rows)
                    if faults and not first_bad:
                        first_bad = str(_located(faults[0], path, writing.rows, rows))
                    if not outputs:
                        raise UnknownOutputs(f"no row could be scored: {first_bad}")
                    bad_rows += len(faults)
                    marks = [error_column(batch.num_rows, faults)]
                else:
                    outputs = self._outputs(batch, inputs, rows)
                if writer is None:
                    header = self._header(path, rows, kept, list(outputs))
                    writer = _writer(writing.path, piece, rows, header, batch)
                    first = {name: each.type for name, each in outputs.items()}
                results = in_columns(outputs, first, batch.num_rows)
                marks += [pa.repeat(each, batch.num_rows) for each in self._version]
                writer.write([*(batch.column(at) for at in kept), *results, *marks])
                writing.rows += batch.num_rows
            if writer is None:
                none = self._no_outputs or self._try_without_rows(inputs, rows, path)
                header = self._header(path, rows, kept, list(none))
                writer = _writer(writing.path, piece, rows, header)
                none = with_gaps(none, 0, []) if self._marks else none
                marks = [error_column(0, []) for _ in self._marks]
                marks += [pa.repeat(each, 0) for each in self._version]
                writer.write([*(rows.empty_column(at) for at in kept), *none.values(), *marks])
        except RowFault as fault:
            raise _located(fault, path, writing.rows, rows) from fault
        finally:
            if writer is not None:
                writer.close()
        if isinstance(rows, CsvRows) and rows.empty_rows:
            notice(f"{path}: empty rows left out: {rows.empty_rows}")
        return bad_rows, first_bad

    def _lacks_files(self, rows: Rows) -> bool:
        """Returns True for a table that may just lie among the files, such as their labels."""
        return not isinstance(rows, FileRows) and not self._model.file_inputs <= {*rows.columns}

    def _header(self, path: str, rows: Rows, kept: Sequence[int], outputs: list[str]) -> list[str]:
        names = [rows.columns[at] for at in kept]
        try:
            names = result_names(names, outputs, self._marks, self._action.rename)
        except TaskFailure as error:
            raise TaskFailure(f"the result of {path} {error}") from None
        if not (column := self._action.version_column):
            return names
        if column in names or column in rows.columns[len(rows.schema) :]:
            text = f"the result of {path} has a column {column!r} already"
            raise TaskFailure(f"{text}: choose another name for the version's column")
        return [*names, column]

    def _kept(self, rows: Rows) -> list[int]:
        """Returns the numbers of the columns that are copied into the result. Those of a partition
        are in the path of the result, and pandas refuses a Parquet file that repeats them."""
        columns, own = rows.columns, len(rows.schema)
        if self._action.keep is None:
            return list(range(own))
        if unknown := [name for name in self._action.keep if name not in columns]:
            raise TaskFailure(f"there is no column {unknown[0]!r} to keep")
        kept = [columns.index(name) for name in self._action.keep]
        return [at for at in kept if at < own or isinstance(rows, CsvRows)]

    def _outputs(self, batch: Any, inputs: Sequence[InputColumns], rows: Rows) -> dict[str, Any]:
        arrays = self._reader.read(batch, inputs, rows)
        try:
            outputs = predict_rows(self._model, arrays, batch.num_rows, self._batch)
        except RowFault as fault:
            is_untyped = self._model.signature is None and not isinstance(self._model, TableModel)
            if is_untyped and (why := find_text(batch, inputs, rows.columns, rows.separator)):
                raise RowFault(fault.row, fault.column, f"{fault.text}; {why}") from fault
            raise
        return self._as_columns(outputs, batch.num_rows)

    def _outputs_of_good_rows(
        self, batch: Any, inputs: Sequence[InputColumns], rows: Rows
    ) -> tuple[dict[str, Any], list[RowFault]]:
        """Returns the outputs, with missing values for bad rows, and the faults of those rows. The
        outputs are {} if all rows are bad and the model's outputs aren't known yet."""
        arrays, faults = read_good_rows(batch, lambda some: self._reader.read(some, inputs, rows))
        readable = good_rows(batch.num_rows, faults)
        refused: list[RowFault] = []
        outputs = predict_rows(self._model, arrays, len(readable), self._batch, refused)
        faults += [fault.at(int(readable[fault.row])) for fault in refused]
        faults.sort(key=lambda fault: fault.row or 0)
        good = batch.num_rows - len(faults)
        columns = self._as_columns(outputs, good) if good else self._no_outputs
        return with_gaps(columns, batch.num_rows, faults), faults

    def _as_columns(self, outputs: Mapping[str, Array], rows: int) -> dict[str, Any]:
        columns = as_columns(outputs, rows)
        if not self._no_outputs:
            self._no_outputs = {name: each.slice(0, 0) for name, each in columns.items()}
        return columns

    def _try_without_rows(
        self, inputs: Sequence[InputColumns], rows: Rows, path: str
    ) -> dict[str, Any]:
        """Returns the outputs of the model for no rows. Raises UnknownOutputs if it fails."""
        numbers = range(len(rows.columns))
        batch = pa.record_batch([rows.empty_column(at) for at in numbers], list(map(str, numbers)))
        try:
            arrays = {wanted.name: as_input(batch, wanted, rows.columns) for wanted in inputs}
            found = as_columns(self._model.predict(arrays), 0)
        except Exception:  # Many models need at least one row.
            found = {}
        if not found:
            raise UnknownOutputs(
                f"{path} has no rows, and the model does not say what it returns: add it with"
                " --example, or leave out the file"
            )
        return found


def _writer(
    path: str, piece: Piece, rows: Rows, header: Sequence[str], first: Any = None
) -> CsvWriter | ParquetWriter:
    """Returns the writer of a result. `path`: its temporary file. `first`: the first batch of rows,
    if there are any."""
    if isinstance(rows, ParquetRows):
        return ParquetWriter(path, header, rows.schema.metadata)
    found = rows.format if isinstance(rows, CsvRows) else _FILE_RESULTS
    comma = first is not None and has_decimal_comma(first, found)
    return CsvWriter(path, found, header, piece.result, comma)


def _located(fault: RowFault, path: str, rows: int, read: Rows) -> TaskFailure:
    """Returns a failure that names file, row and column. `rows`: number of rows that `read`
    has yielded before the batch."""
    place = path
    if fault.row is not None and isinstance(read, FileRows):
        place = read.files[rows + fault.row].path
    elif fault.row is not None:
        place += f", row {read.row_number(rows + fault.row)}"
    if fault.column:
        place += f", column {fault.column}"
    return TaskFailure(f"{place}: {fault.text}")
