"""Checks the rows by which incremental updates of a model are judged, without numpy."""

from __future__ import annotations

import re
import zipfile
from pathlib import Path

from grampus.errors import InvalidInput, Problem
from grampus.sdk.models.model_files import display

#: Matches the header of an array that contains Python objects, which only a pickle can store.
_OBJECTS = re.compile(rb"'descr': (?:'\|O|\[.*'\|O)", re.DOTALL)
_HEADER_BYTES = 4096


def check_holdout(path: Path) -> None:
    """Raises InvalidInput if the file is not an `npz` file with `x` and `y`, or contains
    pickles."""
    place = display(path)
    save = "save it with numpy.savez(path, x=rows, y=labels)"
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


def size_notes(path: Path) -> tuple[str, ...]:
    """Warns of a holdout that no server scores. `models.update` can still use it."""
    from grampus.tasks.models.holdout_rows import TooLarge, check_size

    try:
        check_size(path)
    except TooLarge as error:
        return (f"no version or rollout gets a score on {display(path)}, because {error}",)
    return ()
