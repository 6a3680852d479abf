"""Matches paths against patterns as `glob` does, without looking at a disk."""

from __future__ import annotations

from collections.abc import Sequence
from fnmatch import fnmatchcase


def is_matched(path: str, pattern: str) -> bool:
    """Both are normal paths with slashes. A folder that matches stands for its visible files."""
    return _matches(path.split("/"), [] if pattern == "." else pattern.split("/"))


def _matches(path: Sequence[str], pattern: Sequence[str]) -> bool:
    if not pattern:
        return not any(part.startswith(".") or part == "__pycache__" for part in path)
    if pattern[0] == "**":
        return any(_matches(path[start:], pattern[1:]) for start in range(len(path)))
    return bool(path) and fnmatchcase(path[0], pattern[0]) and _matches(path[1:], pattern[1:])
