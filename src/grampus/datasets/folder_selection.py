"""Narrows a version without partitions to the folders that a reader names."""

from __future__ import annotations

import dataclasses
import os
import posixpath
from collections.abc import Collection, Iterable, Sequence

from msgspec.structs import replace

from grampus.datasets.entries import Entry, Totals, parent_of, show_path
from grampus.datasets.index import Index
from grampus.domain.datasets.partition_names import (
    depth_of,
    name_of,
    select,
    takes_all,
    with_parents,
)
from grampus.errors import UsageError


def select_paths(selectors: Sequence[str], paths: Iterable[str]) -> tuple[set[str], list[str]]:
    """Returns the selected paths with the folders above them, and the selectors that match none."""
    names = {path: name_of(path) for path in paths}
    selected, missing = select(selectors, names.values())
    wanted = set(selected)
    matching = (path for path, name in names.items() if name in wanted)
    return {each for path in matching for each in with_parents(path)}, missing


def select_folders(index: Index, selectors: Sequence[str]) -> tuple[Index, list[str]]:
    """Returns an index for `restore`, and the selectors that match nothing. Raises UsageError."""
    if takes_all(selectors):
        return index, []
    visible = {os.fsdecode(x.path): x for x in index.entries.values() if not x.is_replaced_list}
    paths, missing = select_paths(selectors, visible)
    entries, totals = dict[bytes, Entry](), Totals()
    for path, entry in visible.items():
        if path in paths:
            is_first_name = entry.same_as not in entries
            entries[entry.path] = replace(entry, same_as=b"") if is_first_name else entry
            totals.add(entry)
    for entry in entries.values():
        if entry.kind == "link":
            _check_link(entry, index.entries, entries)
    used = {pack for entry in entries.values() for pack, _ in entry.each_place()}
    packs = {number: pack for number, pack in index.packs.items() if number in used}
    content = replace(index.content, size=totals.size, files=totals.files)
    return dataclasses.replace(index, content=content, entries=entries, packs=packs), missing


def list_folders(index: Index, depth: int) -> list[str]:
    """Returns the folders at one level, named like partitions."""
    paths = (os.fsdecode(x.path) for x in index.entries.values() if x.kind == "folder")
    return [name_of(path) for path in paths if depth_of(path) == depth]


def _check_link(link: Entry, stored: Collection[bytes], selected: Collection[bytes]) -> None:
    """A pattern would find nothing behind a broken link, and nobody would notice."""
    target = posixpath.normpath(posixpath.join(parent_of(link.path), link.target))
    while target and target not in stored:
        target = parent_of(target)
    if target and target not in selected:
        raise UsageError(
            f"{link.name} is a link to {show_path(target)}, which is outside the named folders."
            " Name that too"
        )
