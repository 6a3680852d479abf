"""Downloads a version, or some of its folders into a copy whose other folders stay."""

from __future__ import annotations

import dataclasses
import os
import stat
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from grampus.datasets.blobs import Fetch
from grampus.datasets.clearing import grant
from grampus.datasets.entries import Entry
from grampus.datasets.folder_selection import select_folders
from grampus.datasets.index import Index
from grampus.datasets.listing import Found, kind_of
from grampus.datasets.named_folders import (
    all_at,
    is_folder,
    move,
    name_some,
    require_root,
    split_folder,
)
from grampus.datasets.partitioned import join_partitions
from grampus.datasets.progress import Meter, Progress
from grampus.datasets.reading import hash_file
from grampus.datasets.restore import restore
from grampus.datasets.scans import Stamp
from grampus.domain.datasets.partition_names import depth_of, describe_no_match, takes_all
from grampus.domain.datasets.partitions import Partition
from grampus.errors import NotFound, Refused
from grampus.sdk.datasets import folders
from grampus.sdk.datasets.addresses import Address
from grampus.sdk.datasets.lanes import Lanes
from grampus.sdk.datasets.parts import Parts


@dataclass(frozen=True)
class Download:
    """Its methods return the index of what the address names."""

    address: Address
    folder: Path
    replaces: bool
    progress: Progress

    def of_folders(self, index: Index, parts: Parts) -> Index:
        """For a version without partitions."""
        index, missing = select_folders(index, self.address.selectors)
        if missing:
            raise self._not_found()
        if self._takes_all:
            folders.download(self.folder, index, parts.fetch, self.replaces, self.progress)
        else:
            self._update(index, depth_of(self.address.selector), parts.fetch, None)
        return index

    def of_partitions(self, partitions: Sequence[Partition], parts: Parts) -> Index:
        if not partitions and not self._takes_all:
            raise self._not_found()
        last = partitions[-1].name if partitions else ""
        require_root(self.folder, last)
        with Lanes(parts) as lanes:
            index = join_partitions(lanes.open(partitions))
            if self._takes_all and not folders.check_target(self.folder, self.folder.resolve()):
                folders.download(
                    self.folder, index, lanes.fetch, self.replaces, self.progress, lanes.announce
                )
            else:
                self._update(index, depth_of(last), lanes.fetch, lanes.announce)
        return index

    @property
    def _takes_all(self) -> bool:
        return takes_all(self.address.selectors)

    def _not_found(self) -> NotFound:
        return NotFound(describe_no_match(self.address.whole, self.address.selector))

    def _update(self, index: Index, depth: int, fetch: Fetch, announce: folders.Announce) -> None:
        """Swaps the folders at this depth that differ, once all of them have arrived."""
        target, wanted = self.folder.resolve(), _group(index, depth)
        try:
            present = self._list_present(target, depth)
            present.update(path for path in wanted if os.path.lexists(target / path))
            same = {x for x in present & wanted.keys() if self._is_same(target, index, wanted[x])}
            leaving, arriving = sorted(present - same), sorted(wanted.keys() - same)
            if leaving and not self.replaces:
                raise Refused(
                    f"{self.folder} differs from {self.address.whole} in {name_some(leaving)}. Name"
                    " a new folder, or pass --replace (in Python, replace=True) to overwrite or"
                    " delete these"
                )
            if not leaving and not arriving:
                return
            needed = _without(index, {entry.path for path in same for entry in wanted[path]})
            has_no_room_beside = os.path.ismount(target) or Path.cwd().is_relative_to(target)
            with folders.work_folder(target / "grampus" if has_no_room_beside else target) as work:
                new, old = work / "new", work / "old"
                restore(new, needed, fetch, announce=announce, progress=self.progress)
                folders.sync_files(new, needed)
                folders.remove_folder(old, fetch)
                for path in leaving:
                    _move_writable(target, old, path)
                for path in arriving:
                    _move_writable(new, target, path)
                folders.remove_folder(new, fetch)
                folders.remove_folder(old, fetch)
        except OSError as error:
            raise Refused(f"{self.folder} cannot be written: {error.strerror or error}") from error

    def _list_present(self, target: Path, depth: int) -> set[str]:
        if self._takes_all:
            named, others = split_folder(target, [all_at(depth)])
            return {*named, *others}
        selector = self.address.selector
        return set(split_folder(target, [selector + "/*" * (depth - depth_of(selector))]).named)

    def _is_same(self, target: Path, index: Index, entries: list[Entry]) -> bool:
        top, *inside = entries
        path = target / os.fsdecode(top.path)
        if kind_of(status := path.lstat()) != top.kind:
            return False
        if top.kind == "link":
            return os.readlink(bytes(path)) == top.target
        if top.kind == "file":
            found, meter = Found(top, Stamp.of(status)), Meter(None, "reading")
            is_same_size = status.st_size == top.size
            return (
                is_same_size and hash_file(bytes(target), found, None, None, meter) == top.digests
            )
        moved = (replace(each, path=each.path[len(top.path) + 1 :]) for each in inside)
        content = replace(index.content, size=sum(each.size for each in inside))
        part = dataclasses.replace(index, content=content, entries={x.path: x for x in moved})
        return folders.is_same(path, part, self.progress)


def _group(index: Index, depth: int) -> dict[str, list[Entry]]:
    """Returns the entries of each path at this depth, and of each file above it."""
    groups = defaultdict[str, list[Entry]](list)
    for entry in index.entries.values():
        levels = os.fsdecode(entry.path).split("/")
        if len(levels) >= depth or entry.kind != "folder":
            groups["/".join(levels[:depth])].append(entry)
    return groups


def _without(index: Index, paths: set[bytes]) -> Index:
    entries = {
        path: replace(entry, same_as=b"") if entry.same_as in paths else entry
        for path, entry in index.entries.items()
        if path not in paths
    }
    return dataclasses.replace(index, entries=entries)


def _move_writable(source: Path, target: Path, path: str) -> None:
    """Only a writable folder can move, or give up what is in it."""
    for folder in filter(is_folder, ((source / path).parent, source / path)):
        grant(bytes(folder), folder.stat(), stat.S_IRWXU)
    move(source, target, path)
