"""Finds numbers that a model would get as text, because their column has a cell such as `-`.

That is right for a column of codes, and for a model that cleans its input. So the model is tried
with both: it is wrong only if the model takes numbers too, and then answers differently.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

import numpy as np

from grampus.tasks.models.model import Model
from grampus.tasks.models.objects import object_array
from grampus.tasks.models.table_model import MISSING, same_outputs
from grampus.tasks.models.tensors import Array
from grampus.tasks.scoring.prediction import try_rows

#: Matches a number, also with a decimal comma or with separators of thousands.
_NUMBER = re.compile(r"[-+]?(?:(?:\d+|\d{1,3}(?:[,.' ]\d{3})+)(?:[.,]\d*)?|\.\d+)(?:[eE][-+]?\d+)?")


class MixedColumn(NamedTuple):
    #: The cell that has made the column text.
    cell: str
    #: The column in both types, with its first number in place of each other cell.
    texts: Array
    numbers: Array


def read_mixed(texts: Array) -> MixedColumn | None:
    """Returns None for a column without numbers."""
    cells = texts.tolist()
    distinct = [each for each in dict.fromkeys(cells) if isinstance(each, str)]
    numbers = {each: _read(each.strip()) for each in distinct if _NUMBER.fullmatch(each.strip())}
    if not numbers:
        return None
    first = next(iter(numbers))
    odd = (each for each in distinct if each.strip() not in MISSING and _parse(each) is None)
    cells = [each if each in numbers else first for each in cells]
    values = np.array([numbers[each] for each in cells])
    return MixedColumn(next(odd, first), object_array(cells), values)


def find_misread(
    model: Model, arrays: Mapping[str, Array], mixed: Mapping[str, MixedColumn]
) -> str:
    """Returns a column whose type changes the predictions, or ""."""
    as_texts = {**arrays, **{name: each.texts for name, each in mixed.items()}}
    choices = [[name] for name in mixed] + ([[*mixed]] if len(mixed) > 1 else [])
    expected = None
    for names in choices:
        found = try_rows(model, {**as_texts, **{name: mixed[name].numbers for name in names}})
        if found is not None:
            expected = expected or try_rows(model, as_texts)
            if expected is not None and not same_outputs(found, expected):
                return names[0]
    return ""


def _read(text: str) -> float:
    """A number with separators only has to be some number, so they are left out."""
    value = _parse(text)
    return float(re.sub(r"[,.' ]", "", text)) if value is None else value


def _parse(text: str) -> float | None:
    try:
        return int(text) if re.fullmatch(r"\s*[-+]?\d{1,18}\s*", text) else float(text)
    except ValueError:
        return None
