"""Adds the rows by which a model and its updates are judged. An `npz` file needs no numpy."""

from __future__ import annotations

import re
import zipfile
from collections.abc import Mapping
from pathlib import Path

from msgspec.structs import replace

from grampus.errors import InvalidInput, Problem
from grampus.sdk.models.formats.training_columns import read_kinds
from grampus.sdk.models.model_files import SourceFile, display, source_file
from grampus.sdk.models.prepared import PreparedModel
from grampus.tasks.installer.extras import needs_extra
from grampus.tasks.scoring.files import is_table

ARRAYS_PATH, TABLE_PATH = "grampus/holdout.npz", "grampus/holdout.zip"
#: Matches the header of an array that contains Python objects, which only a pickle can store.
_OBJECTS = re.compile(rb"'descr': (?:'\|O|\[.*'\|O)", re.DOTALL)
_HEADER_BYTES = 4096


def with_holdout(
    model: PreparedModel, path: Path, target: str, types: Mapping[str, str]
) -> PreparedModel:
    """`target` is the column of a table that has the answers. Raises InvalidInput."""
    if is_table(path.name):
        with needs_extra("a holdout table", "serving"):
            from grampus.sdk.models.holdout_table import pack_table

        content = pack_table(path, target, model.signature, read_kinds(types))
        file, notes = SourceFile(TABLE_PATH, content, len(content)), model.notes
    else:
        _check_arrays(path)
        file = replace(source_file(path, path.parent), path=ARRAYS_PATH)
        notes = (*model.notes, *_size_notes(path))
    return replace(model, files=(*model.files, file), holdout=file.path, notes=notes)


def _check_arrays(path: Path) -> None:
    """Raises InvalidInput if the file is not an `npz` file with `x` and `y`, or contains
    pickles."""
    place = display(path)
    save = "use a CSV or Parquet file, or numpy.savez(path, x=rows, y=labels)"
    try:
        with zipfile.ZipFile(path) as archive:
            names = set(archive.namelist())
            if not {"x.npy", "y.npy"} <= names:
                found = ", ".join(sorted(name.removesuffix(".npy") for name in names))
                raise InvalidInput([Problem(f"has no `x` and `y`: {save}", place, found=found)])
            for name in ("x.npy", "y.npy"):
                with archive.open(name) as file:
                    header = file.read(_HEADER_BYTES)
                if not header.startswith(b"\x93NUMPY"):
                    raise InvalidInput([Problem(f"has no arrays: {save}", place)])
                if _OBJECTS.search(header):
                    text = (
                        f"`{name.removesuffix('.npy')}` has Python objects: convert it to numbers"
                        " or strings with astype"
                    )
                    raise InvalidInput([Problem(text, place)])
    except OSError as error:
        raise InvalidInput([Problem(f"cannot be read: {error.strerror}", place)]) from error
    except zipfile.BadZipFile as error:
        raise InvalidInput([Problem(f"is not an npz file: {save}", place)]) from error


def _size_notes(path: Path) -> tuple[str, ...]:
    """Warns of a holdout that no server scores. `models.update` can still use it."""
    from grampus.tasks.models.holdout_rows import TooLarge, check_size

    try:
        check_size(path)
    except TooLarge as error:
        return (f"no version or rollout gets a score on {display(path)}, because {error}",)
    return ()
