"""The note for a second writer of a dataset that doesn't belong to another project."""

from __future__ import annotations

from collections.abc import Sequence

_MAX_NAMED = 3


def describe_joining(dataset: str, others: Sequence[str] = ()) -> str:
    """`others` has the writers that the reader may see."""
    more = " and more" if len(others) > _MAX_NAMED else ""
    names = f" ({', '.join(others[:_MAX_NAMED])}{more})" if others else ""
    return (
        f"it writes the dataset {dataset}, which another workflow{names} already writes. If they"
        " shouldn't share that data, choose another name. To test a change, use --trial"
    )
