"""Opens a folder of MLflow as `pyfunc`, which runs its code, and calls the model."""

from __future__ import annotations

import functools
import os
import traceback
import warnings
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import cloudpickle

from grampus.system.yaml_limits import load_yaml
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.loaders.estimator import as_matrix, needs_matrix
from grampus.tasks.models.mlflow_paths import outside_paths
from grampus.tasks.models.mlflow_signature import MLMODEL
from grampus.tasks.models.model import ModelFolder, missing_library
from grampus.tasks.wrong_input import WrongInput

# MLflow reports its use to its makers. Users may set this to false.
os.environ.setdefault("MLFLOW_DISABLE_TELEMETRY", "true")
with warnings.catch_warnings():
    # MLflow warns at its import about versions of other libraries.
    warnings.simplefilter("ignore")
    import mlflow.pyfunc
    from mlflow.exceptions import MlflowException

#: Where the wrappers of MLflow keep the estimator, by the module that opens it.
_ESTIMATORS = {
    "mlflow.sklearn": "sklearn_model",
    "mlflow.lightgbm": "lgb_model",
    "mlflow.xgboost": "xgb_model",
}
_MAX_REASON = 600


class Pyfunc:
    def __init__(self, version: ModelFolder) -> None:
        entry = version.entry
        #: The folder with `MLmodel`, relative to the files of the model.
        self._folder = Path(version.manifest.entry)
        if entry.name == MLMODEL:
            entry, self._folder = entry.parent, self._folder.parent
        _check_paths(version)
        try:
            self._model: Any = mlflow.pyfunc.load_model(str(entry))
        except ModuleNotFoundError as error:
            failure = missing_library(error.name, "this model (mlflow)")
            raise TaskFailure(
                f"{failure}. If it's a module of your own, add the model in the folder that has it,"
                " or save the model with `code_paths`",
                failure.names,
            ) from error
        #: The content of `MLmodel`.
        self.document: dict[str, Any] = load_yaml((entry / MLMODEL).read_bytes())
        self.metadata = self._model.metadata
        self.loader: str = self.document["flavors"]["python_function"].get("loader_module", "")
        #: Whether a flavor of MLflow opens it, and no code of the user.
        self.is_of_library = self.loader.startswith("mlflow.") and ".pyfunc" not in self.loader
        #: Whether the signature comes from a type hint. Then the model takes plain lists.
        self.has_type_hint = bool(self.document.get("is_signature_from_type_hint"))
        #: The model of scikit-learn, LightGBM or XGBoost in it, or None.
        self.estimator: Any = None
        if self.loader in _ESTIMATORS:
            wrapper = self._model._model_impl
            self.estimator = getattr(wrapper, _ESTIMATORS[self.loader], wrapper)
        if needs_matrix(self.estimator) and "c" in (self.estimator.feature_types or ()):
            self._model._predict_fn = self._predict_categories
        # MLflow has params since 2.6.
        params = getattr(self.metadata, "get_params_schema", lambda: None)()
        specs = params.params if params else ()
        self.param_names = frozenset(each.name for each in specs)
        #: The params whose value is one text.
        self.text_params = frozenset(
            each.name
            for each in specs
            if each.shape is None and getattr(each.dtype, "name", "") in ("string", "datetime")
        )

    def predict(self, data: Any, params: Mapping[str, object] | None = None) -> Any:
        """Returns what the model returns. Raises WrongInput if MLflow refuses the data before the
        model gets it, and every exception of the model."""
        try:
            return self._model.predict(data, **({"params": dict(params)} if params else {}))
        except MlflowException as error:
            _, *frames = traceback.walk_tb(error.__traceback__)
            modules = {frame.f_globals.get("__name__", "").partition(".")[0] for frame, _ in frames}
            if modules - {"mlflow", "contextlib"}:
                raise
            raise WrongInput(reason(error)) from None

    def convert_with(self, convert: Callable[[Any], Any]) -> None:
        """Makes the data pass through this function after MLflow has enforced the signature."""
        predict = self._model._predict_fn

        @functools.wraps(predict)  # MLflow passes params only to a function that names them.
        def converted(data: Any, **more: Any) -> Any:
            return predict(convert(data), **more)

        self._model._predict_fn = converted

    def _predict_categories(self, data: Any, params: Mapping[str, object] | None = None) -> Any:
        """Calls a Booster of XGBoost, for which MLflow makes a matrix that refuses categories."""
        return self.estimator.predict(as_matrix(self.estimator, data), **(params or {}))

    def predict_exact(self, table: Any) -> Any:
        """Like `predict`, for a table that has exactly the columns and types of the signature.
        Enforcing them again would add an eighth to the time of a pipeline for one row."""
        return getattr(self._model, "_predict_fn", self._model.predict)(table)

    def updatable_estimator(self) -> Any:
        """Returns the estimator of scikit-learn in the model. Raises TaskFailure if it has none."""
        if self.loader != "mlflow.sklearn":
            raise TaskFailure(
                "only scikit-learn MLflow models can be updated: train it again, and register the"
                " new version"
            )
        return self.estimator

    def save(self, files: Path) -> None:
        """Writes the estimator into a copy of the model's files."""
        estimator, flavor = self.updatable_estimator(), self.document["flavors"]["sklearn"]
        path = files / self._folder / flavor["pickled_model"]
        if flavor.get("serialization_format") == "skops":
            from grampus.tasks.models.loaders.skops_file import dump_skops

            path.write_bytes(dump_skops(estimator))
        else:
            path.write_bytes(cloudpickle.dumps(estimator, protocol=5))


def reason(error: Exception) -> str:
    """Returns why MLflow refuses data, without the copy of the data in its message."""
    text = str(getattr(error, "message", error))
    if text.startswith("Failed to enforce schema of data '"):
        text = text.partition("'. Error: ")[2] or text
    if len(text) > _MAX_REASON:
        text = f"{text[: _MAX_REASON // 2]} … {text[-_MAX_REASON // 2 :]}"
    return f"MLflow refuses the inputs: {text}"


def _check_paths(version: ModelFolder) -> None:
    """Raises TaskFailure if a file `MLmodel` names others outside of its folder. MLflow would open
    them, but their hashes are not those of the version."""
    for file in version.manifest.files:
        if file.path.rpartition("/")[2] != MLMODEL:
            continue
        for field, path in outside_paths(load_yaml((version.files / file.path).read_bytes())):
            raise TaskFailure(
                f"{file.path}: {field} is outside of the folder of the model: {path!r}; copy that"
                " file into the folder, write its path there, and register the model again"
            )
