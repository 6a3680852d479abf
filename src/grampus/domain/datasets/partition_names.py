"""The names of partitions, which follow Hive's layout: `year=2027/month=1/day=5`.

Tools escape different characters, so `city=New York` and `city=New%20York` are two *paths* of one
partition. Its *name* escapes only what it must. A *selector* is a name, the name of a folder above
partitions, or a pattern in which `*` stands for any text within one level.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from urllib.parse import unquote

MAX_PARTITIONS, MAX_DEPTH, MAX_NAME_BYTES = 10_000, 8, 500
#: The name and path of the files that lie outside all partitions, such as `_SUCCESS`.
LOOSE = ""
_NEEDS_ESCAPE = re.compile("[%/*\\\\\x00-\x1f\x7f\udc80-\udcff]")
_LAST_CHARACTER = "\U0010ffff"
_NUMBER = re.compile("[0-9]+")
#: In a position, this stands between a level's text and its numbers. Names have it escaped.
NUMBERS_MARK = "\x01"


def escape(value: str) -> str:
    """Returns a column's value as it appears in a name."""
    return _NEEDS_ESCAPE.sub(lambda match: f"%{ord(match[0]) & 0xFF:02X}", value)


def name_of(path: str) -> str:
    return "/".join(escape(unquote(level, errors="surrogateescape")) for level in path.split("/"))


def normal_selector(selector: str) -> str:
    return "*".join(name_of(part) for part in selector.split("*"))


def depth_of(name: str) -> int:
    return name.count("/") + 1


def have_other_keys(name: str, other: str) -> bool:
    """Returns True if both have `key=value` at a level, with different keys."""
    return any(
        "=" in ours and "=" in theirs and ours.partition("=")[0] != theirs.partition("=")[0]
        for ours, theirs in zip(name.split("/"), other.split("/"), strict=False)
    )


def position_of(name: str) -> str:
    """Returns a key that sorts each level by its text, and then by the values of its numbers."""
    levels = []
    for level in name.split("/"):
        numbers = [digits.lstrip("0") for digits in _NUMBER.findall(level)]
        values = "".join(f"{len(number):03}{number}" for number in numbers)
        levels.append(f"{_NUMBER.sub('0', level)}{NUMBERS_MARK}{values}/")
    return "".join(levels)


def is_pattern(selector: str) -> bool:
    return "*" in selector


def takes_all(selectors: Sequence[str]) -> bool:
    """True for a dataset's bare name, for `*` and for `*/*`. Only these include `LOOSE`."""
    return not selectors or any(set(selector.split("/")) == {"*"} for selector in selectors)


def is_hidden(level: str) -> bool:
    """Readers of Hive's layout pass over such a file or folder, so it is never a partition."""
    return level.startswith(".") or (level.startswith("_") and "=" not in level)


def why_invalid(selector: str) -> str:
    """Returns what is wrong with a selector, as the end of a sentence about it, or ""."""
    levels = selector.split("/")
    if selector.startswith("/") or ".." in levels:
        return "leads outside the dataset"
    if any(level in ("", ".") for level in levels):
        return "has an empty name for a folder"
    if len(levels) > MAX_DEPTH:
        return f"has more than {MAX_DEPTH} levels"
    if len(selector.encode(errors="replace")) > MAX_NAME_BYTES:
        return f"is longer than {MAX_NAME_BYTES} bytes"
    return ""


def matches(selector: str, name: str) -> bool:
    """Returns True if a normal selector names this folder, or one above it."""
    wanted, levels = selector.split("/"), name.split("/")
    return name != LOOSE and len(wanted) <= len(levels) and all(map(_matches_level, wanted, levels))


def _matches_level(pattern: str, level: str) -> bool:
    """Unlike a regular expression, this takes linear time for any number of stars."""
    if "*" not in pattern:
        return pattern == level
    first, *middle, last = pattern.split("*")
    if not level.startswith(first):
        return False
    rest = level[len(first) :]
    for part in filter(None, middle):
        _, found, rest = rest.partition(part)
        if not found:
            return False
    return rest.endswith(last)


def select(selectors: Sequence[str], names: Iterable[str]) -> tuple[list[str], list[str]]:
    """Returns the names that normal selectors match, and the selectors that match none."""
    if takes_all(selectors):
        return list(names), []
    patterns = [selector for selector in selectors if is_pattern(selector)]
    exact = set(selectors).difference(patterns)
    selected, used = [], set[str]()
    for name in names:
        matching = exact.intersection(with_parents(name))
        matching.update(pattern for pattern in patterns if matches(pattern, name))
        if matching:
            selected.append(name)
            used |= matching
    return selected, [selector for selector in selectors if selector not in used]


def with_parents(path: str) -> list[str]:
    """Returns `a` and `a/b` for `a/b`."""
    levels = path.split("/")
    return ["/".join(levels[: count + 1]) for count in range(len(levels))]


def name_ranges(selectors: Sequence[str]) -> list[tuple[str, str]]:
    """Returns ranges that don't overlap, and contain all names that the selectors can match."""
    ranges = []
    for selector in ("*",) if takes_all(selectors) else selectors:
        prefix = selector.partition("*")[0]
        if not is_pattern(selector):
            ranges.append((selector, selector))
            prefix += "/"
        ranges.append((prefix, prefix + _LAST_CHARACTER))
    merged: list[tuple[str, str]] = []
    for first, last in sorted(ranges):
        if merged and first <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(last, merged[-1][1])
        else:
            merged.append((first, last))
    return merged


def describe_no_match(dataset: str, selector: str) -> str:
    return f"{dataset} has no {selector}. To see what it has: grampus dataset show '{dataset}/*'"
