"""Calls the methods by which estimators of scikit-learn predict and learn."""

from __future__ import annotations

import importlib
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import numpy as np

from grampus.tasks.failure import TaskFailure, one_line
from grampus.tasks.models.objects import object_array
from grampus.tasks.models.tensors import UNNAMED_OUTPUT, Array, as_array
from grampus.tasks.models.training.boosters import find_booster, is_xgboost
from grampus.tasks.models.training.steps import find_names
from grampus.tasks.wrong_input import WrongInput

#: Name of the probabilities of a classifier.
PROBABILITIES = "predict_proba"


def predict_all(
    estimator: Any,
    rows: Any,
    with_probabilities: bool,
    by_name: bool = False,
    rows_first: bool = False,
) -> dict[str, Array]:
    """Returns the results of `predict`, and of `predict_proba` if it is wanted.

    `by_name`: the rows may have more columns than the training, or another order, so each step of a
    pipeline that has recorded names gets just these columns. `rows_first`: the probabilities of
    several targets come by row, and not by target as in scikit-learn."""
    if needs_matrix(estimator):
        rows = as_matrix(estimator, rows)
    # Transforming takes most of the time, and both methods need the same result.
    if with_probabilities or by_name:
        estimator, rows = last_step(estimator), _transform(estimator, rows, by_name)
    if not with_probabilities:
        return {UNNAMED_OUTPUT: as_array(estimator.predict(rows))}
    # Code of the user may change its rows, which `predict_proba` needs as they were.
    first = rows.copy() if hasattr(rows, "copy") else rows
    classes, probabilities = as_array(estimator.predict(first)), estimator.predict_proba(rows)
    if rows_first and _is_by_target(probabilities, classes):
        probabilities = _by_row(probabilities)
    return {UNNAMED_OUTPUT: classes, PROBABILITIES: as_array(probabilities)}


def last_step(estimator: Any) -> Any:
    """Returns the step that predicts, in a pipeline or the best result of a search."""
    return _steps(estimator)[-1]


def _steps(estimator: Any) -> list[Any]:
    if _is(estimator, "model_selection._search"):
        return _steps(estimator.best_estimator_)
    if not _is(estimator, "pipeline"):
        return [estimator]
    *earlier, last = (step for _, step in estimator.steps)
    return [*(step for step in earlier if step not in (None, "passthrough")), *_steps(last)]


def _transform(estimator: Any, rows: Any, by_name: bool) -> Any:
    """Returns the rows as the last step gets them."""
    *earlier, last = _steps(estimator)
    for step in earlier:
        rows = step.transform(_columns_of(step, rows) if by_name else rows)
    return _columns_of(last, rows) if by_name else rows


def needs_matrix(estimator: Any) -> bool:
    """Returns True for a Booster of XGBoost, which takes only a DMatrix."""
    return find_booster(estimator) is estimator and is_xgboost(estimator)


def as_matrix(booster: Any, rows: Any) -> Any:
    matrix = importlib.import_module("xgboost").DMatrix
    return matrix(rows, feature_types=booster.feature_types, enable_categorical=True)


def _is_by_target(probabilities: object, classes: Array) -> bool:
    """Returns True for a list with a matrix of probabilities for each target."""
    if not isinstance(probabilities, list) or classes.shape[1:] != (len(probabilities),):
        return False
    return all(isinstance(each, np.ndarray) and each.ndim == 2 for each in probabilities)


def _by_row(targets: list[Array]) -> Array:
    if len({each.shape for each in targets}) == 1:
        return np.stack(targets, axis=1)
    return object_array(map(list, zip(*(each.tolist() for each in targets), strict=True)))


def _columns_of(step: Any, rows: Any) -> Any:
    """Returns the columns that a step has recorded. LightGBM would take any others by position."""
    names = find_names(step)
    if not names or not hasattr(rows, "columns"):
        return rows
    found = {str(each).replace(" ", "_"): each for each in rows.columns}
    found |= {str(each): each for each in rows.columns}
    if missing := [name for name in names if name not in found]:
        if find_booster(step) is None:
            return rows  # scikit-learn says whether it needs them.
        raise WrongInput(f"the table lacks the columns {', '.join(missing)}")
    return rows[[found[name] for name in names]]


def _is(estimator: Any, module: str) -> bool:
    """Returns True if the class of the estimator is in this module of scikit-learn."""
    return type(estimator).__module__.startswith(f"sklearn.{module}")


def learn_rows(
    estimator: Any,
    data: Mapping[str, Array],
    forms: Callable[[Array], Iterable[Any]],
    by_name: bool = False,
) -> None:
    """Calls `partial_fit` with the rows `x` and the targets `y`. In a pipeline, only the last step
    learns. `forms` yields the rows as the training may have had them, the likeliest first. Raises
    TaskFailure if it cannot learn, or the data does not fit."""
    learner = last_step(estimator)
    if not hasattr(learner, "partial_fit"):
        raise TaskFailure(
            f"a {type(learner).__name__} cannot be updated: it has no `partial_fit`; train it"
            " again, and register the new version"
        )
    if "x" not in data or set(data) - {"x", "y"}:
        found = ", ".join(data) or "nothing"
        raise TaskFailure(f"the data has to have the arrays x and y, not {found}")
    try:
        learner.partial_fit(_transform_any(estimator, forms(data["x"]), by_name), data.get("y"))
    except ValueError as error:
        raise TaskFailure(f"the data does not fit the model: {error}") from error


def _transform_any(estimator: Any, forms: Iterable[Any], by_name: bool) -> Any:
    """Transforms the first form that the earlier steps take. Raises ValueError."""
    errors: list[Exception] = []
    for rows in forms:
        try:
            return _transform(estimator, rows, by_name)
        except MemoryError:
            raise
        except Exception as error:  # Steps of the user can raise anything for a wrong form.
            errors.append(error)
    raise ValueError(one_line(errors[0])) from errors[0]
