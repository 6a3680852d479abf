"""Reads a column whose cells contain files."""

from __future__ import annotations

from typing import Any

from grampus.tasks.models.file_inputs import from_base64
from grampus.tasks.models.objects import object_array
from grampus.tasks.models.tensors import Array
from grampus.tasks.scoring.faults import RowFault


def as_files(column: Any, name: str, is_optional: bool) -> Array:
    """Returns the bytes in each cell: binary values, base64, or the structs in which Hugging Face's
    datasets store images and audio. Raises RowFault."""
    files = []
    for row, cell in enumerate(column.to_pylist()):
        if isinstance(cell, dict) and "bytes" in cell:
            if cell["bytes"] is None and cell.get("path"):
                raise _not_a_file(row, name, cell["path"])
            cell = cell["bytes"]
        if cell is None or cell == "":
            if not is_optional:
                raise RowFault(row, name, "has no value, but the model takes a file")
            cell = None
        elif isinstance(cell, str):
            try:
                cell = from_base64(cell)
            except ValueError:
                raise _not_a_file(row, name, cell) from None
        elif not isinstance(cell, bytes):
            raise _not_a_file(row, name, cell)
        files.append(cell)
    return object_array(files)


def _not_a_file(row: int, name: str, cell: object) -> RowFault:
    return RowFault(
        row,
        name,
        f"has {str(cell)[:80]!r}, but the model takes a file's bytes or their base64. Paths and"
        " URLs in a table are never opened: to score files, pass their folder or a pattern",
    )
