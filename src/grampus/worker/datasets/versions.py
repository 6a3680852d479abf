"""Opens the version that an attempt was given. Everything here blocks."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from grampus.datasets.blobs import Fetch, read_blob
from grampus.datasets.entries import REPLACED_PATH, Entry
from grampus.datasets.index import Index, read_index
from grampus.datasets.restore import read_replaced
from grampus.domain.datasets.partition_names import depth_of
from grampus.domain.datasets.partitions import decode_partitions
from grampus.domain.datasets.records import RECORDS_FILE, is_records
from grampus.domain.datasets.versions import GivenDataset, PartitionList
from grampus.worker.datasets.deployed_files import DeployedFiles

if TYPE_CHECKING:
    from grampus.datasets.partitioned import OpenPartition


@dataclass(frozen=True)
class Opened:
    #: What the task sees. None if it starts from an empty folder.
    index: Index | None
    deployed: DeployedFiles
    #: The files that the worker itself has changed for the attempt.
    adapted: set[str] = field(default_factory=set)
    #: The names of its partitions that exist; None unless the dataset is partitioned.
    existing: list[str] | None = None
    #: Those that are in `index`.
    partitions: Mapping[str, OpenPartition] = field(default_factory=dict)
    #: The selectors that match nothing in a dataset without partitions.
    missing: list[str] = field(default_factory=list)
    #: If there are any: the names of its folders that are as deep as the first one.
    similar: list[str] = field(default_factory=list)

    @property
    def is_partitioned(self) -> bool:
        return self.existing is not None

    @property
    def files(self) -> list[Entry]:
        """The files and links that the task gets from the version."""
        entries = () if self.index is None else self.index.entries.values()
        return [e for e in entries if e.kind != "folder" and e.path != REPLACED_PATH]


def open_version(
    given: GivenDataset,
    deployed: str,
    fetch: Fetch,
    replaces: bool = False,
    announce: Callable[[list[str]], object] = len,
) -> Opened:
    """`deployed` is the dataset's folder in the bundle, or "". `announce` receives the blobs that
    are about to be fetched. Raises Damaged, UsageError and OSError."""
    if is_records(given.dataset):
        return Opened(None, DeployedFiles("", None, b""), {RECORDS_FILE})
    if given.partitions is not None:
        return _open_partitions(given.partitions, fetch, replaces, announce)
    if given.content is None or replaces:
        return Opened(None, DeployedFiles(deployed, None, b""))
    index = read_index(given.content, fetch)
    # The notes can be in a pack that a reader of some folders has no other use for.
    notes = read_replaced(index, fetch) if deployed or not given.selectors else b""
    deployed_files = DeployedFiles(deployed, index, notes)
    if not given.selectors:
        return Opened(index, deployed_files)
    from grampus.datasets.folder_selection import list_folders, select_folders, select_paths

    selected, not_stored = select_folders(index, given.selectors)
    paths, not_deployed = select_paths(given.selectors, deployed_files.paths)
    deployed_files.narrow(paths, selected)
    missing = sorted(set(not_stored) & set(not_deployed))
    similar = list_folders(index, depth_of(missing[0])) if missing else []
    return Opened(selected, deployed_files, missing=missing, similar=similar)


def _open_partitions(
    listed: PartitionList, fetch: Fetch, replaces: bool, announce: Callable[[list[str]], object]
) -> Opened:
    from grampus.datasets.partitioned import join_partitions, open_partitions

    rows = decode_partitions(listed.data or read_blob(fetch, listed.hash, listed.size))
    existing, no_files = [row.name for row in rows], DeployedFiles("", None, b"")
    if replaces or not rows:
        return Opened(None, no_files, existing=existing)
    announce([row.hash for row in rows])
    partitions = open_partitions(rows, fetch)
    return Opened(join_partitions(partitions), no_files, existing=existing, partitions=partitions)
