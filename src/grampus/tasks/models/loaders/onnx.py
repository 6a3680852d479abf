"""Models in ONNX, computed by onnxruntime. They are data: neither the file nor a library that it
names can run code."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import onnxruntime
from onnxruntime.capi.onnxruntime_pybind11_state import InvalidArgument

from grampus.system.yaml_limits import load_yaml
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.gpus import count_reserved_gpus
from grampus.tasks.models.mlflow_signature import MLMODEL, read_specs, with_column_names
from grampus.tasks.models.model import Model, ModelFolder
from grampus.tasks.models.objects import has_none
from grampus.tasks.models.onnx_file import read_onnx
from grampus.tasks.models.onnx_weights import replace_weights
from grampus.tasks.models.tensors import Array, as_array, as_declared, check_rows
from grampus.tasks.wrong_input import WrongInput

#: onnxruntime writes messages from this level on to stderr: 3 is errors.
_ERRORS = 3
_CPU, _CUDA = "CPUExecutionProvider", "CUDAExecutionProvider"
_GPU_PROVIDERS = (_CUDA, "MIGraphXExecutionProvider", "ROCMExecutionProvider")
_NO_PROVIDER = (
    "this onnxruntime has no GPU support. Add the model with --env and a requirements file that"
    " lists onnxruntime-gpu[cuda,cudnn]"
)
_PROVIDER_FAILED = (
    "onnxruntime could not start on the GPU, and the log says why. Install a build that matches the"
    " worker's driver"
)
#: File, line and signature of a function in C++, before the text of an error.
_SOURCE = re.compile(r"/onnxruntime_src/\S+:\d+ .*?\) (?=[A-Z])")


class OnnxModel(Model):
    checks_shapes = True
    is_row_wise = True

    def __init__(self, version: ModelFolder, threads: int) -> None:
        """`threads`: how many processors one prediction may use."""
        manifest = version.manifest
        try:
            self._file = read_onnx(version.entry)
            self._file.check(manifest.entry, {file.path for file in manifest.files})
            content = version.entry.read_bytes() if manifest.replaceable else None
        except (OSError, ValueError) as error:
            raise TaskFailure(f"{manifest.entry} cannot be opened as ONNX: {error}") from None
        self.signature = manifest.signature or self._file.signature
        if MLMODEL in (file.path for file in manifest.files):
            # The manifests of earlier releases lack the names of the columns.
            written = load_yaml((version.files / MLMODEL).read_bytes()).get("signature")
            self.signature = with_column_names(self.signature, written)
            self.mlflow_inputs = read_specs(written, "input")
        self._entry, self._replaceable = manifest.entry, manifest.replaceable
        self._outputs = [tensor.name for tensor in self._file.signature.outputs]
        self._content, self._threads = content, threads
        self._session = self._open(str(version.entry))

    def predict(self, inputs: Mapping[str, Array]) -> dict[str, Array]:
        given = as_declared(self.signature, inputs)
        # onnxruntime would read a missing value as the text "None".
        for name, each in given.items():
            if self.strict and has_none(each):
                raise WrongInput(
                    f"{name!r} has a missing value, but ONNX has no missing texts: pass the text"
                    ' that stood for them in the training, such as ""'
                )
        if not self._file.scalars:
            return self._run(given)
        columns = [name for name in self._file.scalars if given[name].ndim]
        return self._run_by_value(given, columns) if columns else self._run(given)

    def read_cells(self, name: str, texts: Array) -> Array:
        return np.where(np.equal(texts, np.array(None)), np.array("", object), texts)

    def _run_by_value(self, inputs: dict[str, Array], columns: list[str]) -> dict[str, Array]:
        """Predicts for inputs in which scalars have a value for each row, as in a table. The model
        runs once for each combination of these values."""
        values = [inputs[name].reshape(-1) for name in columns]
        groups: dict[tuple[object, ...], list[int]] = {}
        tables = [each.name for each in self._file.signature.inputs if each.shape[:1] == (-1,)]
        rows = max(len(inputs[name]) for name in (*tables, *columns))
        if any(each.size != 1 for each in values):
            if wrong := [name for name in columns if inputs[name].size not in (1, rows)]:
                raise WrongInput(f"{wrong[0]} has to be one value, or one for each row")
            if not rows:
                raise WrongInput(f"{columns[0]} has no value")
            values = [np.broadcast_to(each, rows) for each in values]
        for row, key in enumerate(zip(*(each.tolist() for each in values), strict=True)):
            groups.setdefault(key, []).append(row)
        parts = []
        for chosen in groups.values():
            some = {name: inputs[name][chosen] for name in tables if len(inputs[name]) == rows}
            first = {name: each[chosen[0], ...] for name, each in zip(columns, values, strict=True)}
            parts.append(self._run(inputs | first | (some if len(groups) > 1 else {})))
            if len(groups) > 1 and any(y.shape[:1] != (len(chosen),) for y in parts[-1].values()):
                raise WrongInput(f"{columns[0]} has to be one value: the results have no rows")
        if len(parts) == 1:
            return parts[0]
        order = np.argsort(np.concatenate([*groups.values()]))
        return {name: np.concatenate([part[name] for part in parts])[order] for name in parts[0]}

    def _run(self, inputs: dict[str, Array]) -> dict[str, Array]:
        try:
            found = self._session.run(self._outputs, inputs)
        except InvalidArgument as error:  # For example a token that is not in the vocabulary.
            raise WrongInput(f"the model does not take these inputs: {_reason(error)}") from None
        except Exception:
            check_rows(self.signature, inputs)
            self._check_dimensions(inputs)
            raise
        return {
            name: _as_table(value) if isinstance(value, list) else as_array(value)
            for name, value in zip(self._outputs, found, strict=True)
        }

    def _check_dimensions(self, inputs: Mapping[str, Array]) -> None:
        """Raises WrongInput if dimensions with the same name differ in size, or one is empty."""
        sizes: dict[str, tuple[str, int]] = {}
        for each in self._session.get_inputs():
            shape = inputs[each.name].shape
            if 0 in shape:
                raise WrongInput(f"the model does not take {each.name} without values")
            for dimension, size in zip(each.shape or (), shape, strict=False):
                if isinstance(dimension, str):
                    other, wanted = sizes.setdefault(dimension, (each.name, size))
                    if size != wanted:
                        raise WrongInput(
                            f"the dimension {dimension!r} has the size {wanted} in {other}, but"
                            f" {size} in {each.name}"
                        )

    def learn(self, data: Mapping[str, Array]) -> None:
        """Replaces weights by those in `data`, which has them by name."""
        if self._content is None:
            raise TaskFailure(
                "this ONNX model cannot be updated: it was registered without the names of the"
                " weights that may be replaced (grampus model add NAME PATH --replaceable WEIGHT)"
            )
        self._content = replace_weights(self._content, self._file, self._replaceable, data)
        self._session = self._open(self._content)

    def save(self, files: Path) -> None:
        assert self._content is not None
        (files / self._entry).write_bytes(self._content)

    def _open(self, model: str | bytes) -> onnxruntime.InferenceSession:
        options = onnxruntime.SessionOptions()
        options.intra_op_num_threads = self._threads
        options.inter_op_num_threads = 1
        options.log_severity_level = _ERRORS
        on_gpu = _gpu_providers() if count_reserved_gpus() else []
        try:
            session = onnxruntime.InferenceSession(model, options, [*on_gpu, _CPU])
        except Exception as error:  # onnxruntime has a class of its own for each error.
            raise TaskFailure(f"onnxruntime cannot open the model: {_reason(error)}") from None
        # If a provider can't start, onnxruntime goes on without it.
        self.gpus_used = int(any(each in on_gpu for each in session.get_providers()))
        self.why_on_cpu = _PROVIDER_FAILED if on_gpu else _NO_PROVIDER
        return session


def _gpu_providers() -> list[str]:
    """Returns the providers for GPUs that this build of onnxruntime has."""
    found = [each for each in _GPU_PROVIDERS if each in onnxruntime.get_available_providers()]
    if _CUDA in found and hasattr(onnxruntime, "preload_dlls"):
        onnxruntime.preload_dlls()  # It finds the CUDA and cuDNN that pip has installed.
    return found


def _reason(error: Exception) -> str:
    """Returns the message of onnxruntime without the position in its source code, and with advice
    if there is any."""
    text = _SOURCE.sub(" ", str(error)).strip().rstrip(".")
    if "IR version" in text or "opset" in text:
        text += (
            "; the model was written for a newer onnxruntime: export it for an older opset, or"
            " install a newer onnxruntime for the workers"
        )
    return text


def _as_table(value: Sequence[Any]) -> Array:
    """Returns a sequence as one array. Classifiers return a dict from class to probability for each
    row: the columns are the classes in their order."""
    if value and isinstance(value[0], dict):
        classes = sorted(value[0])
        return np.array([[row[name] for name in classes] for row in value], np.float32)
    return as_array(value)
