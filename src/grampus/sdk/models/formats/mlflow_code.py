"""Finds what a folder of MLflow needs beyond its files: the user's modules, and a Python."""

from __future__ import annotations

import sys
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from msgspec.structs import replace

from grampus.domain.definition.python_lines import python_versions
from grampus.sdk.models.formats.code_files import own_module_files
from grampus.sdk.models.formats.mlflow_folder import MlflowModel
from grampus.sdk.models.formats.named_modules import (
    mlflow_loaders,
    mlflow_modules,
    mlflow_pickles,
    possible_modules,
    read_facts,
)
from grampus.sdk.models.formats.task_code import TaskCode
from grampus.sdk.models.model_files import SourceFile

#: MLflow puts the modules of `code_paths` into this folder.
_CODE = "code/"


def missing_modules(
    model: MlflowModel, folder: Path, paths: Collection[str], other: Path
) -> list[SourceFile]:
    """Returns the files of the user's modules that the model imports, and that MLflow hasn't saved
    with it. `paths`: the files in `folder`. `other`: where modules are searched after `folder`."""
    modules = {model.script.removesuffix(".py")} if model.script in paths else set()
    modules |= mlflow_modules(folder, paths) - {"__main__"}
    saved = {_top_module(path.removeprefix(_CODE)) for path in paths if path.startswith(_CODE)}
    _, files = own_module_files(modules - saved, folder, other)
    return [
        each for each in files if each.path not in paths and _top_module(each.path) not in saved
    ]


def missing_modules_of_task(
    folder: Path, files: Mapping[str, SourceFile], task: TaskCode
) -> tuple[tuple[SourceFile, ...], set[str]]:
    """Like `missing_modules`, for a model that `task` has made. It also returns the modules that
    the model imports, and that aren't the user's."""
    pickles = mlflow_pickles(folder, files)
    modules = mlflow_loaders(folder).union(*(read_facts(path).modules for path in pickles))
    present = [
        replace(file, path=path.removeprefix(_CODE))
        for path, file in files.items()
        if path.endswith(".py") and (path.startswith(_CODE) or "/" not in path)
    ]
    words = set[str]().union(*map(possible_modules, pickles))
    own, found = task.module_files(modules, words, present)
    return tuple(each for each in found if each.path not in files), modules - own


def _top_module(path: str) -> str:
    return path.partition("/")[0].removesuffix(".py")


def python_notes(model: MlflowModel, requires: Sequence[str]) -> list[str]:
    """Returns a warning if another minor version of Python has saved the model."""
    if python_versions(requires):
        return []
    own = f"{sys.version_info.major}.{sys.version_info.minor}"
    if not model.python or model.python.split(".")[:2] == own.split("."):
        return []
    return [
        f"it was saved with Python {model.python}, and this is Python {own}. Workers open it with"
        " their own Python, and pickled code can fail in another minor version: if it does, add"
        f" python=={'.'.join(model.python.split('.')[:2])} to its requirements"
    ]
