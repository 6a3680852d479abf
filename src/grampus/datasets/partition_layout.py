"""Divides a folder's files into partitions, and decides what becomes of those outside them."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import takewhile
from typing import NamedTuple

from grampus.datasets.listing import unreadable
from grampus.datasets.progress import Meter, Progress
from grampus.domain.datasets.partition_names import (
    LOOSE,
    MAX_DEPTH,
    MAX_PARTITIONS,
    depth_of,
    is_hidden,
    name_of,
    select,
    takes_all,
    why_invalid,
    with_parents,
)
from grampus.errors import TooLarge, UsageError

#: How many files and folders one writer can leave, in all its partitions together.
MAX_ENTRIES = 5_000_000
#: Where `score` tasks note which results are done.
_SCORING_PROGRESS = ".grampus/done/"


class Tree(NamedTuple):
    """Paths are relative, with slashes."""

    #: The size of everything that isn't a folder.
    files: Mapping[str, int]
    folders: Collection[str]


class Writer(NamedTuple):
    #: Normal ones: names of partitions, or whatever `takes_all`.
    selectors: Sequence[str] = ()
    #: True if it has started from an empty folder.
    replaces: bool = False
    #: The dataset's, or 0 if that isn't known yet.
    depth: int = 0
    #: True if its names may be folders above partitions, even in a new dataset.
    names_folders: bool = False

    @property
    def adds_only(self) -> bool:
        """True if the partitions that it hasn't written stay, although it takes all."""
        return self.replaces and bool(self.selectors) and takes_all(self.selectors)

    @property
    def has_whole_dataset(self) -> bool:
        return takes_all(self.selectors) and not self.adds_only


@dataclass
class Layout:
    """What to make of a writer's folder."""

    depth: int
    #: The path of each partition to store, by name. One that the writer has replaced with nothing
    #: has no folder.
    paths: dict[str, str] = field(default_factory=dict)
    deleted: list[str] = field(default_factory=list)
    #: The partitions that it has replaced, and that have no data now.
    emptied: list[str] = field(default_factory=list)
    #: The markers that are left out although they have content.
    dropped: list[str] = field(default_factory=list)
    size: int = 0

    def describe_losses(self, dataset: str) -> list[str]:
        """Returns the writer's warnings."""
        warnings = []
        if self.emptied:
            warnings.append(
                f"it wrote no data to {_name_some(self.emptied)} of the dataset {dataset}"
            )
        if self.dropped:
            warnings.append(
                f"the dataset {dataset} was saved without {_name_some(self.dropped)}, because only"
                " a writer of the whole dataset can keep files outside the partitions. Delete such"
                " files before the task ends"
            )
        return warnings


def list_tree(top: str | os.PathLike[str], progress: Progress | None = None) -> Tree:
    """Follows no link. Raises UsageError and TooLarge."""
    files, folders, pending = dict[str, int](), list[str](), [""]
    meter = Meter(progress, "listing")
    while pending:
        folder = pending.pop()
        try:
            with os.scandir(os.path.join(top, folder)) as items:
                for item in items:
                    path = f"{folder}/{item.name}" if folder else item.name
                    if item.is_dir(follow_symlinks=False):
                        folders.append(path)
                        pending.append(path)
                    else:
                        files[path] = item.stat(follow_symlinks=False).st_size
                    if len(files) + len(folders) > MAX_ENTRIES:
                        raise TooLarge(
                            f"the folder has more than {MAX_ENTRIES:,} files. Write fewer"
                            " partitions at a time"
                        )
                    meter.add(1)
        except OSError as error:
            raise unreadable(os.fsencode(folder), error) from None
    return Tree(files, folders)


def plan_layout(tree: Tree, writer: Writer, existing: Collection[str]) -> Layout:
    """`existing` has the names of the writer's partitions that the dataset had. Raises UsageError
    and TooLarge."""
    layout = Layout(writer.depth or _find_depth(tree, writer), size=sum(tree.files.values()))
    inside = defaultdict[str, list[str]](list)
    for file in sorted(tree.files):
        inside[_partition_of(file, layout.depth)].append(file)
    named = None if takes_all(writer.selectors) else set(writer.selectors)
    leaves = [path for path in tree.folders if _partition_of(f"{path}/", layout.depth) == path]
    # An empty folder gives way to another spelling of its name.
    for path in sorted(leaves, key=lambda path: (not inside[path], path)):
        name, files = name_of(path), inside[path]
        is_foreign = named is not None and named.isdisjoint(with_parents(name))
        if not files and (is_foreign or writer.adds_only or name in layout.paths):
            continue
        if is_foreign:
            raise _beside(files[0], writer)
        _check_name(path, layout.paths.get(name))
        if writer.adds_only and name in existing:
            _check_not_deeper(path, files, writer)
            if all(map(_is_marker, files)):
                layout.emptied.append(name)
        layout.paths[name] = path
    if len(layout.paths) > MAX_PARTITIONS:
        raise TooLarge(
            f"the folder has {len(layout.paths):,} partitions, but a dataset takes"
            f" {MAX_PARTITIONS:,}. Partition it by fewer or coarser columns"
        )
    _place_loose_files(layout, inside[LOOSE], tree, writer)
    for name in sorted(named or ()) if writer.replaces else ():
        if depth_of(name) < layout.depth:
            continue
        files = inside[layout.paths.setdefault(name, name)]
        if all(_is_marker(file) for file in files):
            layout.emptied.append(name)
    if not writer.adds_only:
        layout.deleted = sorted(set(existing).difference(layout.paths))
    return layout


def _find_depth(tree: Tree, writer: Writer) -> int:
    """It is the number of `key=value` levels that all data has, or that the writer names."""
    named = depth_of(writer.selectors[0]) if writer.selectors else 1
    if writer.selectors and writer.selectors[0] != "*" and not writer.names_folders:
        return named
    folders = {file.rpartition("/")[0] for file in tree.files if not _is_in_hidden(file)}
    above = named if writer.names_folders else 0
    depths = [
        above + len(list(takewhile(lambda level: "=" in level, folder.split("/")[above:])))
        for folder in folders
        if folder
    ]
    return min(max(min(depths), 1), MAX_DEPTH) if depths else above


def _partition_of(file: str, depth: int) -> str:
    levels = file.split("/")[:-1][:depth]
    return LOOSE if len(levels) < depth or any(map(is_hidden, levels)) else "/".join(levels)


def _is_marker(file: str) -> bool:
    return is_hidden(file.rpartition("/")[2])


def _is_in_hidden(path: str) -> bool:
    return any(map(is_hidden, path.split("/")))


def _check_name(path: str, other_path: str | None) -> None:
    if path.encode(errors="replace").decode() != path:
        raise UsageError(f"the name of the partition {path!a} isn't UTF-8. Rename it")
    if why := why_invalid(name_of(path)):
        raise UsageError(f"the name of the partition {path[:100]} {why}. Rename it")
    if other_path is not None:
        raise UsageError(
            f"{other_path} and {path} are two spellings of one partition. Move their files into"
            " one folder, or start from an empty one with `replace: true`"
        )


def _check_not_deeper(path: str, files: list[str], writer: Writer) -> None:
    """Its writer may mean to replace only the subfolders that it has written."""
    inside = [file.removeprefix(f"{path}/") for file in files]
    data = [file for file in inside if not _is_in_hidden(file)]
    # In 2026/03/rows.csv, neither a key nor the single star says where the partition ends.
    is_unclear = "*" in writer.selectors and "=" not in path and all("/" in file for file in data)
    for file in data:
        subfolder, slash, _ = file.partition("/")
        if slash and ("=" in subfolder or is_unclear):
            raise UsageError(
                f"{path}/{subfolder} is deeper than the dataset's partitions, so it would replace"
                f" all of {path}. If you want that, name this partition in `writes`. Otherwise,"
                " write a new dataset with a star for each level, as in NAME/*/*"
            )


def _place_loose_files(layout: Layout, files: list[str], tree: Tree, writer: Writer) -> None:
    for file in files:
        if writer.has_whole_dataset and ("/" not in file or _is_in_hidden(file)):
            layout.paths[LOOSE] = LOOSE
        elif file.startswith(_SCORING_PROGRESS):
            continue
        elif _is_marker(file) and not _is_in_hidden(file.rpartition("/")[0]):
            if _has_content(file, tree):
                layout.dropped.append(file)
        elif takes_all(writer.selectors) or select(writer.selectors, [name_of(file)])[0]:
            place = "key=value/" * max(layout.depth, 1)
            raise UsageError(f"{file} is in no partition. Put it into a folder such as {place}")
        else:
            raise _beside(file, writer)


def check_for_data(tree: Tree, layout: Layout | None = None) -> None:
    """Raises UsageError if a writer has replaced everything with markers that have content. The
    servers only see sizes, so they would take those for data."""
    filled = [file for file in sorted(tree.files) if _has_content(file, tree)]
    if not all(map(_is_marker, filled)):
        return
    emptied = set() if layout is None else {layout.paths[name] for name in layout.emptied}
    for file in filled:
        folder, _, name = file.rpartition("/")
        is_stored = layout is None or _partition_of(file, layout.depth) != LOOSE
        if is_stored and (name == "_SUCCESS" or not emptied.isdisjoint(with_parents(folder))):
            raise UsageError(
                f"it has written no data, only {file}. If that can be right, add"
                " `allow_empty: true` to its entry in `writes`"
            )


def list_markers(folder: str) -> list[str]:
    """Returns the markers with content that lie directly in a dataset's folder."""
    with suppress(OSError), os.scandir(folder) as items:
        files = (each for each in items if each.is_file(follow_symlinks=False))
        tree = Tree({each.name: each.stat().st_size for each in files}, ())
        return sorted(name for name in tree.files if is_hidden(name) and _has_content(name, tree))
    return []


def _has_content(marker: str, tree: Tree) -> bool:
    """Hadoop keeps the checksum of `_SUCCESS` in `._SUCCESS.crc`."""
    folder, slash, name = marker.rpartition("/")
    is_checksum = name.endswith(".crc") and folder + slash + name[1:-4] in tree.files
    return bool(tree.files[marker]) and not is_checksum


def _beside(file: str, writer: Writer) -> UsageError:
    return UsageError(
        f"{file} is outside {_name_some(writer.selectors)}, which is all that it may write. Write"
        f" only below {writer.selectors[0]}/, or take all partitions with `*`"
    )


def _name_some(names: Sequence[str]) -> str:
    return ", ".join(names[:3]) + (f" and {len(names) - 3} more" if names[3:] else "")
