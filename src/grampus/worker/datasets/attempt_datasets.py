"""The datasets of one attempt."""

from __future__ import annotations

from dataclasses import dataclass, field

from grampus.worker.datasets.copies import Copy
from grampus.worker.datasets.versions import Opened
from grampus.worker.datasets.work_paths import WORK_PATH


@dataclass
class AttemptDatasets:
    #: Its working directory, and the path at which it sees that; "" until that is chosen.
    work: str
    shown: str = ""
    #: By `GivenDataset.key`. An attempt of an earlier process has no opened versions.
    copies: dict[str, Copy] = field(default_factory=dict)
    opened: dict[str, Opened] = field(default_factory=dict)
    #: The datasets whose copies are equal to their versions by now.
    filled: set[str] = field(default_factory=set)
    #: Their entries in `Launch.read_only`.
    read_only: dict[str, tuple[str, str]] = field(default_factory=dict)
    #: Those that are known before its start, in order.
    warnings: dict[str, None] = field(default_factory=dict)

    @property
    def mounts(self) -> tuple[tuple[str, str], ...]:
        """As in `Launch`."""
        return ((self.work, self.shown),) if self.shown == WORK_PATH else ()

    def as_shown(self, path: str) -> str:
        """Returns the path at which the attempt sees a file of the worker."""
        return _move(path, self.work, self.shown)

    def on_disk(self, path: str) -> str:
        """The reverse of `as_shown`."""
        return _move(path, self.shown, self.work)

    @property
    def folders(self) -> tuple[str, ...]:
        """The folders of the datasets, relative to the working directory."""
        return tuple(loan.folder for copy in self.copies.values() if (loan := copy.record.loan))


def _move(path: str, old: str, new: str) -> str:
    return new + path.removeprefix(old) if f"{path}/".startswith(f"{old}/") else path
