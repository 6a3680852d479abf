"""Decides whether the patterns of a task's `files` select a file, by its name alone.

The rules are those by which a worker searches a folder: as in a shell, `*` and `**` skip names that
begin with a dot, but a folder that matches is taken whole."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase


def is_selected(patterns: Iterable[str], path: str) -> bool:
    names = path.split("/")
    return any(
        _matches([part for part in pattern.split("/") if part not in ("", ".")] or ["**"], names)
        for pattern in patterns
    )


def _matches(parts: Sequence[str], names: Sequence[str]) -> bool:
    #: The positions of the parts that the next name can match.
    open_parts = {0}
    for number, name in enumerate(names, 1):
        for at in range(len(parts) - 1):
            if at in open_parts and parts[at] == "**":
                open_parts.add(at + 1)
        matched = {at for at in open_parts if _fits(parts[at], name)}
        if len(parts) - 1 in matched and (parts[-1] != "**" or number == len(names)):
            return True
        open_parts = {at if parts[at] == "**" else at + 1 for at in matched}
    return False


def _fits(part: str, name: str) -> bool:
    is_shown = part.startswith(".") or not name.startswith(".")
    return name == part or (is_shown and fnmatchcase(name, part))
