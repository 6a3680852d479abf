"""Describes the partitions that a reader names, but a dataset lacks.

Often the name is slightly off, as when pandas adds a time to a day. So each text shows the nearest
name that exists. In `names`, those that sort near the missing ones are enough.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Collection, Sequence
from posixpath import commonprefix

from grampus.domain.datasets.partition_names import LOOSE, matches, position_of
from grampus.domain.datasets.selectors import NO_PARTITION

_MAX_SHOWN = 7
_DIGITS = re.compile("[0-9]+")


def describe_missing(dataset: str, missing: Sequence[str], names: Collection[str]) -> str:
    return (
        f"dataset {dataset} has no {describe_lack(missing, names)}. To see what it has: grampus"
        f" dataset show {dataset}. If the name is right, and the task can do without, add"
        " `allow_missing: true` to its entry in `reads`"
    )


def describe_unmatched(
    dataset: str, selectors: Sequence[str], names: Collection[str], written: Sequence[str] = ()
) -> str:
    """Returns the warning for a reader with `allow_missing` that gets none of a table's partitions,
    or "" if that is to be expected. `written` has those that the task writes there."""
    if NO_PARTITION in selectors or (written and _comes_first(selectors[0], written[0], names)):
        return ""
    return f"it gets an empty folder, because {dataset} has no {describe_lack(selectors, names)}"


def describe_lack(missing: Sequence[str], names: Collection[str]) -> str:
    """Returns the end of a sentence such as "sales has no ..."."""
    text = ", ".join(missing[:_MAX_SHOWN])
    if more := len(missing[_MAX_SHOWN:]):
        text += f" and {more:,} more"
    if nearest := _find_nearest(missing[0], names):
        text += f". The nearest name there is {nearest}"
    return text


def _find_nearest(selector: str, names: Collection[str]) -> str:
    start = selector.partition("*")[0]
    others = sorted(name for name in names if name != LOOSE and not matches(selector, name))
    at = bisect_left(others, start)
    beside = others[max(at - 1, 0) : at + 1]
    return max(beside, key=lambda name: len(commonprefix([name, start])), default="")


def _comes_first(read: str, written: str, names: Collection[str]) -> bool:
    """Returns True for the first day of a running balance. When it runs again, the table has later
    days, but still none before the one that it writes."""
    above = ""
    for theirs, own in zip(read.split("/"), written.split("/"), strict=False):
        if theirs != own:
            beside = (x.removeprefix(above).partition("/")[0] for x in names if x.startswith(above))
            is_same_series = _DIGITS.sub("0", theirs) == _DIGITS.sub("0", own)
            return is_same_series and all(position_of(x) >= position_of(own) for x in beside)
        above += f"{own}/"
    return True  # It reads the very partition that it is about to create.
