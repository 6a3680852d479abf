"""Decides whether a version needs its own process."""

from __future__ import annotations

from collections.abc import Callable
from importlib.machinery import all_suffixes
from pathlib import Path
from typing import Any, TypeVar

from grampus.domain.model import ModelFormat
from grampus.tasks.models.isolation.messages import mark_as_own
from grampus.tasks.models.isolation.process import ModelProcess
from grampus.tasks.models.opening import read_folder
from grampus.tasks.models.pickle_bytes import read_blocks

T = TypeVar("T")
#: A pickle names this module if it contains code. Opening it overwrites every class in the process
#: that came from the same definition, such as that of the previous version.
_PICKLED_CODE = b"cloudpickle.cloudpickle"


def has_own_code(folder: Path) -> bool:
    """Returns True if the version in `folder` has modules, or pickles that contain code."""
    manifest = read_folder(folder)
    if manifest.format in (ModelFormat.ONNX, ModelFormat.FILES):
        return False
    paths = [each.path for each in manifest.files]
    if any(path.endswith(tuple(all_suffixes())) for path in paths):
        return True
    if manifest.format is ModelFormat.HUGGINGFACE:
        return False
    return any(_has_pickled_code(folder / "files" / path) for path in paths)


def run_isolated(folder: Path, function: Callable[..., T], *arguments: Any) -> T:
    """Calls a function that opens the version in `folder`, in a fresh process if it has code."""
    if not has_own_code(folder):
        return function(*arguments)
    process = ModelProcess()
    try:
        process.call(mark_as_own, folder)
        return process.call(function, *arguments)
    except KeyboardInterrupt:
        process.kill()
        raise
    finally:
        process.close()


def _has_pickled_code(path: Path) -> bool:
    rest = b""
    for block in read_blocks(path) if path.is_file() else ():  # An update can delete a file.
        if _PICKLED_CODE in rest + block:
            return True
        rest = block[-len(_PICKLED_CODE) :]
    return False
