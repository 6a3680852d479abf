"""Puts the versions that an attempt was given into its working directory, and takes them back."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Collection
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from grampus.datasets.absolute_paths import find_mention
from grampus.domain.datasets.options import uses_of
from grampus.domain.datasets.partition_names import is_hidden
from grampus.domain.datasets.versions import GivenDataset, version_name
from grampus.domain.scalars.size import describe_size
from grampus.system.disk_space import FULL_DISK
from grampus.tasks.failure import TaskFailure
from grampus.tasks.launch import plan
from grampus.tasks.tracking.file_archive import name_files
from grampus.worker.datasets.attempt_datasets import AttemptDatasets
from grampus.worker.datasets.copies import Copies, Loan, move_folder
from grampus.worker.datasets.dlt_state import forget_other_folders
from grampus.worker.datasets.shares import can_share
from grampus.worker.datasets.work_paths import (
    FIXED_FOLDERS,
    WORK_PATH,
    describe_move,
    fixed_name,
    folders_of,
    work_path_of,
)
from grampus.worker.process.file_tree import remove
from grampus.worker.staging.blob_transfer import BlobTransfer
from grampus.worker.staging.booked.process import CannotStartHere
from grampus.worker.staging.checks.contents import Contents
from grampus.worker.staging.datasets.dating import date_inputs
from grampus.worker.staging.datasets.filling import CopyFiller, FetchBlob, Part
from grampus.worker.staging.datasets.room import DiskRoom
from grampus.worker.staging.staged_attempt import StagedAttempt

#: How long an attempt waits for a fixed folder before it is returned, and how often it looks.
FOLDER_TIMEOUT_S, _FOLDER_POLL_S = 60.0, 0.1


class DatasetLending:
    """Use it on the event loop."""

    def __init__(
        self,
        folder: Path,
        transfer: BlobTransfer,
        now: Callable[[], int],
        has_mounts: Callable[[], bool],
        records: Path | None = None,
        room: DiskRoom | None = None,
    ) -> None:
        """All copies are below `folder`, and only the attempts of this object share any. The
        callables say whether the warden can show folders, and make them read-only."""
        self.copies = Copies(folder.absolute() / "datasets" / "copies", now, records)
        self._fixed = folder.resolve() / FIXED_FOLDERS
        self._transfer, self._has_mounts, self._now = transfer, has_mounts, now
        self._room = room or DiskRoom(transfer)
        self._room.stores.add(self.copies)
        transfer.disk.stores.append(self.copies.list_idle)
        self.filler = CopyFiller(self.copies, transfer, now, self._room)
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
        invocation = staged.invocation
        assert invocation is not None
        assert staged.folder is not None
        task = plan(invocation.spec).task
        given = {each.key: each for each in invocation.datasets}
        state = staged.datasets = staged.datasets or AttemptDatasets(staged.folder)
        state.warnings |= dict.fromkeys(invocation.dataset_warnings)
        if not state.shown and self._has_mounts():
            state.shown = WORK_PATH
        parts, uses = [], {use.key: use for use in uses_of(task)}
        for key, folder in folders_of(task).items():
            use, name = uses[key], uses[key].dataset
            if key not in given:
                raise TaskFailure(f"the server has sent no version of the dataset {name}")
            deployed, writes = _find_deployed(bundle, name, folder), use.is_write
            part = Part(staged, state, given[key], folder, writes, deployed, fetch, on_progress)
            part.is_read_only, part.replaces = use.is_read_only, use.replaces
            part.allows_empty = use.allows_empty
            if key not in state.opened:
                state.opened[key] = await self.filler.open(part)
            if part.opened.missing:
                _report_missing(part, use.allows_missing)
            if self._is_protected(part) and part.opened.index is not None:
                part.is_shared = can_share(task, folder)
            parts.append(part)
        contents = Contents() if staged.unpacked is None else staged.unpacked.contents
        date = partial(date_inputs, invocation.workflow, contents, state.work, parts, self._now())
        if parts:
            await parts[0].thread().run(date)
        async with self.filler.booking(parts, on_progress):
            for part in parts:
                if part.given.key not in state.filled:
                    await self._fill(part)
        if not state.shown:
            await self._choose_path(state, parts, on_progress)
        for part in parts:
            if part.copy.base is not None or part.copy.files.exists():
                await self._move_in(part, held, invocation.dataset_format)

    def _is_protected(self, part: Part) -> bool:
        """Returns True if it gets a read-only mount."""
        return part.is_read_only and part.state.shown == WORK_PATH

    async def _fill(self, part: Part) -> None:
        key, state = part.given.key, part.state
        try:
            await (self.filler.share(part) if part.is_shared else self.filler.fill(part))
        except OSError as error:
            if error.errno in FULL_DISK:
                error.strerror = _describe_no_room(part)
            elif key in state.copies:  # Perhaps it has another user's files.
                self.copies.discard(state.copies.pop(key))
            raise
        state.filled.add(key)

    async def _choose_path(
        self, state: AttemptDatasets, parts: list[Part], on_progress: Callable[[str], None]
    ) -> None:
        """For a worker without mounts."""
        parts = [part for part in parts if not part.opened.is_partitioned]  # Those run in parallel.
        wanted = str(self._fixed / fixed_name(parts[0].given)) if parts and parts[0].writes else ""
        # A reader or a trial that follows such a path must find its own copy there.
        for part in reversed(parts):
            before = work_path_of(part.given.content.path) if part.given.content else ""
            for path in dict.fromkeys((str(self._fixed / part.given.dataset), before)):
                is_other = os.path.dirname(path) == str(self._fixed) and path != wanted
                if is_other and await _find_mention(part, path):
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

    async def _move_in(self, part: Part, held: str, format: int) -> None:
        state, opened = part.state, part.opened
        given, copy, path = part.given, part.copy, f"{state.shown}/{part.folder}"
        if given.content is not None and (before := given.content.path) not in ("", path):
            moved = before if work_path_of(before) == state.shown else work_path_of(before)
            if file := await _find_mention(part, moved):
                state.warnings[describe_move(given, file, path)] = None
        if state.shown != WORK_PATH:  # Its path wasn't known when the copy was filled.
            await part.thread().run(partial(forget_other_folders, copy.files, opened, state.shown))
        if hidden := opened.deployed.surprises:
            state.warnings[_describe_hidden(given, [f"{part.folder}/{x}" for x in hidden])] = None
        target = os.path.join(state.work, part.folder)
        if part.deployed:
            if opened.is_partitioned and await asyncio.to_thread(_has_data, part.deployed):
                state.warnings[_describe_covered(part)] = None
            await asyncio.to_thread(remove, target)
        os.makedirs(os.path.dirname(target), exist_ok=True)
        loan = Loan(
            part.staged.stem, given, part.writes, state.work, held, part.folder, path,
            part.deployed, format, part.inputs or {}, part.is_read_only, part.replaces,
            needs_data=part.replaces and not part.allows_empty,
        )  # fmt: skip
        copy.record = replace(copy.record, loan=loan)
        copy.save()
        if copy.base is None:
            move_folder(copy.files, Path(target))
        else:
            os.makedirs(target, exist_ok=True)
        if self._is_protected(part):
            source = target if copy.base is None else str(copy.base.files)
            state.read_only[given.key] = source, path

    def adopt(self, staged: StagedAttempt) -> None:
        """Continues the loans of an attempt that an earlier process has launched."""
        record = staged.folder_record
        if record is not None and record.shown:
            copies = {
                x.record.loan.given.key: x
                for x in self.copies.lent_to(staged.stem)
                if x.record.loan
            }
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
        self._room.wake()
        if state.work in self._occupied:
            self._occupied.remove(state.work)
            self._clear(state.work)

    def _clear(self, folder: str) -> None:
        """Frees the path of a fixed folder at once. Raises OSError."""
        if os.path.lexists(folder):
            aside = f"{self._fixed}/.{os.urandom(8).hex()}"
            os.rename(folder, aside)
            asyncio.get_running_loop().run_in_executor(None, remove, aside)


def _report_missing(part: Part, is_allowed: bool) -> None:
    """For the named folders of a dataset without partitions. Raises TaskFailure."""
    from grampus.domain.datasets.missing_partitions import describe_missing, describe_unmatched

    given, missing, names = part.given, part.opened.missing, part.opened.similar
    if not is_allowed:
        raise TaskFailure(describe_missing(given.dataset, missing, names))
    is_table = any("=" in name for name in names)
    if is_table and len(missing) == len(given.selectors):
        if text := describe_unmatched(given.dataset, missing, names):
            part.state.warnings[text] = None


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


async def _find_mention(part: Part, path: str) -> str | None:
    copy = part.copy.base or part.copy
    return await asyncio.to_thread(find_mention, copy.files, part.opened.files, path)


def _describe_hidden(given: GivenDataset, files: list[str]) -> str:
    name = given.dataset
    return (
        f"it got {name_files(files, str)} from the dataset {name}, which hides the different"
        " content that you deployed. To use that instead, run grampus dataset get"
        f" {name} FOLDER, delete it there, and run grampus dataset put {name} FOLDER. To keep the"
        " dataset's, stop deploying it"
    )


def _has_data(folder: str) -> bool:
    return any(not is_hidden(name) for _, _, names in os.walk(folder) for name in names)


def _describe_covered(part: Part) -> str:
    return (
        f"it doesn't see the files that you deployed in {part.folder}/, because the partitions of"
        f" the dataset {part.given.dataset} are there. Deploy them in another folder, or not at all"
    )


def _describe_no_room(part: Part) -> str:
    given = part.given
    text = f"the disk has no room for dataset {version_name(given.dataset, given.version)}"
    if part.size:
        text += f", which takes {describe_size(part.size)}"
    return f"{text}: free some space, or use a group whose workers have larger disks"
