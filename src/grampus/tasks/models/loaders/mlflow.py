"""Models in the format of MLflow. MLflow enforces their signature, and calls them."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from msgspec.structs import replace

from grampus.domain.model import Signature
from grampus.tasks.models.loaders import mlflow_tables as tables
from grampus.tasks.models.loaders.estimator import learn_rows
from grampus.tasks.models.loaders.library_code import has_only_library_code
from grampus.tasks.models.loaders.mlflow_training import Training
from grampus.tasks.models.loaders.pyfunc import Pyfunc
from grampus.tasks.models.loaders.sklearn import SklearnModel
from grampus.tasks.models.mlflow_signature import TENSOR, read_signature, read_specs
from grampus.tasks.models.model import Model, ModelFolder
from grampus.tasks.models.objects import object_array
from grampus.tasks.models.table_model import BOOLEANS, MISSING, Column, text_reader
from grampus.tasks.models.tensors import DTYPES, Array, as_declared, as_outputs
from grampus.tasks.wrong_input import WrongInput

_MISSING = frozenset((None, *MISSING))
_PLAIN = ("boolean", "integer", "long", "float", "double", "string")


def open_mlflow(version: ModelFolder) -> Model:
    pyfunc = Pyfunc(version)
    if pyfunc.estimator is not None and pyfunc.metadata.get_input_schema() is None:
        return MlflowEstimator(version, pyfunc)
    return MlflowModel(version, pyfunc)


class MlflowModel(Model):
    def __init__(self, version: ModelFolder, pyfunc: Pyfunc) -> None:
        self.pyfunc, self.strict = pyfunc, version.manifest.strict
        written = pyfunc.document.get("signature")
        #: The columns or tensors of MLflow's signature; () if it has none.
        self.specs = read_specs(written, "input")
        self.takes_tensors = any(each.kind == TENSOR for each in self.specs)
        self._by_name = {each.tensor.name: each for each in self.specs}
        self.param_names = pyfunc.param_names
        self.optional_inputs = frozenset(n for n, s in self._by_name.items() if not s.is_required)
        self.json_inputs = frozenset(n for n, s in self._by_name.items() if tables.takes_json(s))
        self.signature = self._relaxed(version.manifest.signature or read_signature(written))
        example = pyfunc.document.get("saved_input_example_info") or {}
        self._takes_array = example.get("type") in ("ndarray", "json_object")
        #: What the estimator knows about its columns of texts.
        self.known_texts: dict[str, Column] = {}
        if pyfunc.estimator is not None:
            training = Training(pyfunc.estimator, self.specs)
            pyfunc.convert_with(training.restore)
            known = training.columns.items()
            self.known_texts = {n: each for n, each in known if self._by_name[n].kind == "string"}
        self._missing = {name: each.missing for name, each in self.known_texts.items()}
        #: The types of the inputs that need no enforcement by MLflow; {} if all of them do.
        self._exact: dict[str, np.dtype[Any]] = {}
        is_plain = all(each.kind in _PLAIN and each.is_named for each in self.specs)
        if is_plain and pyfunc.estimator is not None and not self.param_names:
            self._exact = {name: DTYPES[s.tensor.datatype] for name, s in self._by_name.items()}
        #: Whether the last result was one array, which can be divided among requests.
        self.returns_array = False
        if any(each.kind == "datetime" or tables.takes_json(each) for each in self.specs):
            self.is_row_wise = False  # pandas would find their types from the rows of others.
        elif pyfunc.estimator is not None:
            self.is_row_wise = has_only_library_code(pyfunc.estimator)
        elif not self.takes_tensors or not pyfunc.is_of_library:
            self.is_row_wise = False  # Such code expects one request, as in MLflow's server.

    def predict(self, inputs: Mapping[str, Array]) -> dict[str, Array]:
        return self.predict_with(inputs, self.params)

    def predict_with(
        self, inputs: Mapping[str, Array], params: Mapping[str, object] | None
    ) -> dict[str, Array]:
        self.check_params(params or ())
        typed = {name: self._param(name, value) for name, value in (params or {}).items()}
        is_exact = bool(self._exact) and self._exact == {n: a.dtype for n, a in inputs.items()}
        return as_outputs(self.call(self.as_given(inputs), typed, is_exact), self.signature)

    def call(self, data: Any, params: Mapping[str, object] | None, is_exact: bool = False) -> Any:
        """Returns what the model returns for data in a form that MLflow takes."""
        result = self.pyfunc.predict_exact(data) if is_exact else self.pyfunc.predict(data, params)
        self.returns_array = type(result) is np.ndarray and result.dtype.kind in "biufUO"
        return result

    def with_known_gaps(self, data: Any) -> Any:
        """Returns what MLflow has parsed, with missing texts as the estimator had them."""
        for name, missing in self._missing.items():
            if isinstance(data, pd.DataFrame | dict) and name in data and np.ndim(data[name]) == 1:
                data[name] = tables.with_gaps(data[name], missing)
        return data

    def as_given(self, inputs: Mapping[str, Array]) -> Any:
        """Returns the inputs in the form that the model was saved with. Raises WrongInput."""
        if self.takes_tensors:
            found = as_declared(self.signature, inputs)
            for name, spec in self._by_name.items():
                if name in found and found[name].dtype.kind == "O" and spec.text_type:
                    found[name] = tables.with_fixed_width(found[name], spec.text_type)
            return found if self.specs[0].is_named else next(iter(found.values()))
        if self.specs:
            table = tables.make_table(inputs, self.specs, self._missing, self.strict)
            if not self.specs[0].is_field:
                return table
            records = tables.as_records(table)
            return records if self.pyfunc.has_type_hint else pd.DataFrame({0: records})
        inputs = as_declared(self.signature, inputs)
        if len(inputs) == 1:
            (array,) = inputs.values()
            if array.ndim > 1 or self._takes_array:
                return array
        if any(each.size != len(each) for each in inputs.values()):
            return dict(inputs)
        return pd.DataFrame({n: tables.with_gaps(each.reshape(-1)) for n, each in inputs.items()})

    @property
    def upload_inputs(self) -> Sequence[str]:
        return [name for name, spec in self._by_name.items() if spec.kind == "binary"]

    def read_cells(self, name: str, texts: Array) -> Array:
        spec = self._by_name.get(name)
        if spec is None or spec.kind == TENSOR:
            return texts
        if spec.kind == "binary":
            try:
                return object_array(tables.from_base64(each) if each else None for each in texts)
            except ValueError:
                raise WrongInput(f"the binary column {name!r} has to be base64 in CSV") from None
        if name in self.known_texts:
            read = text_reader(self.known_texts[name])
            return object_array(read(each or "") for each in texts)
        if spec.is_required and self.pyfunc.estimator is None:
            if not self.strict:
                return texts  # The code of this version may rely on empty texts.
            if spec.kind == "string":  # It is free text, in which `NA` is a word.
                return object_array(each or None for each in texts) if spec.is_named else texts
        return object_array(None if each in _MISSING else each for each in texts)

    def learn(self, data: Mapping[str, Array]) -> None:
        learn_rows(self.pyfunc.updatable_estimator(), data, lambda rows: [self._table(rows)])

    def save(self, files: Path) -> None:
        self.pyfunc.save(files)

    def _param(self, name: str, value: object) -> object:
        """Returns the value of a param. A command line has only texts, and V2 has no lists."""
        if not isinstance(value, str) or name in self.pyfunc.text_params:
            return value
        try:
            return BOOLEANS[value] if value in BOOLEANS else json.loads(value)
        except (ValueError, RecursionError):
            return value  # MLflow says what the param takes.

    def _relaxed(self, signature: Signature | None) -> Signature | None:
        """Returns the signature without type and shape for the inputs that only MLflow checks."""
        if signature is None:
            return None
        inputs = (
            replace(each, datatype="", shape=()) if each.name in self.json_inputs else each
            for each in signature.inputs
        )
        return replace(signature, inputs=tuple(inputs))

    def _table(self, rows: Array) -> Any:
        names = [each.tensor.name for each in self.specs if each.is_named]
        if self.takes_tensors or len(names) != rows.shape[1]:
            return np.asarray(rows)
        return pd.DataFrame(rows, columns=names).infer_objects()


class MlflowEstimator(SklearnModel):
    """A model of scikit-learn, LightGBM or XGBoost without a signature. MLflow would pass it any
    columns in any order, so their names and types come from what the estimator has recorded."""

    def __init__(self, version: ModelFolder, pyfunc: Pyfunc) -> None:
        self._pyfunc = pyfunc
        super().__init__(version, pyfunc.estimator)
        if not self.strict:
            self.signature = version.manifest.signature  # Requests may give any name to a matrix.

    def learn(self, data: Mapping[str, Array]) -> None:
        self._pyfunc.updatable_estimator()
        super().learn(data)

    def save(self, files: Path) -> None:
        self._pyfunc.save(files)

    def _predict(self, rows: Any) -> dict[str, Array]:
        return as_outputs(self._pyfunc.predict(rows), None)
