"""Puts the versions that an attempt was given into its working directory, and takes them back."""

from __future__ import annotations

import asyncio
import math
import os
import threading
import time
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import IO

from msgspec.structs import replace

from grampus.datasets.blobs import MISSING, Damaged, Fetch
from grampus.datasets.index import Index
from grampus.datasets.restore import restore
from grampus.domain.datasets.damage import describe_damage
from grampus.domain.datasets.records import is_records
from grampus.domain.datasets.versions import GivenDataset, version_name
from grampus.domain.scalars.size import describe_size
from grampus.errors import Refused
from grampus.storage.damage_notes import record_damage
from grampus.system.disk_space import FULL_DISK
from grampus.tasks.failure import TaskFailure
from grampus.tasks.launch import plan
from grampus.tasks.tracking.file_archive import name_files
from grampus.worker.datasets.attempt_datasets import AttemptDatasets
from grampus.worker.datasets.copies import Copies, Copy, Loan
from grampus.worker.datasets.copy_thread import CopyThread
from grampus.worker.datasets.dlt_state import forget_other_folders
from grampus.worker.datasets.records import write_records
from grampus.worker.datasets.versions import Opened, clone, open_version
from grampus.worker.datasets.work_paths import (
    FIXED_FOLDERS,
    WORK_PATH,
    describe_move,
    find_mention,
    fixed_name,
    folders_of,
    work_path_of,
)
from grampus.worker.process.file_tree import remove
from grampus.worker.staging.blob_transfer import BlobTransfer
from grampus.worker.staging.booked.process import CannotStartHere
from grampus.worker.staging.needed_blobs import BlobLost, NeededBlob
from grampus.worker.staging.staged_attempt import StagedAttempt

#: How long an attempt waits for a fixed folder before it is returned, and how often it looks.
FOLDER_TIMEOUT_S, _FOLDER_POLL_S = 60.0, 0.1

FetchBlob = Callable[[NeededBlob], Awaitable[None]]


@dataclass
class _Part:
    """One dataset of the attempt that is being prepared."""

    given: GivenDataset
    copy: Copy
    folder: str
    writes: bool
    deployed: str


class DatasetLending:
    """Use it on the event loop."""

    def __init__(
        self,
        folder: Path,
        transfer: BlobTransfer,
        now: Callable[[], int],
        has_mounts: Callable[[], bool],
    ) -> None:
        """`folder` is the worker's. `has_mounts` says whether the warden can show folders."""
        self.copies = Copies(folder.absolute() / "datasets" / "copies", now)
        self._fixed = folder.resolve() / FIXED_FOLDERS
        self._transfer, self._has_mounts, self._now = transfer, has_mounts, now
        self._one_at_a_time = threading.Lock()
        #: The fixed folders that attempts have.
        self._occupied: set[str] = set()

    async def lend(
        self,
        staged: StagedAttempt,
        bundle: str | None,
        held: str,
        fetch: FetchBlob,
        on_progress: Callable[[str], None],
    ) -> None:
        """Sets `staged.datasets`. `held` is as in `Loan`. Raises BlobLost, TaskFailure,
        CannotStartHere, what `fetch` raises, and OSError, after which it can be called again."""
        assert staged.invocation is not None
        assert staged.folder is not None
        task = plan(staged.invocation.spec).task
        given = {each.dataset: each for each in staged.invocation.datasets}
        state = staged.datasets = staged.datasets or AttemptDatasets(staged.folder)
        parts = []
        for name, folder in folders_of(task).items():
            if name not in given:
                raise TaskFailure(f"the server has sent no version of the dataset {name}")
            if name not in state.copies:
                state.copies[name] = self.copies.take(given[name])
            deployed = _find_deployed(bundle, name, folder)
            part = _Part(given[name], state.copies[name], folder, name in task.writes, deployed)
            if name not in state.opened:
                try:
                    state.opened[name] = await self._fill(staged, part, fetch, on_progress)
                except OSError as error:
                    if error.errno not in FULL_DISK:  # Perhaps it has another user's files.
                        self.copies.discard(state.copies.pop(name))
                    else:
                        error.strerror = _describe_no_room(given[name])
                    raise
            parts.append(part)
        if not state.shown:
            await self._choose_path(state, parts, on_progress)
        for part in parts:
            if part.copy.files.exists():
                await self._move_in(staged.stem, state, part, held)

    async def _fill(
        self,
        staged: StagedAttempt,
        part: _Part,
        fetch: FetchBlob,
        on_progress: Callable[[str], None],
    ) -> Opened:
        """Makes a copy equal to its version, plus the deployed files."""
        given, copy = part.given, part.copy
        hash, size = (given.content.hash, given.content.size) if given.content else ("", 0)
        await self._make_room(size - copy.record.size)
        thread, neighbor = CopyThread(copy, on_progress), self.copies.find_lent(given.dataset)
        open_blob = partial(self.open_blob, staged, given, thread, fetch)

        def work() -> tuple[Opened, bytes]:
            opened = open_version(given, part.deployed, open_blob)
            if is_records(given.dataset):
                write_records(
                    given, copy, partial(self._open_once, open_blob), thread.progress, self._now()
                )
                return opened, b""
            index = opened.index
            if neighbor and index and not copy.files.exists() and self._lacks_packs(index):
                clone(neighbor, copy.files, index, thread.progress)
            # A writer would commit damage as its own work, so it never shares a check.
            shares_check = not part.writes and copy.hashed_at >= staged.since.data
            on_damage = None if shares_check else partial(record_damage, is_repaired=True)
            scan = restore(
                copy.files, index, open_blob, scan=copy.record.scan, progress=thread.progress,
                on_damage=on_damage,
            )  # fmt: skip
            if not shares_check:
                copy.hashed_at = time.monotonic()
            opened.deployed.show(copy.files)
            return opened, scan

        copy.record = replace(copy.record, hash="", size=max(size, copy.record.size))
        try:
            opened, scan = await thread.run(work)
        except Damaged as error:
            text = describe_damage(given.dataset, given.version, error.blob, error.problem)
            raise BlobLost(text) from None
        copy.record = replace(copy.record, hash=hash, trial=given.trial, size=size, scan=scan)
        return opened

    @contextmanager
    def open_blob(
        self,
        staged: StagedAttempt,
        given: GivenDataset,
        thread: CopyThread,
        fetch: FetchBlob,
        hash: str,
    ) -> Iterator[IO[bytes]]:
        """Called in `thread`. With its first arguments, it is a `datasets.blobs.Fetch`."""
        name = version_name(given.dataset, given.version)
        lost = describe_damage(given.dataset, given.version, hash, MISSING)

        async def open_file() -> IO[bytes]:
            try:
                await fetch(NeededBlob(hash, f"dataset {name}", lost))
            except BlobLost:
                if _may_be_temporary(staged, given, hash):
                    raise Refused(f"the server no longer has the index of {name}") from None
                raise
            # If it is evicted just now, that is no damage, which FileNotFoundError would mean.
            try:
                file = open(self._transfer.path(hash), "rb")  # noqa: ASYNC230
            except FileNotFoundError:
                raise OSError(f"a part of dataset {name} was removed from the worker") from None
            self.let_go(staged, hash)
            return file

        with thread.call(open_file()) as file:
            yield file

    @contextmanager
    def _open_once(self, fetch: Fetch, hash: str) -> Iterator[IO[bytes]]:
        """Leaves no copy of the blob on a cluster's worker."""
        with self._one_at_a_time, fetch(hash) as file:
            if self._transfer.cleanup is not None:
                self._transfer.blobs.remove(hash, math.inf)
            yield file

    def let_go(self, staged: StagedAttempt, hash: str) -> None:
        """Lets a cluster's worker evict a blob soon, because its bytes are in a copy too."""
        if self._transfer.cleanup is not None:
            staged.blobs.discard(hash)
            self._transfer.cleanup.evict_soon(hash)

    def _lacks_packs(self, index: Index) -> bool:
        return any(self._transfer.blobs.size(pack.hash) < 0 for pack in index.packs.values())

    async def _make_room(self, size: int) -> None:
        """Raises DiskFull, so that the preparation waits until the evicted files are gone."""
        if size > 0 and (lacking := size - self._transfer.blobs.spare_bytes()) > 0:
            await self._transfer.make_room(size)
            self.copies.evict(min(lacking, size - self._transfer.blobs.spare_bytes()))
            self._transfer.blobs.require_spare(size)

    async def _choose_path(
        self, state: AttemptDatasets, parts: list[_Part], on_progress: Callable[[str], None]
    ) -> None:
        if self._has_mounts():
            state.shown = WORK_PATH
            return
        wanted = str(self._fixed / fixed_name(parts[0].given)) if parts[0].writes else ""
        # A reader or a trial that follows such a path must find its own copy there.
        for part in reversed(parts):
            before = work_path_of(part.given.content.path) if part.given.content else ""
            for path in dict.fromkeys((str(self._fixed / part.given.dataset), before)):
                is_other = os.path.dirname(path) == str(self._fixed) and path != wanted
                if is_other and await _find_mention(state, part, path):
                    wanted = path
        if wanted:
            await self._wait_for(wanted, on_progress)
            self._fixed.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._clear(wanted)
            os.rename(state.work, wanted)
            self._occupied.add(wanted)
            state.work = wanted
        state.shown = await asyncio.to_thread(os.path.realpath, state.work)

    async def _wait_for(self, folder: str, on_progress: Callable[[str], None]) -> None:
        why = f"another task is using {folder}, and this worker can't give each its own"
        for _ in range(int(FOLDER_TIMEOUT_S / _FOLDER_POLL_S)):
            if folder not in self._occupied:
                return
            on_progress(why)
            await asyncio.sleep(_FOLDER_POLL_S)
        raise CannotStartHere(why)

    async def _move_in(self, stem: str, state: AttemptDatasets, part: _Part, held: str) -> None:
        given, copy, path = part.given, part.copy, f"{state.shown}/{part.folder}"
        if given.content is not None and (before := given.content.path) not in ("", path):
            moved = before if work_path_of(before) == state.shown else work_path_of(before)
            if file := await _find_mention(state, part, moved):
                state.warnings[describe_move(given, file, path)] = None
        opened = state.opened[given.dataset]
        adapt = partial(forget_other_folders, copy.files, opened, state.shown)
        await CopyThread(copy, lambda _: None).run(adapt)
        if hidden := opened.deployed.surprises:
            state.warnings[_describe_hidden(given, [f"{part.folder}/{x}" for x in hidden])] = None
        target = os.path.join(state.work, part.folder)
        if part.deployed:
            await asyncio.to_thread(remove, target)
        os.makedirs(os.path.dirname(target), exist_ok=True)
        loan = Loan(stem, given, part.writes, state.work, held, part.folder, path, part.deployed)
        copy.record = replace(copy.record, loan=loan)
        copy.save()
        os.rename(copy.files, target)

    def adopt(self, staged: StagedAttempt) -> None:
        """Continues the loans of an attempt that an earlier process has launched."""
        record = staged.folder_record
        if record is not None and record.shown:
            copies = {copy.record.dataset: copy for copy in self.copies.lent_to(staged.stem)}
            staged.datasets = AttemptDatasets(record.path, record.shown, copies)
            if os.path.dirname(record.path) == str(self._fixed):
                self._occupied.add(record.path)

    def recover(self, adopted: Collection[str]) -> None:
        """Call it once after `adopt`, before old working directories are removed."""
        self.copies.recover(adopted)
        for folder in list(self._fixed.glob("*")):
            if str(folder) not in self._occupied:
                self._clear(str(folder))

    def release(self, staged: StagedAttempt) -> None:
        state, staged.datasets = staged.datasets, None
        if state is None:
            return
        for copy in state.copies.values():
            # Nobody has reported the end of an attempt with a slot, so it may still be writing.
            (self.copies.give_back if staged.slot is None else self.copies.discard)(copy)
        if state.work in self._occupied:
            self._occupied.remove(state.work)
            self._clear(state.work)

    def _clear(self, folder: str) -> None:
        """Frees the path of a fixed folder at once. Raises OSError."""
        if os.path.lexists(folder):
            aside = f"{self._fixed}/.{os.urandom(8).hex()}"
            os.rename(folder, aside)
            asyncio.get_running_loop().run_in_executor(None, remove, aside)

    def evict(self) -> None:
        """Removes old copies, and one more for each call while the disk is almost full."""
        if len(self.copies):
            self.copies.evict(0 if self._transfer.blobs.spare_bytes() else 1)


def _find_deployed(bundle: str | None, dataset: str, folder: str) -> str:
    """Returns the dataset's folder in the bundle, or "". Raises TaskFailure if a file is there."""
    if bundle is None:
        return ""
    for path in (Path(folder), *Path(folder).parents):
        if os.path.isfile(os.path.join(bundle, path)):
            raise TaskFailure(
                f"the dataset {dataset} needs the folder {folder}, but {path} is one of the"
                " workflow's files. Choose another folder"
            )
    deployed = os.path.abspath(os.path.join(bundle, folder))
    return deployed if os.path.isdir(deployed) else ""


def _may_be_temporary(staged: StagedAttempt, given: GivenDataset, hash: str) -> bool:
    """Returns True for a blob that the leader may have made only to keep the assignment small. It
    does that from the third dataset on, and the next assignment brings the blob again."""
    earlier = () if staged.invocation is None else staged.invocation.datasets[:2]
    return given.content is not None and hash == given.content.hash and given not in earlier


async def _find_mention(state: AttemptDatasets, part: _Part, path: str) -> str | None:
    files = state.opened[part.given.dataset].files
    return await asyncio.to_thread(find_mention, part.copy.files, files, path)


def _describe_hidden(given: GivenDataset, files: list[str]) -> str:
    name = given.dataset
    return (
        f"it got {name_files(files, str)} from the dataset {name}, which hides the different"
        " content that you deployed. To use that instead, run grampus dataset get"
        f" {name} FOLDER, delete it there, and run grampus dataset put {name} FOLDER. To keep the"
        " dataset's, stop deploying it"
    )


def _describe_no_room(given: GivenDataset) -> str:
    text = f"the disk has no room for dataset {version_name(given.dataset, given.version)}"
    if given.content is not None:
        text += f", which takes {describe_size(given.content.size)}"
    return f"{text}: free some space, or use a group whose workers have larger disks"
