"""Runs one `score` task: claims pieces of the files, and writes their results."""

from __future__ import annotations

import hashlib
import os
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any, TypeVar

import pyarrow as pa

from grampus.clock import SystemClock
from grampus.domain.model import manifest_hash
from grampus.domain.workflow import Score
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.model import Model
from grampus.tasks.models.opening import open_model
from grampus.tasks.models.table_model import TableModel
from grampus.tasks.scoring.columns import InputColumns, match_columns
from grampus.tasks.scoring.csv_format import divide_csv, find_header, read_format
from grampus.tasks.scoring.csv_table import CsvRows, CsvWriter, has_decimal_comma
from grampus.tasks.scoring.faults import RowFault
from grampus.tasks.scoring.files import DataFile, find_files
from grampus.tasks.scoring.input_reader import InputReader
from grampus.tasks.scoring.notices import notice
from grampus.tasks.scoring.parquet_table import (
    BATCH_ROWS,
    ParquetRows,
    ParquetWriter,
    divide_parquet,
)
from grampus.tasks.scoring.partitions import Partition, find_partitions
from grampus.tasks.scoring.pieces import WHOLE, Extent, Piece, is_large, numbered, pieces_of
from grampus.tasks.scoring.prediction import predict_rows
from grampus.tasks.scoring.progress import Done, Start
from grampus.tasks.scoring.results import Results, Writing
from grampus.tasks.scoring.values import as_columns, as_input, empty_outputs, find_text, in_columns
from grampus.tasks.wrong_input import WrongInput

#: Part of the key of each result. Raise it when a correction changes the results of the same
#: files, so that those are written again.
RESULTS_VERSION = 3
#: Limit for the rows of a batch times the values of a row, where Grampus chooses the rows.
_BATCH_VALUES = 8 << 20
T = TypeVar("T")


def score_tables(
    action: Score, model_folder: str, source: Sequence[str], target: str, run: str, task: str
) -> dict[str, int]:
    """Scores the pieces that this task is the first to claim in its run.

    `source` and `target` are those of `action` without templates. Returns the result of the task.
    Raises TaskFailure."""
    files = find_files(source, target, notice)
    partitions = find_partitions(files)
    results = Results(target, run, task, SystemClock().now())
    # Each task begins at another position, so that two tasks rarely try to claim the same piece.
    share = action.part / max(action.parts, 1)
    extents = {file: _divide(file, results) for file in _rotated(files, share)}
    pieces = [piece for file in files for piece in pieces_of(file, extents[file])]
    _check_names(pieces)
    manifest = manifest_hash(Path(model_folder, "manifest.json").read_bytes())
    settings = (
        manifest,
        action.columns,
        action.keep,
        RESULTS_VERSION,
        sorted(action.params.items()),
    )
    keys = {piece: piece.key(settings) for piece in pieces}
    before = {piece for piece in pieces if _is_done(results, piece, keys[piece], run)}
    print(Start(len(pieces), len(before)))
    scorer: _Scorer | None = None
    rows = done = 0
    faults: list[str] = []
    waiting = _rotated(pieces, share)
    for number, piece in enumerate(waiting):
        key = keys[piece]
        is_own = int(key, 16) % max(action.parts, 1) == action.part
        if results.find(piece.result, key) or not results.claim(key, is_own):
            continue
        if scorer is None:
            scorer = _Scorer(action, open_model(Path(model_folder)))
        try:
            found = scorer.score(piece, partitions[piece.file], key, results)
        except TaskFailure as error:
            if isinstance(error, _UnknownOutputs) and number < len(pieces):
                waiting.append(piece)  # Rows of other files can show what the model returns.
                continue
            faults.append(str(error))
            print(error)
            continue
        rows, done = rows + found, done + 1
        print(Done(piece.result, found))
    if faults:
        more = "" if len(faults) == 1 else f" (and {len(faults) - 1} more: see the log)"
        raise TaskFailure(faults[0] + more)
    if all(results.find(piece.result, key) for piece, key in keys.items()):
        results.finish()
    return {"rows": rows, "files": done, "before": len(before)}


def _rotated(items: Sequence[T], share: float) -> list[T]:
    """Returns the items in a rotated order: the first ones come last. `share`: how many, as a
    fraction of all items."""
    first = int(len(items) * share)
    return [*items[first:], *items[:first]]


def _divide(file: DataFile, results: Results) -> list[Extent]:
    """Returns the parts of a file. A large CSV file is read for that, which takes a while.

    A file that cannot be read is not divided: its fault is found when it is scored."""
    if not is_large(file):
        return [WHOLE]
    name = hashlib.sha256(repr(file).encode()).hexdigest()
    try:
        if file.is_parquet:
            return divide_parquet(file)
        return results.remember(f"extents-{name}", lambda: divide_csv(file), list[Extent])
    except TaskFailure:
        return [WHOLE]


def _is_done(results: Results, piece: Piece, key: str, run: str) -> bool:
    """Returns True if an earlier run has done the piece."""
    record = results.find(piece.result, key)
    return record is not None and record.run != run


def _check_names(pieces: Sequence[Piece]) -> None:
    for result, count in Counter(piece.result for piece in pieces).items():
        if count > 1:
            raise TaskFailure(f"{count} files have the result {result}: score them one by one")


def _batch_rows(action: Score, model: Model) -> int:
    """Returns how many rows the model gets at once. Each call of a pipeline costs as much as
    thousands of rows, so it gets more than the default if it needs little memory for them."""
    is_default = action.batch == Score("", (), "").batch
    if is_default and isinstance(model, TableModel) and model.row_width:
        return max(action.batch, min(BATCH_ROWS, _BATCH_VALUES // model.row_width))
    return action.batch


class _UnknownOutputs(TaskFailure):
    """A file has no rows, and the outputs of the model are not known yet."""


class _Scorer:
    """Scores pieces with an open model."""

    def __init__(self, action: Score, model: Model) -> None:
        try:
            model.check_params(action.params)
        except WrongInput as error:
            raise TaskFailure(str(error)) from None
        model.params = action.params
        self._action, self._model = action, model
        self._reader = InputReader(model)
        self._batch = _batch_rows(action, model)
        #: The columns that the model returns, without rows; {} if they are not known yet.
        self._no_outputs = as_columns(empty_outputs(model.signature), 0)

    def score(self, piece: Piece, partition: Partition, key: str, results: Results) -> int:
        """Writes the result of a piece, and returns its number of rows. Raises TaskFailure."""
        path = piece.file.path
        if piece.number == 0:
            _delete_old_results(piece, results)
        with results.writing(piece.result, key, path) as writing:
            self._write(piece, self._rows_of(piece, partition), writing)
            status = os.stat(path)
            if (status.st_size, status.st_mtime_ns) != (piece.file.size, piece.file.changed):
                raise TaskFailure(f"{path} has changed while it was scored: start again")
        return writing.rows

    def _rows_of(self, piece: Piece, partition: Partition) -> CsvRows | ParquetRows:
        path, extent = piece.file.path, piece.extent
        if piece.file.is_parquet:
            return ParquetRows(path, extent, partition)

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

    def _write(self, piece: Piece, rows: CsvRows | ParquetRows, writing: Writing) -> None:
        path = piece.file.path
        try:
            inputs = match_columns(self._model, rows.columns, self._action.columns)
            kept = self._kept(rows)
        except TaskFailure as error:
            raise TaskFailure(f"{path}: {error}") from None
        writer: CsvWriter | ParquetWriter | None = None
        first: dict[str, Any] = {}
        try:
            for batch in rows:
                outputs = self._outputs(batch, inputs, rows)
                if writer is None:
                    writer = _writer(writing.path, piece, rows, kept, list(outputs), batch)
                    first = {name: each.type for name, each in outputs.items()}
                results = in_columns(outputs, first, batch.num_rows)
                writer.write([*(batch.column(at) for at in kept), *results])
                writing.rows += batch.num_rows
            if writer is None:
                none = self._no_outputs or self._try_without_rows(inputs, rows, path)
                writer = _writer(writing.path, piece, rows, kept, list(none))
                writer.write([*(rows.empty_column(at) for at in kept), *none.values()])
        except RowFault as fault:
            raise _located(fault, path, writing.rows, rows) from fault
        finally:
            if writer is not None:
                writer.close()
        if isinstance(rows, CsvRows) and rows.empty_rows:
            notice(f"{path}: empty rows left out: {rows.empty_rows}")

    def _kept(self, rows: CsvRows | ParquetRows) -> list[int]:
        """Returns the numbers of the columns that are copied into the result. Those of a partition
        are in the path of the result, and pandas refuses a Parquet file that repeats them."""
        columns, own = rows.columns, len(rows.schema)
        if self._action.keep is None:
            return list(range(own))
        if unknown := [name for name in self._action.keep if name not in columns]:
            raise TaskFailure(f"there is no column {unknown[0]!r} to keep")
        kept = [columns.index(name) for name in self._action.keep]
        return [at for at in kept if at < own or isinstance(rows, CsvRows)]

    def _outputs(
        self, batch: Any, inputs: Sequence[InputColumns], rows: CsvRows | ParquetRows
    ) -> dict[str, Any]:
        arrays = self._reader.read(batch, inputs, rows)
        try:
            outputs = predict_rows(self._model, arrays, batch.num_rows, self._batch)
        except RowFault as fault:
            is_untyped = self._model.signature is None and not isinstance(self._model, TableModel)
            if is_untyped and (why := find_text(batch, inputs, rows.columns, rows.separator)):
                raise RowFault(fault.row, fault.column, f"{fault.text}; {why}") from fault
            raise
        columns = as_columns(outputs, batch.num_rows)
        if not self._no_outputs:
            self._no_outputs = {name: each.slice(0, 0) for name, each in columns.items()}
        return columns

    def _try_without_rows(
        self, inputs: Sequence[InputColumns], rows: CsvRows | ParquetRows, path: str
    ) -> dict[str, Any]:
        """Returns the outputs of the model for no rows. Raises _UnknownOutputs if it fails."""
        numbers = range(len(rows.columns))
        batch = pa.record_batch([rows.empty_column(at) for at in numbers], list(map(str, numbers)))
        try:
            arrays = {wanted.name: as_input(batch, wanted, rows.columns) for wanted in inputs}
            found = as_columns(self._model.predict(arrays), 0)
        except Exception:  # Many models need at least one row.
            found = {}
        if not found:
            raise _UnknownOutputs(
                f"{path} has no rows, and the model does not say what it returns: add it with"
                " --example, or leave out the file"
            )
        return found


def _writer(
    path: str,
    piece: Piece,
    rows: CsvRows | ParquetRows,
    kept: Sequence[int],
    outputs: list[str],
    first: Any = None,
) -> CsvWriter | ParquetWriter:
    """Returns the writer of a result. `path`: its temporary file. `kept`: numbers of the columns to
    copy. `first`: the first batch of rows, if there are any."""
    names = [rows.columns[at] for at in kept]
    if taken := [name for name in outputs if name in names]:
        raise TaskFailure(
            f"{piece.file.path} has a column {taken[0]!r} already, which is the name of an output"
            " of the model: leave it out of the columns that are kept (--keep; `keep:` in YAML)"
        )
    if isinstance(rows, ParquetRows):
        return ParquetWriter(path, [*names, *outputs], rows.schema.metadata)
    comma = first is not None and has_decimal_comma(first, rows.format)
    return CsvWriter(path, rows.format, [*names, *outputs], piece.result, comma)


def _located(fault: RowFault, path: str, rows: int, read: CsvRows | ParquetRows) -> TaskFailure:
    """Returns a failure that names file, row and column. `rows`: number of rows that `read`
    has yielded before the batch."""
    place = path
    if fault.row is not None:
        place += f", row {read.row_number(rows + fault.row)}"
    if fault.column:
        place += f", column {fault.column}"
    return TaskFailure(f"{place}: {fault.text}")


def _delete_old_results(piece: Piece, results: Results) -> None:
    """Deletes results that were written when the file had another number of pieces."""
    source, result = piece.file.path, piece.file.result
    if piece.total > 1:
        results.delete(result, source)
    number = piece.total if piece.total > 1 else 0
    while results.delete(numbered(result, number), source):
        number += 1
