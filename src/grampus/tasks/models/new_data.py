"""Reads the data of an incremental update from npz files. Pickles are refused, because they are
code.

`tasks.scoring.training_rows` reads tables."""

from __future__ import annotations

import hashlib
import json
import zipfile
from collections.abc import Mapping
from pathlib import Path
from types import NoneType

import numpy as np

from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.holdout_rows import ANSWERS_FILE, Table, is_table
from grampus.tasks.models.tensors import Array


def read_data(path: Path) -> dict[str, Array]:
    """Returns the arrays of an npz file by name. Raises TaskFailure if it has anything else."""
    try:
        if not zipfile.is_zipfile(path):
            raise zipfile.BadZipFile("it is not an archive")
        with np.load(path, allow_pickle=False) as file:
            return {name: file[name] for name in file.files}
    except OSError as error:
        raise TaskFailure(f"{path.name} cannot be read: {error.strerror or error}") from None
    except (ValueError, EOFError, zipfile.BadZipFile) as error:
        why = "it has Python objects" if "pickle" in str(error) else str(error)
        raise TaskFailure(
            f"{path.name} is not an npz file with plain arrays ({why}): save it with"
            " numpy.savez(path, x=rows, y=labels)"
        ) from None


def read_known_rows(holdout: Path) -> tuple[Array | dict[str, Array], Array]:
    """Returns all rows of a stored holdout, as one array or by column, and their answers."""
    with zipfile.ZipFile(holdout) as archive:
        if not is_table(archive):
            arrays = read_data(holdout)
            return arrays["x"], arrays["y"]
        table = Table(archive)
        columns = map(_as_column, zip(*table.read(range(table.rows)), strict=True))
        answers = np.load(archive.open(ANSWERS_FILE), allow_pickle=False)
        return dict(zip(table.columns, columns, strict=True)), answers


def _as_column(values: tuple[object, ...]) -> Array:
    """Numbers with gaps become floats, as in pandas."""
    kinds = {*map(type, values)}
    if kinds in ({int}, {bool}):
        return np.array(values)
    return np.array(values, float if kinds <= {int, float, NoneType} else object)


def hash_data(data: Mapping[str, Array], key: str = "") -> str:
    """Returns a hash of the arrays, which does not depend on the format of their file. With another
    `key`, equal data has another hash."""
    digest = hashlib.sha256(key.encode())
    for name in sorted(data):
        array = np.ascontiguousarray(data[name])
        digest.update(json.dumps([name, array.dtype.str, array.shape]).encode())
        if array.dtype.kind == "O":
            digest.update(json.dumps(array.tolist(), default=str).encode())
        else:
            digest.update(array.tobytes())
    return digest.hexdigest()
