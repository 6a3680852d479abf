"""Keeps the worker's copies of datasets, and lends each to one attempt at a time.

A copy's files move into the attempt's working directory, and back afterward. Nothing here is
trusted: `restore` compares a copy with the wanted version before each use. The record of a copy
only says which one is likely to be closest, and where its files are while it is lent.

A shared copy stays where it is. Each of its readers has a *view* of it, which is a copy
without files.
"""

from __future__ import annotations

import asyncio
import math
import os
import stat
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.datasets.formats import FIRST_FORMAT
from grampus.domain.datasets.partition_names import is_pattern
from grampus.domain.datasets.records import is_records
from grampus.domain.datasets.versions import GivenDataset
from grampus.worker.datasets.shares import Share
from grampus.worker.disk.idle import Idle
from grampus.worker.process.file_tree import remove

#: How many unused copies stay.
MAX_UNUSED = 64
#: How many of a dataset's unused copies are safe from tasks that need far less of it.
_MAX_SPARED = 4
#: How long a dataset's most recently used copy stays, and how long its others do, in ms.
KEEP_MS, KEEP_SPARE_MS = 7 * 24 * 3600 * 1000, 10 * 60 * 1000
_RECORD = "record"


class Loan(Struct, frozen=True):
    """What the next process of the worker needs to finish the attempt that has a copy."""

    stem: str
    given: GivenDataset
    writes: bool
    #: The attempt's working directory, where that moves if it is held, and the dataset's folder
    #: relative to it.
    work: str
    held: str
    folder: str
    #: The absolute path at which the attempt sees the dataset.
    path: str
    #: The folder with the deployed files that belong there, or "".
    deployed: str = ""
    #: For a writer: the format of its version, and the `WorkerNotes.inputs` to store there.
    format: int = FIRST_FORMAT
    inputs: dict[str, str] = {}
    is_read_only: bool = False
    replaces: bool = False
    #: It replaces, and doesn't have `allow_empty`.
    needs_data: bool = False

    def on_disk(self) -> str:
        work = self.work if os.path.lexists(self.work) else self.held
        path = os.path.join(os.path.realpath(os.path.dirname(work)), os.path.basename(work))
        return os.path.join(path, self.folder)

    def locate(self) -> str | None:
        """Returns the dataset's folder; None if the task has removed it, or put something else in
        its place. A link might lead to a folder that isn't ours."""
        path = self.on_disk()
        return path if os.path.isdir(path) and os.path.realpath(path) == path else None


class CopyRecord(Struct, frozen=True):
    dataset: str
    #: The version that it was last equal to, the trial that used it, and its size then.
    hash: str = ""
    trial: str = ""
    size: int = 0
    used_at: int = 0
    #: The record of `commit` or `restore`.
    scan: bytes = b""
    loan: Loan | None = None
    #: For a view: the name of the shared copy's home.
    base: str = ""
    #: The part of the version that it had; all of it if there are none.
    selectors: tuple[str, ...] = ()


@dataclass(eq=False)
class Copy:
    home: Path
    record: CopyRecord
    is_taken: bool = False
    #: The threads that work on it. One may outlive its attempt for a moment.
    threads: int = 0
    #: When to ask the servers again whether they have its blobs, by the loop's clock.
    check_at: float = 0
    #: When all its bytes were last compared with a version, in monotonic time.
    hashed_at: float = -math.inf
    #: For a view: the shared copy.
    base: Copy | None = None
    #: Set while further readers may share it.
    share: Share | None = None
    #: For a team: the parent of `private`.
    records: Path | None = None

    @property
    def private(self) -> Path:
        """The folder for what no team may change."""
        return self.home if self.records is None else self.records / self.home.name

    @property
    def files(self) -> Path:
        """Where its files are unless it is lent."""
        return self.home / "files"

    @property
    def is_free(self) -> bool:
        return not (self.is_taken or self.threads)

    def locate(self) -> str | None:
        """Returns where its files are now, as `Loan.locate` does."""
        return str(self.files) if self.record.loan is None else self.record.loan.locate()

    def saved_ns(self) -> int:
        """Returns the disk's time of the last `save`, with which a loan begins. Raises OSError."""
        return (self.private / _RECORD).stat().st_ctime_ns

    def save(self) -> None:
        """Raises OSError."""
        aside = self.private / f"{_RECORD}.new"
        aside.write_bytes(msgspec.msgpack.encode(self.record))
        aside.rename(self.private / _RECORD)


class Copies:
    """Use it on the event loop."""

    def __init__(self, folder: Path, now: Callable[[], int], records: Path | None = None) -> None:
        self._folder, self._now, self._records = folder, now, records
        self._copies: list[Copy] = []
        self._unreadable: list[Path] = []
        #: The removals of files that are under way.
        self.removals: set[asyncio.Future[None]] = set()
        for name in {x.name for top in {folder, records or folder} for x in top.glob("*")}:
            home, private = folder / name, (records or folder) / name
            try:
                record = msgspec.msgpack.decode((private / _RECORD).read_bytes(), type=CopyRecord)
                self._copies.append(Copy(home, record, record.loan is not None, records=records))
            except (OSError, msgspec.DecodeError):
                self._unreadable += {home, private}
        by_name = {copy.home.name: copy for copy in self._copies}
        for copy in self._copies:
            copy.base = by_name.get(copy.record.base)
            if copy.base is not None:
                copy.base.is_taken = True

    def lent_to(self, stem: str) -> list[Copy]:
        return [c for c in self._copies if c.record.loan is not None and c.record.loan.stem == stem]

    def recover(self, adopted: Collection[str]) -> None:
        """Takes back what an earlier process has lent to attempts that are over. `adopted` has the
        stems of the others."""
        while self._unreadable:
            self._remove_later(self._unreadable.pop())
        for copy in list(self._copies):
            if copy.record.loan is not None and copy.record.loan.stem not in adopted:
                self.give_back(copy)
        for copy in list(self._copies):
            if copy.is_free and not copy.files.exists():
                self.discard(copy)

    def take(self, given: GivenDataset, size: int = 0) -> Copy:
        """Returns the free copy that is closest to a version, or an empty one. Raises OSError."""
        copy = self.find_free(given, size) or self._add(CopyRecord(given.dataset))
        copy.home.mkdir(mode=0o700, parents=True, exist_ok=True)
        copy.is_taken = True
        return copy

    def find_free(self, given: GivenDataset, size: int) -> Copy | None:
        """`size` is how many bytes of the version the attempt needs."""
        view, selectors = given.view, set(given.selectors)

        def closeness(copy: Copy) -> tuple[bool, bool, int, bool, int]:
            record = copy.record
            is_same_part = record.selectors == given.selectors
            overlap = len(selectors.intersection(record.selectors))
            is_same_trial = record.trial == given.trial
            return record.hash == view, is_same_part, overlap, is_same_trial, record.used_at

        def is_too_good(record: CopyRecord) -> bool:
            """A task that needs one day mustn't wipe what tomorrow's reader of all days needs."""
            has_many = len(record.selectors) != 1 or is_pattern(record.selectors[0])
            return bool(selectors) and has_many and record.size > 2 * size

        free = [copy for copy in self._of(given.dataset) if copy.is_free]
        if fitting := [copy for copy in free if not is_too_good(copy.record)]:
            return max(fitting, key=closeness)
        if len(free) <= _MAX_SPARED:
            return None
        free.remove(max(free, key=lambda copy: copy.record.size))
        return min(free, key=lambda copy: copy.record.used_at)

    def _add(self, record: CopyRecord) -> Copy:
        copy = Copy(self._folder / os.urandom(8).hex(), record, records=self._records)
        for folder in {copy.home, copy.private}:
            folder.mkdir(mode=0o700, parents=True)
        self._copies.append(copy)
        return copy

    def add_view(self, base: Copy) -> Copy:
        """Shares a taken copy until its last view is given back. Raises OSError."""
        view = self._add(CopyRecord(base.record.dataset, base=base.home.name))
        view.base, view.is_taken = base, True
        return view

    def find_shared(self, key: object) -> Copy | None:
        return next((copy for copy in self._copies if copy.share and copy.share.key == key), None)

    def _end_sharing(self, base: Copy) -> None:
        if not any(copy.base is base for copy in self._copies):
            # Release 0.5.0 had a shared copy's files in another place.
            (self.give_back if base.files.exists() else self.discard)(base)

    def find_taken(self, dataset: str, hash: str) -> Copy | None:
        """Returns a filled copy that an attempt has, with this version if there is one."""
        filled = [copy for copy in self._of(dataset) if copy.is_taken and copy.record.hash]
        return max(filled, key=lambda copy: copy.record.hash == hash, default=None)

    def find_largest(self, dataset: str) -> Copy | None:
        filled = (copy for copy in self._of(dataset) if copy.record.hash)
        return max(filled, key=lambda copy: copy.record.size, default=None)

    def _of(self, dataset: str) -> list[Copy]:
        return [copy for copy in self._copies if copy.record.dataset == dataset]

    def give_back(self, copy: Copy) -> None:
        """Frees a copy. All processes of its attempt must have ended."""
        if copy.record.base:
            self.discard(copy)
            return
        loan = copy.record.loan
        copy.record = replace(copy.record, loan=None, used_at=self._now())
        copy.is_taken, copy.share = False, None
        try:
            if loan is not None and not copy.files.exists():
                if (folder := loan.locate()) is None:
                    raise FileNotFoundError
                move_folder(Path(folder), copy.files)
            copy.save()
        except OSError:
            self.discard(copy)
        else:
            if is_records(copy.record.dataset):  # They would outlast their expiry here.
                self.discard(copy)

    def discard(self, copy: Copy) -> None:
        """Forgets a copy. If it is lent, its files go with the attempt's working directory."""
        self._copies.remove(copy)
        with suppress(OSError):
            (copy.private / _RECORD).unlink()
        for folder in {copy.home, copy.private}:
            self._remove_later(folder)
        if copy.base is not None:
            self._end_sharing(copy.base)

    async def list_idle(self) -> list[Idle]:
        return [
            Idle(
                copy, copy.record.size, copy.record.used_at, partial(self._drop, copy), is_data=True
            )
            for copy in self._copies
            if copy.is_free
        ]

    async def _drop(self, copy: Copy) -> None:
        if copy.is_free and copy in self._copies:
            self.discard(copy)
            await asyncio.wait(self.removals)

    def evict(self) -> None:
        """Removes the copies that aren't worth keeping. The longest unused go first."""
        free = [copy for copy in self._copies if copy.is_free]
        free.sort(key=lambda copy: copy.record.used_at)
        newest = {copy.record.dataset: copy for copy in free}
        for left, copy in zip(range(len(free), 0, -1), free, strict=True):
            last = newest[copy.record.dataset]
            has_more = last.record.selectors and copy is self.find_largest(copy.record.dataset)
            keep = KEEP_MS if copy is last or has_more else KEEP_SPARE_MS
            if left > MAX_UNUSED or self._now() - copy.record.used_at > keep:
                self.discard(copy)

    def _remove_later(self, folder: Path) -> None:
        removal = asyncio.get_running_loop().run_in_executor(None, remove, str(folder))
        self.removals.add(removal)
        removal.add_done_callback(self.removals.discard)

    def __iter__(self) -> Iterator[Copy]:
        return iter(self._copies)

    def __len__(self) -> int:
        return len(self._copies)


def move_folder(source: Path, target: Path) -> None:
    """Keeps its mode and its time. Raises OSError."""
    before = source.stat()
    target.parent.mkdir(parents=True, exist_ok=True)
    source.chmod(stat.S_IRWXU)  # Only a writable folder can move.
    source.rename(target)
    target.chmod(stat.S_IMODE(before.st_mode))
    os.utime(target, ns=(before.st_atime_ns, before.st_mtime_ns))
