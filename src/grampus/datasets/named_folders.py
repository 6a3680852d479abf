"""Finds the folders that selectors name in your own copy of a dataset."""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from grampus.domain.datasets.partition_names import (
    depth_of,
    is_pattern,
    matches,
    name_of,
    with_parents,
)
from grampus.errors import UsageError


class Split(NamedTuple):
    """Relative paths, none of which lies in another."""

    named: list[str]
    others: list[str]


def split_folder(root: Path, selectors: Sequence[str]) -> Split:
    """Never looks behind a link."""
    found, is_named = Split([], []), _matcher(selectors)
    leads_on = _matcher({parent for each in selectors for parent in with_parents(each)[:-1]})
    pending = [""] if root.is_dir() else []
    while pending:
        parent = pending.pop()
        for path in (parent + level for level in sorted(os.listdir(root / parent))):
            if is_named(path):
                found.named.append(path)
            elif leads_on(path) and is_folder(root / path):
                pending.append(f"{path}/")
            else:
                found.others.append(path)
    return found


def _matcher(selectors: Collection[str]) -> Callable[[str], bool]:
    exact, patterns = set(selectors), list(filter(is_pattern, selectors))

    def is_match(path: str) -> bool:
        name = name_of(path)
        return name in exact or any(
            depth_of(each) == depth_of(name) and matches(each, name) for each in patterns
        )

    return is_match


def all_at(depth: int) -> str:
    return "/".join("*" * max(depth, 1))


def is_folder(path: Path) -> bool:
    return path.is_dir() and not path.is_symlink()


def move(source: Path, target: Path, path: str) -> None:
    """Moves a relative path from one root to another, and leaves no empty folder above it."""
    (target / path).parent.mkdir(parents=True, exist_ok=True)
    (source / path).rename(target / path)
    remove_empty_parents(source, path)


def remove_empty_parents(root: Path, path: str) -> None:
    with suppress(OSError):
        for parent in Path(path).parents[:-1]:
            (root / parent).rmdir()


def name_some(names: Sequence[str]) -> str:
    return ", ".join(names[:3]) + (f" and {len(names) - 3:,} more" if names[3:] else "")


def require_root(folder: Path, selector: str) -> None:
    """Raises UsageError if the folder is a partition's, which would double its `key=value`."""
    keys = tuple(f"{level.partition('=')[0]}=" for level in selector.split("/") if "=" in level)
    root = given = Path(os.path.abspath(folder))
    while root.name.startswith(keys):
        root = root.parent
    if root != given:
        shown = str(root) if folder.is_absolute() else os.path.relpath(root)
        raise UsageError(
            f"{folder} is the folder of a partition. Name the dataset's folder instead, which"
            f" contains the partitions: {shlex.quote(shown)}"
        )
