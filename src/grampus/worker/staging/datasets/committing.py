"""Makes the next versions of what a successful attempt has written, and checks what it has read."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext, suppress
from functools import partial
from typing import NamedTuple, TypeVar

from msgspec.structs import replace

from grampus.datasets.blobs import Damaged, Fetch
from grampus.datasets.commit import Committed, commit
from grampus.datasets.entries import show_path
from grampus.datasets.index import Index
from grampus.datasets.partition_layout import Writer, check_for_data, list_markers, list_tree
from grampus.domain.datasets.damage import describe_damage
from grampus.domain.datasets.options import describe_read_only
from grampus.domain.datasets.versions import (
    MAX_BLOBS,
    Change,
    PartitionedChange,
    unpack_hashes,
)
from grampus.domain.run import OUTPUT_NOT_KEPT
from grampus.errors import GrampusError, TooLarge, UsageError
from grampus.system.disk_space import FULL_DISK, ROOM_TIMEOUT_S
from grampus.tasks.failure import TaskFailure
from grampus.tasks.tracking.file_archive import name_files
from grampus.worker.core.inputs import ResultRead
from grampus.worker.datasets.copies import Copy, Loan
from grampus.worker.datasets.copy_thread import CopyThread
from grampus.worker.datasets.reader_changes import find_changes
from grampus.worker.datasets.versions import Opened, open_version
from grampus.worker.process.warden_messages import Ended
from grampus.worker.staging.blob_transfer import MAX_TRANSFERS, BlobTransfer, retry_delays
from grampus.worker.staging.datasets.lending import DatasetLending
from grampus.worker.staging.left_files import without_scratch
from grampus.worker.staging.needed_blobs import BlobLost, NeededBlob, NeededBlobs
from grampus.worker.staging.staged_attempt import StagedAttempt

T = TypeVar("T")
_OnSkipped = Callable[[str], object]

#: How often a writer asks whether the servers still have the blobs of its base, and how long that
#: may take, in seconds.
CHECK_INTERVAL_S, _CHECK_TIMEOUT_S = 3600.0, 30.0
#: The limit of `Content.path`.
_MAX_PATH = 1_000


class _ReaderChanges(NamedTuple):
    """Paths are relative to the dataset's folder."""

    changed: list[str]
    added: list[str]
    #: The dataset's own files that have another content now.
    edited: Sequence[str] = ()


class DatasetCommitter:
    """Handles the datasets of one attempt. It can start over in the next process of the worker,
    because the folders stay in place until the attempt is reported."""

    def __init__(
        self,
        lending: DatasetLending,
        transfer: BlobTransfer,
        staged: StagedAttempt,
        upload: Callable[[str], Awaitable[bool]],
        set_waiting: Callable[[int, str], None],
    ) -> None:
        """`upload` waits for the servers, and returns False if the blob is gone."""
        assert staged.datasets is not None
        self._lending, self._transfer, self._upload = lending, transfer, upload
        self._staged, self._state = staged, staged.datasets
        self._needed = NeededBlobs(transfer, set_waiting)
        self._set_waiting = partial(set_waiting, staged.n)
        self._mask: Callable[[str], str] = str if staged.masks is None else staged.masks.mask_text
        self._warnings: list[str] = []
        #: The datasets in which nothing has changed but the inputs that their writer has seen.
        self._with_old_notes: list[tuple[Copy, Loan]] = []
        self._stored: set[str] = set()
        self._partitioned: list[PartitionedChange] = []
        self._reader_changes: dict[str, _ReaderChanges] = {}

    async def find_unsaved(self) -> list[str]:
        """Returns the new files in the datasets' folders that no dataset will take, relative to the
        working directory: those of a reader, and markers beside a writer's partitions."""
        found = []
        for copy in self._state.copies.values():
            loan, names = copy.record.loan, []
            assert loan is not None
            if loan.writes and loan.given.partitions is not None:
                writer = Writer(loan.given.selectors, loan.replaces)
                if not writer.has_whole_dataset and (folder := loan.locate()):
                    names = await asyncio.to_thread(list_markers, folder)
            elif not (loan.writes or copy.record.base or loan.is_read_only):
                names = (await self._find_changes(copy, loan)).added
            found += [f"{loan.folder}/{name}" for name in names]
        return found

    async def finish(self, read: ResultRead, ended: Ended) -> ResultRead:
        """Returns a success with its changes, or turns it into a failure."""
        try:
            self._check_killed(ended)
            changes = await self._commit_all()
        except TaskFailure as failure:
            return read.as_failure(self._mask(str(failure)), failure.names)
        except BlobLost as error:
            return read.as_failure(str(error))
        warnings = (*map(self._mask, dict.fromkeys(self._warnings)), *read.warnings)
        return replace(
            read, datasets=changes, partitioned=tuple(self._partitioned), warnings=warnings
        )

    def _check_killed(self, ended: Ended) -> None:
        """Raises TaskFailure if a writer's background process was killed before it had finished."""
        loans = (copy.record.loan for copy in self._state.copies.values())
        written = [loan for loan in loans if loan is not None and loan.writes]
        folders, paths = (
            tuple(f"{loan.path}/" for loan in written),
            map(show_path, ended.unfinished),
        )
        if names := [os.path.relpath(x, self._state.shown) for x in paths if x.startswith(folders)]:
            what = "was still writing"
        elif written and ended.killed_job:
            names = [f"{loan.folder}/" for loan in written]
            what = f"({ended.killed_job}) was killed"
        else:
            return
        text = (
            f"{name_files(names, self._mask)} may be incomplete, because a background process"
            f" {what} when the task ended. Wait for that process (in a shell, with `wait`). If it"
            " is a server, stop it first, as in: trap 'pg_ctl stop' EXIT"
        )
        raise TaskFailure(f"nothing was saved: {text}", (OUTPUT_NOT_KEPT,))

    async def _commit_all(self) -> tuple[Change, ...]:
        record = self._staged.folder_record
        if record is None or sorted(record.datasets) != sorted(self._state.folders):
            raise TaskFailure("its worker has lost track of its datasets, so nothing was saved")
        changes: dict[str, Change] = {}
        for copy in self._state.copies.values():
            loan = copy.record.loan
            assert loan is not None
            if loan.writes and loan.given.partitions is not None:
                await self._commit_partitions(copy, loan)
            elif loan.writes:
                changes[loan.given.dataset] = await self._commit(copy, loan)
            elif not copy.record.base:
                await self._check_reader(copy, loan)
        if any(change.content for change in changes.values()):
            # Otherwise the others would make the inputs look new again next time.
            for copy, loan in list(self._with_old_notes):
                changes[loan.given.dataset] = await self._commit(copy, loan, notes_count=True)
        if sum(len(unpack_hashes(change.blobs)) for change in changes.values()) > MAX_BLOBS:
            raise TaskFailure(
                "its datasets are too large to be saved together. Write them in separate tasks",
                (OUTPUT_NOT_KEPT,),
            )
        return tuple(changes.values())

    async def _commit(self, copy: Copy, loan: Loan, *, notes_count: bool = False) -> Change:
        def work(folder: str, opened: Opened, thread: CopyThread, skip: _OnSkipped) -> Committed:
            if loan.needs_data and os.path.exists(f"{folder}/_SUCCESS"):
                check_for_data(list_tree(folder))
            settle = partial(opened.deployed.settle, folder, loan.inputs)
            settled = thread.call(self._patiently(settle))
            committed = commit(
                loan.given.dataset,
                folder,
                opened.index,
                partial(self._store, thread),
                format=loan.format,
                scan=copy.record.scan,
                path=loan.path[:_MAX_PATH],
                leave_out=settled.leave_out,
                notes_count=notes_count or settled.has_replaced,
                on_skipped=skip,
                lost=thread.call(self._find_lost(copy, opened.index)) if opened.index else (),
                secrets=self._staged.masks,
                progress=thread.progress,
            )
            if committed.change.content is None and loan.inputs != opened.deployed.notes.inputs:
                self._with_old_notes.append((copy, loan))
            return committed

        change, scan = await self._save(copy, loan, work)
        copy.record = replace(copy.record, scan=scan)
        if change.content is not None:
            copy.record = replace(copy.record, hash=change.content.hash, size=change.content.size)
        return change

    async def _commit_partitions(self, copy: Copy, loan: Loan) -> None:
        from grampus.worker.staging.datasets.saving_partitions import Saving, save_partitions

        def work(folder: str, opened: Opened, thread: CopyThread, skip: _OnSkipped) -> None:
            saving = Saving(
                store=partial(self._store, thread),
                store_pack=partial(self._store, thread, prefers_bucket=True),
                lost=thread.call(self._find_lost(copy, opened.index)) if opened.index else (),
                on_skipped=skip,
                secrets=self._staged.masks,
                progress=thread.progress,
            )
            change, warnings = save_partitions(folder, copy, opened, saving)
            self._partitioned.append(change)
            self._warnings += warnings

        await self._save(copy, loan, work)

    async def _save(
        self, copy: Copy, loan: Loan, save: Callable[[str, Opened, CopyThread, _OnSkipped], T]
    ) -> T:
        """Calls `save` in a thread, with a writer's folder. Raises TaskFailure and BlobLost."""
        given, staged = loan.given, self._staged
        refusal = f"could not save the dataset {given.dataset} from {loan.folder}/"
        if (folder := loan.locate()) is None:
            raise TaskFailure(
                f"{refusal}: the task has removed that folder, or replaced it with a file or a"
                " link. The dataset is unchanged. To empty it, create the folder again, and add"
                " `allow_empty`",
                (OUTPUT_NOT_KEPT,),
            )
        if staged.has_secrets and staged.masks is None:
            raise TaskFailure(f"{refusal}: the worker could not check it for secrets")
        thread, skipped = CopyThread(copy, self._set_waiting), list[str]()

        def work() -> T:
            opened = self._open(loan, thread)
            return save(folder, opened, thread, lambda x: skipped.append(f"{loan.folder}/{x}"))

        try:
            saved = await thread.run(work)
        except (UsageError, TooLarge) as error:
            raise TaskFailure(f"{refusal}: {error}", (OUTPUT_NOT_KEPT,)) from None
        except OSError as error:
            raise TaskFailure(f"{refusal}: {error.strerror or error}") from None
        except Damaged as error:
            text = describe_damage(given.dataset, given.version, error.blob, error.problem)
            raise BlobLost(text) from None
        if skipped:
            names = name_files(sorted(skipped), self._mask)
            self._warnings.append(
                f"the dataset {given.dataset} was saved without {names},"
                " because it can't hold sockets or named pipes. Delete them before the task ends"
            )
        return saved

    def _open(self, loan: Loan, thread: CopyThread) -> Opened:
        """Called in `thread`."""
        if (opened := self._state.opened.get(loan.given.key)) is not None:
            return opened
        fetch: Fetch = partial(
            self._lending.filler.open_blob, self._staged, loan.given, thread, self._fetch
        )
        return open_version(loan.given, loan.deployed, fetch, loan.replaces)

    async def _fetch(self, blob: NeededBlob) -> None:
        await self._needed.fetch_for(self._staged.n, blob)

    async def _find_lost(self, copy: Copy, base: Index) -> set[str]:
        """Returns the blobs that the servers have lost. A worker with a copy wouldn't notice that
        otherwise, and it is the only one that can store them again."""
        lost, now = set[str](), asyncio.get_running_loop().time()
        if now >= copy.check_at:
            with suppress(GrampusError, TimeoutError):
                async with asyncio.timeout(_CHECK_TIMEOUT_S):
                    for hash in base.blobs:
                        if not await self._transfer.is_stored(hash):
                            lost.add(hash)
            # This version may not be accepted, so look again until nothing is lost.
            copy.check_at = now if lost else now + CHECK_INTERVAL_S
        return lost

    def _store(
        self, thread: CopyThread, hash: str, data: bytes, prefers_bucket: bool = False
    ) -> None:
        """Called in `thread`. A few blobs travel at once, unless the disk is short of room."""
        has_room = self._transfer.blobs.spare_bytes() > MAX_TRANSFERS * len(data)
        if hash not in self._stored:
            self._stored.add(hash)
            thread.start(self._send(hash, data, prefers_bucket))
            thread.wait_for_started(leaving=MAX_TRANSFERS - 1 if has_room else 0)

    async def _send(self, hash: str, data: bytes, prefers_bucket: bool) -> None:
        """Stores and uploads a blob, however long the servers are away."""
        blobs = self._transfer.blobs

        def put() -> None:
            if blobs.renew(hash) < 0:
                blobs.require_spare(len(data))
                blobs.put_pieces(hash, [data])

        self._staged.blobs.add(hash)
        await self._patiently(put)
        with self._transfer.direct.at_any_size(hash) if prefers_bucket else nullcontext():
            while not await self._upload(hash):
                await self._patiently(put)
        self._lending.filler.let_go(self._staged, hash)

    async def _patiently(self, write: Callable[[], T]) -> T:
        """Calls `write` in a thread, and again for up to ROOM_TIMEOUT_S while the disk is full."""
        loop, delays = asyncio.get_running_loop(), retry_delays()
        until = loop.time() + ROOM_TIMEOUT_S
        while True:
            try:
                return await asyncio.to_thread(write)
            except OSError as error:
                if error.errno not in FULL_DISK or loop.time() >= until:
                    raise
                self._set_waiting(f"its datasets can't be stored yet: {error.strerror}")
                await self._transfer.disk.make_room_after(error)
            await asyncio.sleep(next(delays))

    async def _find_changes(self, copy: Copy, loan: Loan) -> _ReaderChanges:
        if loan.folder not in self._reader_changes:
            self._reader_changes[loan.folder] = await self._compare(copy, loan)
        return self._reader_changes[loan.folder]

    async def _compare(self, copy: Copy, loan: Loan) -> _ReaderChanges:
        thread = CopyThread(copy, self._set_waiting)

        def work(folder: str) -> _ReaderChanges:
            opened = self._open(loan, thread)
            names = find_changes(folder, opened, copy.saved_ns(), thread.progress)
            old = {show_path(entry.path) for entry in opened.files} if names else set()
            edited = [x for x in names if x in old and os.path.lexists(f"{folder}/{x}")]
            return _ReaderChanges(names, [name for name in names if name not in old], edited)

        if (folder := loan.locate()) is not None:
            try:
                return await thread.run(partial(work, folder))
            except (UsageError, TooLarge):
                pass  # It has added something that no version can have.
            except (Damaged, GrampusError, OSError):
                # Its result is good, whatever has become of the version since.
                return _ReaderChanges([], [])
        return _ReaderChanges([""], [])

    async def _check_reader(self, copy: Copy, loan: Loan) -> None:
        found, record = await self._find_changes(copy, loan), self._staged.folder_record
        assert record is not None
        changed = [f"{loan.folder}/{x}" for x in found.changed]
        if changed and loan.is_read_only:
            files = name_files(changed, self._mask)
            raise TaskFailure(describe_read_only(loan.given.dataset, files))
        if not changed:
            return
        changed = await asyncio.to_thread(
            without_scratch, self._staged.source, record.scratch, changed
        )
        # New files are kept with the run, and the dataset still has those that were moved away.
        lost = sorted({f"{loan.folder}/{x}" for x in found.edited}.intersection(changed))
        why = (
            f"because it only reads the dataset {loan.given.dataset}. To save them there, use"
            " `writes` instead of `reads`. If they are temporary, list those files in `scratch`"
        )
        if lost and not record.is_job:
            text = f"its changes to {name_files(lost, self._mask)} would be lost, {why}"
            raise TaskFailure(text, (OUTPUT_NOT_KEPT,))
        if changed:
            names = name_files(changed, self._mask)
            self._warnings.append(f"its changes to {names} aren't in the dataset, {why}")
