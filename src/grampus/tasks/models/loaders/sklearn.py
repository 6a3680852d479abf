"""Estimators and pipelines of scikit-learn, and boosters of LightGBM and XGBoost, stored as
pickles. Opening one runs its code."""

from __future__ import annotations

import re
import sys
import traceback
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import lru_cache, partial
from itertools import chain
from pathlib import Path
from typing import Any

import cloudpickle
import numpy as np
from msgspec.structs import replace

from grampus.domain.column_types import Kind, list_columns
from grampus.domain.model import Signature, Tensor, column_names
from grampus.tasks.failure import TaskFailure, one_line
from grampus.tasks.models.loaders.estimator import PROBABILITIES, last_step, learn_rows, predict_all
from grampus.tasks.models.loaders.library_code import has_only_library_code
from grampus.tasks.models.loaders.pickles import SKOPS, load_pickle
from grampus.tasks.models.model import ModelFolder
from grampus.tasks.models.table_model import Column, TableModel, same_outputs
from grampus.tasks.models.tensors import Array, as_declared
from grampus.tasks.models.training.dict_rows import MissingKey, as_dicts
from grampus.tasks.models.training.layout import Layout
from grampus.tasks.models.training.steps import find_row_width
from grampus.tasks.wrong_input import WrongInput

#: Name of the rows that an estimator takes.
ROWS = "X"
_MAX_LABELS = 2_000
#: Errors by which scikit-learn says that a table lacks a column.
_NO_COLUMN = re.compile(r"columns are missing|seen at fit time, yet now missing|is not a column")


def _lacks_column(error: Exception) -> bool:
    """Returns True if a step has looked for a column in vain."""
    if isinstance(error, AttributeError):  # A step that wants an array fails in this way too.
        return type(error.obj).__name__ == "DataFrame" and not hasattr(np.ndarray, error.name or "")
    if isinstance(error, KeyError) and error.args and isinstance(error.args[0], str):
        *_, (frame, _) = traceback.walk_tb(error.__traceback__)
        is_pandas: bool = frame.f_globals.get("__name__", "").startswith("pandas.")
        return is_pandas or isinstance(error, MissingKey)
    return isinstance(error, ValueError) and _NO_COLUMN.search(str(error)) is not None


class SklearnModel(TableModel):
    def __init__(self, version: ModelFolder, estimator: Any = None) -> None:
        """Opens the file of the version, unless the caller has its `estimator` already."""
        manifest = version.manifest
        self._entry, self.strict = manifest.entry, manifest.strict
        self._estimator = load_pickle(version.entry) if estimator is None else estimator
        self.is_row_wise = has_only_library_code(self._estimator)
        if not hasattr(self._estimator, "predict"):
            kind = type(self._estimator).__name__
            raise TaskFailure(f"{self._entry} has a {kind}, which has no method `predict`")
        self.row_width = find_row_width(self._estimator) if self.is_row_wise else 0
        self._layout = layout = Layout(self._estimator, version)
        self._columns = lru_cache(8)(layout.columns)
        self.names, self.is_positional = layout.names, layout.is_positional
        self.signature = declared = manifest.signature
        named = declared.outputs if declared is not None else ()
        self._with_probabilities = hasattr(self._estimator, PROBABILITIES) and (
            not named or PROBABILITIES in {tensor.name for tensor in named}
        )
        inputs = declared.inputs if declared is not None else ()
        self._declared_columns = column_names(declared)
        matrix = inputs[0] if len(inputs) == 1 and len(inputs[0].shape) == 2 else None
        # A request that was given as the example fixes the types of the columns that it names.
        self.has_own_types = declared is None or (
            matrix is not None
            and matrix.name not in self.names
            and (not manifest.example or (bool(layout.recorded) and not matrix.columns))
        )
        if declared is not None and matrix is not None and self.has_own_types:
            declared = replace(declared, inputs=(replace(matrix, columns=layout.matrix_names),))
        if self.has_own_types:
            is_fixed = declared is not None and bool(manifest.example)
            self.signature = declared if is_fixed else self._own_signature(declared)
        if self.strict:
            layout.check()
        elif doubt := layout.doubt():
            print(f"warning: {self._entry} {doubt}", file=sys.stderr)

    @property
    def labels(self) -> Sequence[str | float]:
        classes = getattr(self._estimator, "classes_", None)
        if not isinstance(classes, np.ndarray) or classes.ndim != 1 or len(classes) > _MAX_LABELS:
            return ()
        return [x if type(x) in (int, float, bool) else str(x) for x in classes.tolist()]

    def columns(self, names: Sequence[str]) -> Mapping[str, Column]:
        return self._columns(tuple(names))

    def match(self, found: Sequence[str], chosen: Sequence[str] = ()) -> dict[str, str]:
        return self._layout.match(found, chosen)

    def input_names(self, columns: Sequence[str]) -> Sequence[str]:
        return [*self.match(columns).values()] if self.names else columns

    def predict(self, inputs: Mapping[str, Array]) -> dict[str, Array]:
        inputs = self.select(inputs)
        if len(inputs) == 1 and (matrix := next(iter(inputs.values()))).ndim > 1:
            if not self.names or tuple(inputs) != self.names:
                return self._predict_matrix(matrix)
        if self.names and tuple(inputs) != self.names:
            if self.signature is None and (self.strict or len(inputs) > 1):
                missing = ", ".join(
                    name for name in self.input_names([*inputs]) if name not in inputs
                )
                wanted = ", ".join(self.names)
                raise WrongInput(f"the model takes the columns {wanted}; missing: {missing}")
            # The example has given the inputs other names, and their order.
            found = as_declared(self.signature, inputs)
            order = [each.name for each in self.signature.inputs] if self.signature else found
            return self._predict_matrix(np.column_stack([found[name] for name in order]))
        if not self.names:
            inputs = {own: inputs[name] for own, name in self.match([*inputs]).items()}
        outputs = self._predict_columns(inputs)
        is_by_name = self.names or self._layout.dicts.is_first
        if self.strict and not is_by_name and not self.is_positional and len(inputs) > 1:
            self._check_order(inputs, outputs)
        return outputs

    def learn(self, data: Mapping[str, Array]) -> None:
        learn_rows(self._estimator, data, self._training_forms, self._steps_take_names)

    def save(self, files: Path) -> None:
        path = files / self._entry
        if path.suffix == SKOPS:
            from grampus.tasks.models.loaders.skops_file import dump_skops

            path.write_bytes(dump_skops(self._estimator))
        else:
            path.write_bytes(cloudpickle.dumps(self._estimator, protocol=5))

    @property
    def _steps_take_names(self) -> bool:
        return self._layout.takes_frame and not self._layout.recorded

    def _training_forms(self, rows: Array) -> Iterator[Any]:
        """Yields new rows in the forms that a prediction would try. Their columns are in the order
        that the version declares, or else in that of the training."""
        layout = self._layout
        if last_step(self._estimator) is self._estimator or rows.ndim > 2:
            yield self._labeled(rows)
            return
        columns = rows.reshape(len(rows), -1).T
        names = self._declared_columns or layout.matrix_names
        if layout.is_positional:
            names = tuple(map(str, range(len(columns))))
        if len(names) != len(columns):
            cure = list_columns(names) or "unknown: add the model with --example or --columns"
            raise TaskFailure(f"the data has {len(columns)} columns, and the model's are {cure}")
        inputs = self.select(dict(zip(names, columns, strict=True)))
        if layout.dicts.is_used:
            gaps = layout.dicts.number_gaps(inputs) if layout.dicts.expects_nan else ()
            yield as_dicts(inputs, gaps)
        yield from self._forms(inputs)

    def _predict(self, rows: Any) -> dict[str, Array]:
        by_name = self._steps_take_names
        return predict_all(self._estimator, rows, self._with_probabilities, by_name, self.strict)

    def _predict_matrix(self, matrix: Array) -> dict[str, Array]:
        """Predicts rows that have their values in the order of the training."""
        layout = self._layout
        if self.strict and layout.width and matrix.ndim == 2 and matrix.shape[1] != layout.width:
            raise WrongInput(f"the model takes {layout.width} columns, not {matrix.shape[1]}")
        if layout.dicts.is_first:
            if matrix.shape[1:] != (len(self.names),):
                raise WrongInput("the model takes columns by name: send each row as an object")
            return self._predict_columns(dict(zip(self.names, matrix.T, strict=True)))
        if matrix.ndim != 2 or matrix.shape[1] != len(self.names):
            return self._predict(matrix)
        columns = self.columns(self.names).values()
        is_numeric = matrix.dtype.kind != "O"
        if is_numeric and any(column.order for column in columns):
            if self.strict:
                raise WrongInput(
                    "in a matrix, a number can be a category or its code: pass the columns by"
                    f" name ({', '.join(self.names)})"
                )
        elif not is_numeric or any(each.categories or each.dtype for each in columns):
            named = dict(zip(layout.matrix_names, matrix.T, strict=True))
            return self._predict_columns({name: named[name] for name in self.names})
        return self._predict(self._labeled(matrix))

    def _predict_columns(self, inputs: Mapping[str, Array]) -> dict[str, Array]:
        """Predicts with the first form of the rows that the estimator takes."""
        errors: list[Exception] = []
        if self._layout.dicts.is_first and any(map(len, inputs.values())):
            return self._predict_dicts(inputs)
        tries: Iterator[Callable[[], dict[str, Array]]]
        tries = (partial(self._predict, rows) for rows in self._forms(inputs))
        if self._layout.dicts.is_used:  # An earlier step takes either dicts or a table.
            tries = chain([partial(self._predict_dicts, inputs)], tries)
        try:
            for predict in tries:
                try:
                    return predict()
                except MemoryError:
                    raise
                except Exception as error:  # Steps of the user can raise anything for a wrong form.
                    errors.append(error)
        except ModuleNotFoundError:  # Only a table needs pandas.
            if not self._layout.dicts.is_used:
                raise
        if self.strict and not any(map(len, inputs.values())):
            raise WrongInput("the model needs at least one row") from errors[0]
        # Later forms are only guesses, in which a step may well miss its columns.
        likely = errors[: 1 + self._layout.dicts.is_used]
        if not self.names and (lacking := next(filter(_lacks_column, likely), None)):
            raise WrongInput(
                f"the model can't find a column among {list_columns(inputs)}: {one_line(lacking)}"
            ) from lacking
        raise errors[0]

    def _predict_dicts(self, inputs: Mapping[str, Array]) -> dict[str, Array]:
        """A missing number may have been NaN in the training, or a key that was left out."""
        dicts = self._layout.dicts
        dicts.check(inputs, is_named=bool(self.names))
        gaps = dicts.number_gaps(inputs)
        if not gaps or dicts.expects_nan:
            return self._predict(as_dicts(inputs, gaps))
        try:
            with_nan = self._predict(as_dicts(inputs, gaps))
        except ValueError:  # Most estimators refuse NaN.
            return self._predict(as_dicts(inputs))
        if not same_outputs(with_nan, self._predict(as_dicts(inputs))):
            raise WrongInput(
                f"the model can read a missing {gaps[0]!r} as 0 or as NaN, and the predictions"
                " differ: pass 0, or put an imputer into the pipeline"
            )
        return with_nan

    def _forms(self, inputs: Mapping[str, Array]) -> Iterator[Any]:
        """Yields the rows in the forms that the training may have had, the likeliest first."""
        layout, arrays = self._layout, [*inputs.values()]
        columns = self.columns([*inputs])
        # Without pandas, which a model that was trained on an array does not bring.
        is_plain = all(
            array.dtype.kind in "biuf" and column.kind in (Kind.NUMBER, Kind.UNKNOWN, Kind.UNUSED)
            for array, column in zip(arrays, columns.values(), strict=True)
        )
        if not layout.takes_frame:
            if len(arrays) == 1 and not layout.width:
                yield arrays[0]  # A vectorizer takes a list of texts.
            if is_plain or any(array.shape[1:] not in ((), (1,)) for array in arrays):
                yield np.column_stack(arrays)
        try:
            from grampus.tasks.models.training import frames
        except ModuleNotFoundError:
            if layout.takes_frame:
                raise
            yield np.column_stack(arrays)
            return

        def frame() -> Any:  # A new one each time, because a step of the user may change it.
            found = frames.make_frame(inputs, columns, self.strict)
            return found.set_axis(layout.recorded, axis=1) if layout.is_relabeled else found

        if not layout.takes_frame and not is_plain:
            yield frame().to_numpy()
        yield frame()
        if not layout.is_relabeled:
            yield from frames.other_frames(frame(), columns)
            if self.strict:
                frames.check_unknown_times(frame(), columns)
        if not layout.recorded and len(arrays) == 1:
            yield frame().iloc[:, 0]
        if self.names and layout.takes_frame and not layout.recorded:
            yield frame().to_numpy()

    def _check_order(self, inputs: Mapping[str, Array], outputs: Mapping[str, Array]) -> None:
        """Raises WrongInput if a step of the user, which has recorded no names, takes its columns
        by position."""
        first, *others = inputs
        try:
            rotated = self._predict_columns({name: inputs[name] for name in (*others, first)})
        except Exception:  # A step that takes its columns by name would not fail.
            rotated = {}
        if not same_outputs(outputs, rotated):
            raise WrongInput(
                "the predictions depend on the order of the columns, which the model does not"
                " record: add it with --columns a,b,c in training order"
            )

    def _own_signature(self, declared: Signature | None) -> Signature | None:
        """Returns a matrix of numbers if the model takes one."""
        if declared is None and self._layout.width:
            declared = Signature((Tensor(ROWS, "FP64", (-1, self._layout.width), self.names),))
        if self._layout.dicts.is_used:
            return None
        names = self.names or [*map(str, range(self._layout.width))]
        columns = self.columns(names).values()
        kinds = {Kind.CATEGORY if column.order else column.kind for column in columns}
        if self.strict and kinds & {Kind.TEXT, Kind.TIME, Kind.CATEGORY}:
            return None
        if self.strict and Kind.UNKNOWN in kinds and self._layout.takes_frame:
            return None  # Requests are then never merged, which could change what own steps do.
        if not self._layout.takes_frame and Kind.TEXT not in kinds:
            return declared
        zeros = np.zeros((1, len(names)))
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            try:
                self._predict(self._labeled(zeros))
                self._predict_matrix(zeros)
            except ModuleNotFoundError:
                raise  # Without this module, such as pandas, each prediction would fail.
            except Exception:
                return None
        return declared

    def _labeled(self, rows: Array) -> Any:
        """Returns a matrix with the names of its columns, without which scikit-learn warns."""
        layout = self._layout
        if not layout.recorded or rows.ndim != 2 or rows.shape[1] != len(layout.recorded):
            return rows
        import pandas as pd

        if layout.is_relabeled:
            return pd.DataFrame(rows, columns=list(layout.recorded))
        frame: Any = pd.DataFrame(rows, columns=list(layout.matrix_names))
        return frame if layout.matrix_names == layout.recorded else frame[list(layout.recorded)]
