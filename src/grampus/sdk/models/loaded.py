"""A model that a program has loaded."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from grampus.domain.model import Manifest, ModelFormat
from grampus.sdk.models.formats.model_packages import find_other_release
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.model import Model
from grampus.tasks.models.tensors import Array, as_input, with_keys_as_outputs
from grampus.tasks.wrong_input import WrongInput


def refuse_other_releases(manifest: Manifest) -> None:
    """Raises TaskFailure if the packages here could change the model's answers."""
    if manifest.format in (ModelFormat.ONNX, ModelFormat.HUGGINGFACE):
        return
    if other := find_other_release(manifest.requires):
        pin, here = other
        raise TaskFailure(
            f"it was made with {pin}, but this Python has {here}, so it may answer differently."
            f" Install {pin}, or add that to your task's `requires`. Services and `model score`"
            " install it for you. To load the model anyway, pass check_packages=False"
        )


class LoadedModel:
    """Takes the same inputs as `models.predict`, and returns the same outputs."""

    #: True if the model takes the columns of a table in the types of its training.
    has_own_types: bool = False

    def __init__(self, model: Model) -> None:
        self._model = model
        self.signature = model.listed_signature
        self.has_own_types = getattr(model, "has_own_types", False)
        self.param_names = model.param_names
        tensors = model.signature.inputs if model.signature is not None else ()
        self._datatypes = {each.name: each.datatype for each in tensors}

    def predict(
        self, inputs: Mapping[str, Any], *, params: Mapping[str, object] | None = None
    ) -> dict[str, Array]:
        """Returns the outputs by name as arrays of numpy.

        `inputs`: a DataFrame, or arrays and lists by name. `params`: those of a model of MLflow.
        Raises WrongInput, and every exception of the model."""
        if hasattr(inputs, "dtypes"):
            # As in `model score`, a table may have more columns than the model takes.
            inputs = self._model.without_unused({str(name): each for name, each in inputs.items()})
        arrays = {name: self._as_array(name, value) for name, value in inputs.items()}
        outputs = self._model.predict_with(arrays, params)
        return dict(with_keys_as_outputs(outputs)) if self._model.strict else outputs

    def input_names(self, columns: Sequence[str]) -> Sequence[str]:
        return self._model.input_names(columns)

    def learn(self, data: Mapping[str, Array]) -> None:
        self._model.learn(data)

    def save(self, files: Path) -> None:
        self._model.save(files)

    def _as_array(self, name: str, value: Any) -> Any:
        is_untyped = not self._datatypes.get(name) and name not in self._model.json_inputs
        if is_untyped and not self._model.strict and not hasattr(value, "to_numpy"):
            return value  # Programs may pass anything to a function of an earlier release.
        if is_untyped and getattr(getattr(value, "dtype", None), "kind", "") == "M":
            return value.to_numpy() if hasattr(value, "to_numpy") else value
        try:
            return as_input(value, self._datatypes.get(name, ""))
        except (TypeError, ValueError) as error:
            raise WrongInput(f"the input {name!r} is not an array: {error}") from error
