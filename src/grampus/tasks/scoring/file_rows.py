"""Scores files such as photos, each of which is one row."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pyarrow as pa

from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.model import Model
from grampus.tasks.models.objects import object_array
from grampus.tasks.models.tensors import Array
from grampus.tasks.scoring.columns import InputColumns
from grampus.tasks.scoring.faults import RowFault
from grampus.tasks.scoring.files import DataFile
from grampus.tasks.scoring.rows import Rows

#: The column with each file's path, relative to the folder that is scored.
PATH = "path"


class FileRows(Rows):
    """A table that lists files. It is the only one whose paths are opened."""

    def __init__(self, files: Sequence[DataFile]) -> None:
        super().__init__(pa.schema([(PATH, pa.string())]), [PATH], None)
        self.files = files
        self._paths = {_printable(file.result): file.path for file in files}

    def row_number(self, rows: int) -> int:
        return rows + 1

    def _batches(self) -> Iterator[Any]:
        yield pa.record_batch([[_printable(file.result) for file in self.files]], self.schema)

    def contents(self, batch: Any) -> Array:
        """Returns the bytes of the files in a batch. Raises RowFault."""
        found = []
        for row, name in enumerate(batch.column(0).to_pylist()):
            try:
                found.append(Path(self._paths[name]).read_bytes())
            except OSError as error:
                raise RowFault(row, "", f"cannot be read: {error.strerror}") from None
        return object_array(found)


def file_input(model: Model) -> InputColumns:
    """Returns the input that gets the files. Raises TaskFailure if the model needs others too."""
    declared = [each.name for each in model.signature.inputs] if model.signature else []
    needed = sorted({*declared, *model.upload_inputs} - model.optional_inputs)
    names = needed or model.upload_inputs
    if len(names) > 1 or names[0] not in model.upload_inputs:
        raise TaskFailure(
            f"the model needs {' and '.join(names)}, but a file is only one input: score a Parquet"
            " table that has the files in a binary column"
        )
    return InputColumns(names[0], "BYTES", (0,), ())


def _printable(path: str) -> str:
    """Escapes the bytes of a path that aren't UTF-8."""
    return os.fsencode(path).decode(errors="backslashreplace")
