"""Finds the columns of a table that a model takes as its inputs."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from grampus.domain.model import Tensor
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.mlflow_signature import UNNAMED
from grampus.tasks.models.model import Model
from grampus.tasks.models.table_model import TableModel
from grampus.tasks.wrong_input import WrongInput

#: Maximum number of columns that a message lists.
_MAX_SHOWN = 30


class InputColumns(NamedTuple):
    """An input of a model, and the columns that it consists of."""

    name: str
    #: Type of the Open Inference Protocol; "" takes the values as they are.
    datatype: str
    #: Numbers of the columns in the table. Several become one array with two dimensions.
    columns: tuple[int, ...]
    #: The shape that the model expects; () is any.
    shape: tuple[int, ...]


def match_columns(model: Model, found: Sequence[str], chosen: Sequence[str]) -> list[InputColumns]:
    """Returns the inputs of the model, with their columns in a table that has the columns `found`.

    `chosen`: the columns that the user has named. They become the first array with two dimensions,
    and are all that a model without signature gets. Raises TaskFailure."""
    signature = model.signature
    if isinstance(model, TableModel) and model.takes_columns:
        if model.is_positional and not chosen and len(found) > 1:
            raise TaskFailure(_unnamed(Tensor("X", "", (-1, -1)), found))
        return _match_table(model, found, chosen)
    if signature is None:
        names = chosen or model.input_names([name for name in found if name])
        return [InputColumns(name, "", (_find(name, found),), ()) for name in names]
    inputs = []
    is_alone = len(signature.inputs) == 1
    for tensor in signature.inputs:
        if tensor.name in model.optional_inputs and tensor.name not in found:
            continue
        names = tensor.columns or (tensor.name,)
        is_matrix = _is_matrix(tensor, is_alone)
        if chosen and is_matrix:
            names, chosen = tuple(chosen), ()
        elif tensor.name.startswith(UNNAMED) and tensor.name not in found and not is_matrix:
            # Columns of MLflow that have no names are taken in the order in which they're chosen.
            if not chosen and (len(found) > 1 or not is_alone):
                raise TaskFailure(
                    _unnamed(Tensor("its inputs", "", (-1, len(signature.inputs))), found)
                )
            names, chosen = (*chosen, *found)[:1], chosen[1:]
        elif is_matrix and not tensor.columns and tensor.name not in found:
            raise TaskFailure(_unnamed(tensor, found))
        width = tensor.shape[1] if len(tensor.shape) == 2 else -1
        if len(names) > 1 and width not in (-1, len(names)):
            raise TaskFailure(
                f"the model takes {_columns(width)} as {tensor.name}, not {len(names)}:"
                f" {_listed(names)}"
            )
        places = tuple(_find(name, found) for name in names)
        inputs.append(InputColumns(tensor.name, tensor.datatype, places, tensor.shape))
    if chosen:
        takes = _listed([tensor.name for tensor in signature.inputs])
        raise TaskFailure(f"the model finds its columns by their names, so none is chosen: {takes}")
    return inputs


def _match_table(
    model: TableModel, found: Sequence[str], chosen: Sequence[str]
) -> list[InputColumns]:
    for name in chosen:
        _find(name, found)
    try:
        names = model.match(found, chosen)
    except WrongInput as error:
        raise TaskFailure(str(error)) from None
    return [InputColumns(own, "", (_find(name, found),), ()) for own, name in names.items()]


def _is_matrix(tensor: Tensor, is_alone: bool) -> bool:
    """Returns True if the columns of the input have names of their own. An input with a single
    column has the name of that column, unless it is the only input."""
    return len(tensor.shape) == 2 and (is_alone or tensor.shape[1] != 1)


def _find(name: str, found: Sequence[str]) -> int:
    """Returns the number of a column. Raises TaskFailure if there is none or more than one."""
    places = [number for number, each in enumerate(found) if each == name]
    if len(places) == 1:
        return places[0]
    if places:
        raise TaskFailure(f"there are {len(places)} columns {name!r}, and the model needs one")
    hint = did_you_mean(name, found)
    raise TaskFailure(
        f"there is no column {name!r}, which the model needs{hint}; there are {_listed(found)}"
    )


def _columns(width: int) -> str:
    return "columns" if width < 0 else "1 column" if width == 1 else f"{width} columns"


def _unnamed(tensor: Tensor, found: Sequence[str]) -> str:
    return (
        f"the model takes {_columns(tensor.shape[1])} as {tensor.name}, but does not say which:"
        " name them in training order (--columns a,b,c; `columns:` in YAML), or register the model"
        f" with --columns; there are {_listed(found)}"
    )


def _listed(names: Sequence[str]) -> str:
    more = f", … ({len(names) - _MAX_SHOWN} more)" if len(names) > _MAX_SHOWN else ""
    return ",".join(names[:_MAX_SHOWN]) + more
