"""The columns of a model's training, as an example table or the user declares them."""

from __future__ import annotations

import re
from collections.abc import Collection
from enum import StrEnum

from msgspec import Struct

from grampus.domain.model import Manifest

#: Path of the `ColumnTypes` in a version. They are a file because released clients and workers
#: refuse a manifest with a field that they do not know.
COLUMNS_PATH = "grampus/columns.json"
_BY_POSITION = "takes the columns of a request by position, so their order changes the predictions"
_NAME_THEM = "To prevent that, add it again with --columns"
#: The first words of the packages whose estimators take a matrix.
_ESTIMATORS = ("scikit", "lightgbm", "xgboost")


class Kind(StrEnum):
    """What a column had in the training."""

    NUMBER = "number"
    TEXT = "text"
    BOOL = "boolean"
    TIME = "datetime"
    #: A `category` of pandas whose values are not known.
    CATEGORY = "category"
    #: The content of a file, as bytes. Only a callable has such columns.
    FILE = "file"
    #: The model needs the column, but ignores its values.
    UNUSED = "unused"
    #: Nothing is known about it, for example because code of the user reads it.
    UNKNOWN = "unknown"


class ColumnType(Struct, frozen=True, omit_defaults=True):
    name: str
    kind: Kind = Kind.UNKNOWN
    #: The exact type in pandas, such as `Int64` or `datetime64[us, Europe/Oslo]`; `date` for dates
    #: of Python. "" if it is not known.
    dtype: str = ""
    #: The values of a `category`, in their order.
    categories: tuple[str | bool | int | float, ...] = ()
    ordered: bool = False
    #: True if the kind was inferred from a CSV file, which has no types.
    inferred: bool = False


class ColumnTypes(Struct, frozen=True, omit_defaults=True):
    columns: tuple[ColumnType, ...] = ()
    #: True if the columns are those of a whole table, in its order.
    is_table: bool = False
    #: True if the user has also said that the model takes all of them.
    is_exact: bool = False


def list_columns(names: Collection[str], most: int = 30) -> str:
    """Returns the names for a message; of a wide table only the first ones."""
    more = f" and {len(names) - most} more" if len(names) > most else ""
    return ", ".join([*names][:most]) + more


def describe_guess(manifest: Manifest) -> str:
    """Returns what has to be guessed about the columns of a version that is not strict, and how to
    fix it, as the end of a sentence; or ""."""
    paths = [file.path for file in manifest.files]
    if manifest.strict or COLUMNS_PATH in paths:
        return ""
    inputs = () if manifest.signature is None else manifest.signature.inputs
    if any(each.columns or len(each.shape) == 1 for each in inputs):
        return ""
    is_pickle = manifest.format == "sklearn"
    if not is_pickle and inputs:
        is_matrix = len(inputs) == 1 and len(inputs[0].shape) == 2 and inputs[0].shape[1] > 1
        return f"{_BY_POSITION}. {_NAME_THEM}" if is_matrix else ""
    # A pickle requires pandas if its estimator has recorded the names of its columns. For a folder
    # of MLflow, which always requires it, that can't be seen.
    packages = {re.split(r"[^a-z]", line, maxsplit=1)[0] for line in manifest.requires}
    is_folder = manifest.format == "mlflow" and not packages.isdisjoint(_ESTIMATORS)
    if is_folder or (is_pickle and "pandas" not in packages):
        return f"{_BY_POSITION} if it was trained without column names. {_NAME_THEM}"
    if is_pickle and not inputs and any(path.endswith(".py") for path in paths):
        return (
            "has your own code, so the types of its columns in a CSV file are a guess. To declare"
            " them, add it again with --example and a Parquet file of training rows"
        )
    return ""
