"""The datasets and partitions that a date names. `flow/date_naming.py` finds them."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.datasets.partition_names import is_pattern, matches
from grampus.domain.datasets.selectors import NO_PARTITION


class NamedUse(NamedTuple):
    """An entry of `reads` or `writes`, as one date has it."""

    #: The task of the date's own workflow. It has the entry, or starts the workflow that has.
    task: str
    dataset: str
    is_write: bool
    #: Normal selectors. A dataset's bare name has none.
    selectors: tuple[str, ...]
    #: True if it has a star and nothing that tells dates apart, as in `sales/day={{ item }}`.
    is_vague: bool
    is_latest: bool
    replaces: bool
    allows_missing: bool


def common_part(first: str, second: str) -> str | None:
    """Returns a selector for what two normal selectors both match, or None if there is nothing.
    Where both have a star in one level, the result may match more."""
    if NO_PARTITION in (first, second):
        return None
    shorter, longer = sorted((first.split("/"), second.split("/")), key=len)
    levels = [_common_level(*pair) for pair in zip(shorter, longer, strict=False)]
    return "/".join([*levels, *longer[len(shorter) :]]) if all(levels) else None


def _common_level(first: str, second: str) -> str:
    if not is_pattern(first):
        return first if matches(second, first) else ""
    if not is_pattern(second):
        return second if matches(first, second) else ""
    short_start, start = sorted((x.partition("*")[0] for x in (first, second)), key=len)
    short_end, end = sorted((x.rpartition("*")[2] for x in (first, second)), key=len)
    return f"{start}*{end}" if start.startswith(short_start) and end.endswith(short_end) else ""
