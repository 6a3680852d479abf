"""Joins what an estimator has recorded about its columns with what the user has declared."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from grampus.domain.column_types import COLUMNS_PATH, ColumnType, ColumnTypes, Kind, list_columns
from grampus.domain.model import Signature
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.model import ModelFolder
from grampus.tasks.models.table_model import DECLARE_TYPES, Column
from grampus.tasks.models.training.boosters import of_order
from grampus.tasks.models.training.dict_rows import DictRows
from grampus.tasks.models.training.steps import (
    find_columns,
    find_later_columns,
    find_names,
    find_width,
)
from grampus.tasks.wrong_input import WrongInput

NO_NAMES = (
    "the model does not know the names of its columns: add it with --columns a,b,c in training"
    " order, or send each row as a list in that order"
)


class Layout:
    """The names, the order and the types of the columns that an estimator takes."""

    def __init__(self, estimator: Any, version: ModelFolder) -> None:
        self._estimator, self._strict = estimator, version.manifest.strict
        types = _read_types(version)
        self._declared = {each.name: each for each in types.columns}
        #: The names that the estimator has recorded, and their number; 0 if it is not known.
        self.recorded = tuple(find_names(estimator))
        self.width = len(self.recorded) or find_width(estimator)
        # A pipeline that begins with a step of the user has recorded only what later steps get.
        self._later = find_later_columns(estimator)
        self.dicts = DictRows(estimator)
        has_later = bool(self._later) or self.dicts.is_used
        given = _declared_names(version.manifest.signature, self.width)
        self._renamed: set[str] = set()
        if self.recorded:
            found = find_columns(estimator, self.recorded, {})
            self._renamed = {name for name, column in found.items() if column.is_renamed}
        elif not given and (types.is_exact or (types.is_table and not has_later)):
            given = tuple(self._declared)
        #: The columns of an example table, which may have more than the training, or ().
        self._example = tuple(self._declared) if types.is_table else ()
        own = tuple(map(self._own_name, given))
        #: Whether the user has given the recorded columns other names, by position.
        self.is_relabeled = len(given) == len(self.recorded) > 0 and {*own} != {*self.recorded}
        #: The names by which callers pass the columns, in the order of the training.
        self.names = given if self.is_relabeled else self.recorded or given
        #: The order of the columns if callers pass them as one matrix.
        self.matrix_names = own if {*own} == {*self.names} else self.names
        self._declared = {self._own_name(name): each for name, each in self._declared.items()}
        #: Whether the estimator takes a data frame rather than an array. If it is not sure, a
        #: version that is not strict first gets an array, which its callers may rely on.
        self.takes_frame = bool(self.recorded) or (
            has_later and self._strict and not self.dicts.is_first
        )
        self.is_positional = not self.names and not has_later

    def columns(self, names: tuple[str, ...]) -> dict[str, Column]:
        """Returns what is known about the columns with these names."""
        if self.dicts.keys:
            return {name: self.dicts.keys.get(name, Column(Kind.UNUSED)) for name in names}
        if self.names or self.is_positional:
            found = find_columns(self._estimator, names, self._declared)
        else:
            found = dict.fromkeys(names, Column())
        return {
            name: _merged(
                self._later_column(name) or column if column.kind is Kind.UNKNOWN else column,
                self._declared.get(name),
            )
            for name, column in found.items()
        }

    def match(self, found: Sequence[str], chosen: Sequence[str]) -> dict[str, str]:
        """See `TableModel.match`."""
        if self.names:
            matched = self._match_names(chosen or found)
            if chosen and not set(chosen) >= set(matched.values()):
                if len(chosen) != len(self.names):
                    raise WrongInput(
                        f"the model takes {len(self.names)} columns, not {len(chosen)}:"
                        f" {list_columns(self.names)}"
                    )
                return dict(zip(self.names, chosen, strict=True))
            return matched
        names = [*chosen] or [name for name in found if name]
        if not self.is_positional:
            if self._strict and not chosen:  # The order of a request must not matter.
                order = self._example or [*self._later, *sorted(names)]
                names = [name for name in dict.fromkeys(order) if name in names]
            return dict(zip(names, names, strict=True))
        numbers = [*map(str, range(len(names)))]
        if set(names) == set(numbers) and not chosen:
            names = numbers
        elif self._strict and not chosen and len(names) > 1:
            raise WrongInput(NO_NAMES)
        if self.width not in (0, len(names)) and (self._strict or chosen):
            raise WrongInput(f"the model takes {self.width} columns, not {len(names)}")
        return dict(zip(numbers, names, strict=True))

    def check(self) -> None:
        """Raises TaskFailure if the declarations do not fit the model, or if no prediction is
        possible without more of them."""
        if self.names and self.width not in (0, len(self.names)):
            raise TaskFailure(
                f"the model takes {self.width} columns, but was added with {len(self.names)}"
                f" ({list_columns(self.names)}): add it with --columns and those of its training"
            )
        columns = self.columns(self.names)
        for name, each in self._declared.items():
            if self.recorded and name not in columns and not each.inferred and not each.dtype:
                if each.kind is not Kind.UNKNOWN and not each.categories:
                    hint = did_you_mean(name, self.names)
                    raise TaskFailure(f"--type names {name!r}, which is not a column{hint}")
        if unknown := [name for name, each in columns.items() if each.kind is Kind.CATEGORY]:
            raise TaskFailure(
                "the model does not record the categories of its columns"
                f" ({list_columns(unknown)}): {DECLARE_TYPES}"
            )

    def doubt(self) -> str:
        """Returns what has to be guessed about the columns, as the end of a sentence, or ""."""
        if self.is_positional and self.width > 1:
            return (
                "does not know the names of its columns, and takes them in the order in which they"
                " come: add it again with --columns"
            )
        return ""

    def _later_column(self, name: str) -> Column | None:
        return self._later.get(name) or self._later.get(name.replace(" ", "_"))

    def _own_name(self, name: str) -> str:
        """Returns the name that LightGBM has given to a column."""
        own = name.replace(" ", "_")
        return own if own in self._renamed else name

    def _match_names(self, found: Sequence[str]) -> dict[str, str]:
        matched = dict(zip(self.names, self.names, strict=True))
        for name in found if self._renamed and not self.is_relabeled else ():
            if (own := self._own_name(name)) == name:
                continue
            if own not in found and matched[own] == own:
                matched[own] = name
            elif self._strict:
                raise WrongInput(
                    f"the columns {matched[own]!r} and {name!r} have the same name for LightGBM:"
                    " leave out the one that the model was not trained with"
                )
        return matched


def _read_types(version: ModelFolder) -> ColumnTypes:
    path = version.files / COLUMNS_PATH
    if not path.is_file():
        return ColumnTypes()
    try:
        return msgspec.json.decode(path.read_bytes(), type=ColumnTypes)
    except msgspec.DecodeError as error:
        raise TaskFailure(f"{COLUMNS_PATH} of the model cannot be read: {error}") from None


def _declared_names(signature: Signature | None, width: int) -> tuple[str, ...]:
    """Returns the columns that `--columns` or the inputs of an example name."""
    tensors = () if signature is None else signature.inputs
    if len(tensors) == 1 and len(tensors[0].shape) != 1:
        return tensors[0].columns
    if width in (0, len(tensors)) and all(each.shape[1:] in ((), (1,)) for each in tensors):
        return tuple(each.name for each in tensors)
    return ()


def _merged(column: Column, declared: ColumnType | None) -> Column:
    """Returns a column with its declared type. What the estimator has recorded takes precedence."""
    if declared is None or declared.kind in (Kind.UNKNOWN, Kind.CATEGORY):
        return column
    if column.kind is Kind.UNKNOWN:
        hints = {isinstance(each, str) for each in column.categories}
        if declared.inferred and hints == {declared.kind is not Kind.TEXT}:
            return column  # A later encoder contradicts the CSV file.
        if column.order and not declared.dtype and not declared.categories:
            return column  # A later booster has categories, and it is open which step makes them.
        column = Column(declared.kind, column.categories)
    elif column.kind is not declared.kind or column.order or column.dtype is not None:
        return column
    if declared.categories and not column.dtype:
        found = of_order(declared.categories)
        return column._replace(
            categories=found.categories, order=found.order, ordered=declared.ordered
        )
    return column._replace(dtype=declared.dtype or None)
