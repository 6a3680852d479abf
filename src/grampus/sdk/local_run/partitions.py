"""Shows a local attempt only the partitions that it names, and applies `replace` as workers do."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from grampus.datasets.named_folders import all_at, is_folder, name_some, split_folder
from grampus.datasets.partition_layout import Layout, Writer, check_for_data, list_tree, plan_layout
from grampus.domain.datasets.emptying import describe_emptied
from grampus.domain.datasets.missing_partitions import describe_lack, describe_unmatched
from grampus.domain.datasets.options import DatasetUse
from grampus.domain.datasets.partition_names import (
    depth_of,
    is_hidden,
    name_of,
    select,
    takes_all,
    with_parents,
)
from grampus.domain.datasets.spellings import describe_misspelled
from grampus.errors import TooLarge, UsageError
from grampus.sdk.local_run.set_aside import SetAside, copy, delete
from grampus.tasks.failure import TaskFailure


@dataclass
class LocalPartitions:
    """One dataset's folder during one attempt."""

    use: DatasetUse
    selectors: Sequence[str]
    aside: SetAside
    warn: Callable[[str], None]

    def __post_init__(self) -> None:
        self._folder, self._takes_all = self.aside.folder, takes_all(self.selectors)

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Raises TaskFailure if a partition is missing."""
        if self._takes_all:
            yield
            return
        self._folder.mkdir(parents=True, exist_ok=True)
        self._check_names(self._folder)
        try:
            self.aside.take(split_folder(self._folder, self.selectors).others)
            yield
        finally:
            self.aside.bring_back()

    @contextmanager
    def copied_from(self, writer: LocalPartitions) -> Iterator[None]:
        """For a task that also writes the dataset. Your copy of it is the writer's folder, so that
        each run finds what the last one wrote. Raises TaskFailure if a partition is missing."""
        source, existed = writer.aside.folder, self._folder.exists()
        self._check_names(source, writer.selectors)
        if hidden := sorted(os.listdir(self._folder)) if existed else []:
            self.warn(
                f"local() fills {self.use.folder} from {writer.use.folder}, so the task doesn't see"
                f" {name_some(hidden)}. Move what it should read to {writer.use.folder}"
            )
        copies = split_folder(source, ["*"] if self._takes_all else self.selectors).named
        try:
            self.aside.take(hidden, temporary=copies)
            self._folder.mkdir(parents=True, exist_ok=True)
            for path in copies:
                copy(source, self._folder, path)
            yield
        finally:
            self.aside.bring_back()
            if not existed:
                with suppress(OSError):
                    self._folder.rmdir()

    def _check_names(self, folder: Path, written: Sequence[str] = ()) -> None:
        named = split_folder(folder, self.selectors).named
        # These may still lie within a folder that another selector names.
        unmatched = select(self.selectors, map(name_of, named))[1]
        missing = [x for x in unmatched if not split_folder(folder, [x]).named]
        if not missing:
            return
        dataset, paths = (
            self.use.dataset,
            split_folder(folder, [all_at(depth_of(missing[0]))]).named,
        )
        names = [
            name_of(path)
            for path in paths
            if is_folder(folder / path) and not any(map(is_hidden, path.split("/")))
        ]
        if not self.use.allows_missing:
            raise TaskFailure(
                f"local() reads the dataset {dataset} from {folder}, which has no"
                f" {describe_lack(missing, names)}. To download it, run: grampus dataset get"
                f" '{dataset}/{missing[0]}' {folder}. If the name is right, and the task can do"
                " without, add `allow_missing: true`"
            )
        if why := describe_misspelled(dataset, missing, names):
            raise TaskFailure(why)
        if names and not named and (text := describe_unmatched(dataset, missing, names, written)):
            self.warn(text)

    @contextmanager
    def writing(self, own: Collection[str]) -> Iterator[None]:
        """`own` has the files with the user's own content, which are never deleted. Raises
        TaskFailure for what a worker would refuse."""
        writer = Writer(self.selectors, self.use.replaces, self._find_depth())
        mine = [all_at(writer.depth)] if self._takes_all else self.selectors
        named, others = split_folder(self._folder, mine)
        hidden = [] if self._takes_all else others
        filled = [path for path in named if _has_data(self._folder / path)]
        try:
            self.aside.take(named + others if writer.replaces else hidden)
            has_succeeded = False
            try:
                yield
                has_succeeded = True
            except SystemExit as exit:
                has_succeeded = exit.code in (None, 0)
                raise
            finally:
                if has_succeeded:
                    self._check_emptying(writer, filled)
                    self._accept(writer, named, own)
                else:
                    self._reject(writer)
        finally:
            self.aside.bring_back()

    def _find_depth(self) -> int:
        if tuple(self.selectors) != ("*",):
            return depth_of(self.selectors[0]) if self.selectors else 0
        return self._plan(Writer(), []).depth

    def _plan(self, writer: Writer, before: list[str]) -> Layout:
        try:
            return plan_layout(list_tree(self._folder), writer, set(map(name_of, before)))
        except (UsageError, TooLarge) as error:
            raise TaskFailure(f"the dataset {self.use.dataset} can't be saved: {error}") from None

    def _check_emptying(self, writer: Writer, filled: list[str]) -> None:
        """`filled` has those of its paths that had data. What it has replaced comes back."""
        if writer.adds_only:
            filled = [path for path in filled if (self._folder / path).exists()]
        if filled and not self.use.allows_empty and not _has_data(self._folder):
            self._reject(writer)
            raise TaskFailure(describe_emptied(self.use.dataset, filled if self.selectors else ()))
        if writer.replaces and not self.use.allows_empty:
            self._check_for_data(writer)

    def _check_for_data(self, writer: Writer) -> None:
        try:
            tree = list_tree(self._folder)
            check_for_data(tree, plan_layout(tree, writer, ()) if self.selectors else None)
        except (UsageError, TooLarge) as error:
            self._reject(writer)
            raise TaskFailure(f"the dataset {self.use.dataset} can't be saved: {error}") from None

    def _accept(self, writer: Writer, before: list[str], own: Collection[str]) -> None:
        replaced = before if writer.replaces else []
        if self.selectors:
            try:
                layout = self._plan(writer, before)
            except TaskFailure:
                self._reject(writer)
                raise
            for text in layout.describe_losses(self.use.dataset):
                self.warn(text)
            if not writer.has_whole_dataset:
                self._remove_all_but(list(layout.paths))
            for name in layout.emptied:
                (self._folder / layout.paths[name]).mkdir(parents=True, exist_ok=True)
            replaced = [path for path in replaced if name_of(path) in layout.paths]
        with_own = {parent for file in own for parent in with_parents(file)}
        for path in replaced:
            remove = self.aside.keep if path in with_own else delete
            remove(self.aside.files, path)

    def _reject(self, writer: Writer) -> None:
        if writer.replaces or not self._takes_all:
            self._remove_all_but([] if writer.replaces else self.selectors)

    def _remove_all_but(self, names: Sequence[str]) -> None:
        """All of it has appeared during the attempt, but you may have saved some of it yourself."""
        for path in split_folder(self._folder, names).others:
            is_empty = os.path.isdir(full := self._folder / path) and not os.listdir(full)
            remove = delete if is_empty or is_hidden(full.name) else self.aside.keep
            remove(self._folder, path)


def _has_data(path: Path) -> bool:
    return any(each.is_file() and each.stat().st_size for each in chain([path], path.rglob("*")))
