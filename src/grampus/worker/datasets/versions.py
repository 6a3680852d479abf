"""Opens the version that an attempt was given. Everything here blocks."""

from __future__ import annotations

from dataclasses import dataclass, field

from grampus.datasets.blobs import Fetch
from grampus.datasets.entries import REPLACED_PATH, Entry
from grampus.datasets.index import Index, read_index
from grampus.datasets.restore import read_replaced
from grampus.domain.datasets.records import RECORDS_FILE, is_records
from grampus.domain.datasets.versions import GivenDataset
from grampus.worker.datasets.deployed_files import DeployedFiles


@dataclass(frozen=True)
class Opened:
    #: None for a dataset that doesn't exist yet.
    index: Index | None
    deployed: DeployedFiles
    #: The files that the worker itself has changed for the attempt.
    adapted: set[str] = field(default_factory=set)

    @property
    def files(self) -> list[Entry]:
        """The files and links that the task gets from the version."""
        entries = () if self.index is None else self.index.entries.values()
        return [e for e in entries if e.kind != "folder" and e.path != REPLACED_PATH]


def open_version(given: GivenDataset, deployed: str, fetch: Fetch) -> Opened:
    """`deployed` is the dataset's folder in the bundle, or "". Raises Damaged and OSError."""
    if is_records(given.dataset):
        return Opened(None, DeployedFiles("", None, b""), {RECORDS_FILE})
    if given.content is None:
        return Opened(None, DeployedFiles(deployed, None, b""))
    index = read_index(given.content, fetch)
    return Opened(index, DeployedFiles(deployed, index, read_replaced(index, fetch)))
