"""Passes rows as dicts to a pipeline that has a `DictVectorizer`, or hashes dicts."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from grampus.domain.column_types import Kind, list_columns
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.tasks.models.table_model import Column
from grampus.tasks.models.tensors import Array
from grampus.tasks.wrong_input import WrongInput

#: If a request lacks more keys than these, they are a vocabulary, of which any row has only a few.
_MAX_LACKING = 50


class MissingKey(KeyError):
    """A step has asked a row for a key that the request doesn't have."""


class _Row(dict[str, Any]):
    def __missing__(self, key: str) -> Any:
        raise MissingKey(key)


class DictRows:
    """What the vectorizer of a pipeline has recorded."""

    def __init__(self, estimator: Any) -> None:
        steps = [*_steps(estimator)]
        vectorizer = next(filter(_takes_dicts, steps), None)
        self.is_used = vectorizer is not None
        #: True if the vectorizer gets the rows as they are, so that its keys are the columns.
        self.is_first = self.is_used and vectorizer is steps[0]
        #: Whether an imputer shows that the training had NaN, instead of keys that were left out.
        self.expects_nan = any(hasattr(step, "statistics_") for step in steps)
        self.keys = _read_keys(vectorizer) if self.is_first else {}

    def check(self, inputs: Mapping[str, Array], is_named: bool) -> None:
        """Raises WrongInput for what the vectorizer would ignore. Rows may leave out keys, or have
        further ones. Both at once look like a wrong name, unless the columns are `is_named`."""
        lacking = [name for name in self.keys if name not in inputs]
        unknown = [name for name in inputs if name not in self.keys]
        if unknown and 0 < len(lacking) <= _MAX_LACKING and not is_named:
            raise WrongInput(
                f"the table lacks the columns {list_columns(lacking)}"
                f"{did_you_mean(lacking[0], unknown)}, and the model doesn't know"
                f" {list_columns(unknown)}. If those have no values, pass them as empty columns"
            )
        for name, column in self.keys.items():
            for value in inputs[name].tolist() if name in inputs else ():
                if column.kind is Kind.NUMBER and isinstance(value, str):
                    raise WrongInput(f"the column {name!r} takes numbers, not {value[:80]!r}")
                if column.kind is Kind.TEXT and isinstance(value, int | float) and value == value:
                    raise WrongInput(f"the column {name!r} takes text, not {value!r}")

    def number_gaps(self, inputs: Mapping[str, Array]) -> list[str]:
        """Returns the columns with missing values that the model may have had as NaN."""
        return [
            name
            for name, values in inputs.items()
            if (name in self.keys or not self.keys)
            and self.keys.get(name, Column()).kind is not Kind.TEXT
            and any(map(_is_missing, values.tolist()))
        ]


def as_dicts(inputs: Mapping[str, Array], with_nan: Collection[str] = ()) -> list[dict[str, Any]]:
    """A missing value is left out of its row, except in the columns `with_nan`."""
    return [
        _Row(
            (name, float("nan") if _is_missing(value) else value)
            for name, value in zip(inputs, values, strict=True)
            if name in with_nan or not _is_missing(value)
        )
        for values in zip(*(each.tolist() for each in inputs.values()), strict=True)
    ]


def _steps(step: Any) -> Iterator[Any]:
    step = getattr(step, "best_estimator_", step)
    if isinstance(inner := getattr(step, "steps", None), list):
        for _, each in inner:
            yield from _steps(each)
    else:
        yield step


def _takes_dicts(step: Any) -> bool:
    classes = {each.__name__ for each in type(step).__mro__}
    return "DictVectorizer" in classes or ("FeatureHasher" in classes and step.input_type == "dict")


def _read_keys(vectorizer: Any) -> dict[str, Column]:
    """A text has a feature `city=Oslo` for each value, and a number one for its key."""
    numbers, texts = dict[str, None](), dict[str, set[str]]()
    for feature in map(str, getattr(vectorizer, "feature_names_", ())):
        key, separator, value = feature.partition(vectorizer.separator)
        if separator:
            texts.setdefault(key, set()).add(value)
        else:
            numbers[key] = None
    return dict.fromkeys(numbers, Column(Kind.NUMBER)) | {
        key: Column(Kind.UNKNOWN if key in numbers else Kind.TEXT, frozenset(values))
        for key, values in texts.items()
    }


def _is_missing(value: object) -> bool:
    return value is None or (isinstance(value, float) and value != value)
