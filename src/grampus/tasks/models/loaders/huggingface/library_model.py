"""What all Hugging Face models share: inputs and params that depend on the task."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Mapping
from typing import Any

from grampus.domain.huggingface import TEXT_PAIR, OtherInput, describe_task, signature_for
from grampus.domain.model import Signature, Tensor
from grampus.tasks.models.loaders.huggingface.cells import Pair
from grampus.tasks.models.loaders.huggingface.params import PARAMS, read_params
from grampus.tasks.models.model import Model
from grampus.tasks.models.tensors import Array, check_inputs


class LibraryModel(Model):
    tests_itself = True
    why_on_cpu = (
        "PyTorch can't use that GPU. Add the model with --env and a build of torch that matches the"
        " worker's driver"
    )

    def __init__(self, task: str, takes: OtherInput = None) -> None:
        self.task = task
        self._kind = describe_task(task, takes)
        self.signature = self._listed = signature_for(task, takes)
        self.param_names = frozenset(PARAMS.get(task, ()))
        self._input = self._kind.takes
        self.file_inputs = frozenset({self._input} - {"text"})
        if task == "text-classification":
            names = (self._input, TEXT_PAIR)
            self.signature = Signature(tuple(Tensor(name, "BYTES", (-1,)) for name in names))
            self.optional_inputs = frozenset({TEXT_PAIR})
        self.misplaced_columns = frozenset({TEXT_PAIR}) - self.optional_inputs - {*self._kind.pair}

    @property
    def listed_signature(self) -> Signature | None:
        return self._listed

    def predict(self, inputs: Mapping[str, Array]) -> dict[str, Array]:
        return self.predict_with(inputs, self.params)

    def predict_with(
        self, inputs: Mapping[str, Array], params: Mapping[str, object] | None
    ) -> dict[str, Array]:
        self.check_params(params or ())
        check_inputs(self.signature, inputs, self.optional_inputs)
        first, second = self._kind.pair or (self._input, TEXT_PAIR)
        cells = inputs[first].ravel().tolist()
        if second in inputs:
            cells = [*map(Pair, cells, inputs[second].ravel().tolist())]
        return self._predict(cells, self._read_params(params or {}))

    def _read_params(self, params: Mapping[str, object]) -> dict[str, Any]:
        return read_params(self.task, params)

    @abstractmethod
    def _predict(self, cells: list[object], params: dict[str, Any]) -> dict[str, Array]:
        """Returns the outputs for the cells of the input, of which there may be none."""
