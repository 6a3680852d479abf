"""Converts a holdout in CSV or Parquet to the form that servers can read without a library."""

from __future__ import annotations

import io
import zipfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec
import numpy as np

from grampus.domain.column_types import Kind, list_columns
from grampus.domain.model import Signature
from grampus.errors import InvalidInput, Problem
from grampus.sdk.models.formats.example_table import read_table
from grampus.sdk.models.model_files import display
from grampus.tasks.models.holdout_rows import ANSWERS_FILE, HEADER_FILE, ROWS_FILE, TableHeader


def pack_table(
    path: Path, target: str, signature: Signature | None, kinds: Mapping[str, Kind]
) -> bytes:
    """Returns a zip file, which is the same for the same table. `target` is the column with the
    answers, and `kinds` has the types that the user has declared. Raises InvalidInput."""
    columns = read_table(path, kinds, field="holdout", is_whole=True)
    table = {each.type.name: each.values for each in columns}

    def refuse(text: str) -> InvalidInput:
        return InvalidInput([Problem(text, display(path), found=list_columns(table))])

    answers = table.get(target)
    if answers is None:
        raise refuse(f"has no column {target!r}: name the one with the answers with --target")
    if gaps := sum(each is None or each != each for each in answers):
        raise refuse(f"has rows without {target!r} ({gaps:,} of {len(answers):,}): remove them")
    names = _matrix_columns(signature) or [name for name in table if name != target]
    if not answers or not names:
        raise refuse("has no rows, or no columns besides the answers")
    values: list[list[Any]] = []
    for name in names:
        column = table.get(name) or []
        if len(column) != len(answers):
            raise refuse(f"needs the column {name!r}, with numbers, text, booleans or times")
        values.append(column)
    labels = io.BytesIO()
    np.save(labels, np.array(answers), allow_pickle=False)
    members = {
        HEADER_FILE: msgspec.json.encode(TableHeader(tuple(names), len(answers))),
        ROWS_FILE: msgspec.json.Encoder().encode_lines(zip(*values, strict=True)),
        ANSWERS_FILE: labels.getvalue(),
    }
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name, content in members.items():
            archive.writestr(zipfile.ZipInfo(name), content, zipfile.ZIP_DEFLATED)
    return packed.getvalue()


def _matrix_columns(signature: Signature | None) -> tuple[str, ...]:
    """A model that takes one matrix gets its columns by position, so their order matters."""
    inputs = () if signature is None else signature.inputs
    return inputs[0].columns if len(inputs) == 1 else ()
