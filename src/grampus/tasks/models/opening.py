"""Opens the version of a model that is in a folder."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import msgspec

from grampus.domain.model import FOLDER_FORMATS, NEEDS_PROGRAM, Manifest, ModelFormat, read_manifest
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.hidden_folders import warn_of_hidden_folders
from grampus.tasks.models.model import Model, ModelFolder, missing_library


def open_model(folder: Path, threads: int | None = None) -> Model:
    """Returns the model of `folder/manifest.json`, whose files are in `folder/files`.

    Every format except ONNX contains code, which runs here: call this only in a process that runs
    nothing else, such as a replica. Others use `isolation`. `threads`: how many processors one
    prediction of an ONNX model may use; default is `OMP_NUM_THREADS`, or 1.
    Raises TaskFailure if the model cannot be opened, and every exception of its own code."""
    # Official builds of onnxruntime report their use to their maker, and look up a server on the
    # internet for that. They read this variable when they are imported. Users may set it to 0.
    os.environ.setdefault("ORT_DISABLE_TELEMETRY", "1")
    manifest = read_folder(folder)
    version = ModelFolder(folder, manifest)
    has_modules = manifest.format not in (ModelFormat.ONNX, *FOLDER_FORMATS)
    if has_modules and str(version.files) not in sys.path:
        sys.path.insert(0, str(version.files))  # Its modules are there, also those of a pickle.
    if has_modules:
        warn_of_hidden_folders(version.files, (each.path for each in manifest.files))
    model = _open(version, threads)
    model.strict = manifest.strict
    model.is_large = manifest.format is ModelFormat.HUGGINGFACE
    return model


def _open(version: ModelFolder, threads: int | None) -> Model:
    manifest = version.manifest
    try:
        match manifest.format:
            case ModelFormat.ONNX:
                from grampus.tasks.models.loaders.onnx import OnnxModel

                return OnnxModel(version, threads or _threads())
            case ModelFormat.MLFLOW:
                from grampus.tasks.models.loaders.mlflow import open_mlflow

                return open_mlflow(version)
            case ModelFormat.SKLEARN:
                from grampus.tasks.models.loaders.sklearn import SklearnModel

                return SklearnModel(version)
            case ModelFormat.CALLABLE:
                from grampus.tasks.models.loaders.callable import CallableModel

                return CallableModel(version)
            case ModelFormat.HUGGINGFACE:
                from grampus.tasks.models.loaders.huggingface.opening import open_huggingface

                return open_huggingface(version)
            case ModelFormat.FILES:
                raise TaskFailure(NEEDS_PROGRAM)
    except ModuleNotFoundError as error:
        raise missing_library(error.name, f"this model ({manifest.format})") from error


def _threads() -> int:
    """Returns the number in `OMP_NUM_THREADS`, which other libraries read too, or else 1."""
    text = os.environ.get("OMP_NUM_THREADS", "").partition(",")[0]
    return max(1, int(text)) if text.isascii() and text.isdigit() else 1


def read_folder(folder: Path) -> Manifest:
    """Returns the manifest of a folder. Raises TaskFailure if it is missing or invalid."""
    path = folder / "manifest.json"
    try:
        return read_manifest(path.read_bytes())
    except OSError as error:
        raise TaskFailure(f"{path} cannot be read: {error.strerror}") from None
    except msgspec.DecodeError as error:
        raise TaskFailure(f"{path} is not the manifest of a model: {error}") from None
