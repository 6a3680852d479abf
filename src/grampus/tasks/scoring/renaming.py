"""Gives the outputs of a model the names that `rename` asks for."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from grampus.tasks.failure import TaskFailure


def result_names(
    kept: Sequence[str], outputs: Sequence[str], marks: Sequence[str], rename: Mapping[str, str]
) -> list[str]:
    """Returns the header of a result: the `kept` columns, the model's `outputs`, and the error
    column if it is in `marks`. Raises TaskFailure if a name is unknown or taken."""
    added = [*outputs, *marks]
    if unknown := sorted(set(rename) - {*added, *map(_stem, outputs)}):
        raise TaskFailure(
            f"has no output {unknown[0]!r} to rename: its outputs are {', '.join(added[:30])}"
        )
    names = [_renamed(name, rename) for name in outputs]
    # If the model has an output with the same name, `rename` means that one.
    names += [name if name in outputs else rename.get(name, name) for name in marks]
    counts = Counter(names)
    for old, new in zip(added, names, strict=True):
        if new in kept or counts[new] > 1:
            other = f"scoring_{old}" if old in marks else f"predicted_{old}"
            what = "the column for bad rows" if old in marks else "an output of the model"
            raise TaskFailure(
                f"has a column {new!r} already, which is the name of {what}: rename that"
                f" (--rename {old}={other}; `rename: {{{old}: {other}}}` in YAML)"
            )
    return [*kept, *names]


def _stem(column: str) -> str:
    """Returns the output that a numbered column such as `predict_proba_0` belongs to."""
    stem, _, number = column.rpartition("_")
    return stem if stem and number.isdigit() else column


def _renamed(column: str, rename: Mapping[str, str]) -> str:
    stem = _stem(column)
    return rename.get(column) or rename.get(stem, stem) + column.removeprefix(stem)
