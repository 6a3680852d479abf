"""Recognizes the names of partitions that only differ in spelling, as `month=03` and `month=3` do.

Libraries write one value in different ways, so a reader can miss data that is there.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from urllib.parse import unquote

from grampus.domain.datasets.partition_names import matches

#: Digits before a star are only the beginning of a number.
_NUMBER = re.compile(r"[0-9]++(?!\*)")
_COMPACT_DAY = re.compile(r"(?<![0-9])([0-9]{4})([0-9]{2})([0-9]{2})(?![0-9])")
_DAY = re.compile(r"([0-9]{4})-([0-9]{2})-([0-9]{2})")
#: What pandas adds to a day, and to a whole number in a column with gaps.
_ADDED = re.compile(r"(?<=[0-9])(?:[ t]00:00(?::00)?)?(?:\.0+)?(?=/|\Z)")
_VALUE = re.compile("(?<==)[^/]+")


def other_spellings(selector: str) -> set[str]:
    """Returns the places in a sorted table near which another spelling would be."""
    dashed = _COMPACT_DAY.sub(r"\1-\2-\3", selector)
    padded = _NUMBER.sub(lambda number: number[0].zfill(2), dashed)
    cases = (_VALUE.sub(lambda value: value[0].upper(), selector), selector.lower())
    return {selector, padded, _plain(selector), _DAY.sub(r"\1\2\3", padded), *cases}


def describe_misspelled(dataset: str, missing: Iterable[str], names: Iterable[str]) -> str:
    """Returns why a reader has to fail although it allows missing partitions, or ""."""
    plain_names = {name: _plain(name) for name in sorted(names)}
    for selector in missing:
        wanted = _plain(selector)
        for name, plain in plain_names.items():
            if matches(wanted, plain) and not matches(selector, name):
                return (
                    f"dataset {dataset} has no {selector}, but it has {name}. Spell the name in"
                    " `reads` as its writer does"
                )
    return ""


def _plain(name: str) -> str:
    dashed = _COMPACT_DAY.sub(r"\1-\2-\3", _ADDED.sub("", unquote(name).lower()))
    return _NUMBER.sub(lambda number: number[0].lstrip("0") or "0", dashed)
