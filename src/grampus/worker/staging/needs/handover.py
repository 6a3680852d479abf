"""What earlier tasks have changed in their folders, and the files that can't be trusted."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import msgspec

from grampus.domain.training.folder_changes import (
    DELETED,
    FOLDER,
    UNAVAILABLE,
    Change,
    Inherited,
    UpstreamArchive,
    merge,
)
from grampus.protocol import Invocation
from grampus.storage import split_archive
from grampus.tasks.launch import TaskFailure, plan
from grampus.worker.core.journal_state import Launched
from grampus.worker.datasets.work_paths import folders_of
from grampus.worker.process.warden_messages import Ended
from grampus.worker.staging.blob_transfer import transfer_each
from grampus.worker.staging.handover import placing
from grampus.worker.staging.handover.doubtful_files import (
    DoubtfulFile,
    DoubtfulReads,
    describe_folder,
    has_content,
)
from grampus.worker.staging.needed_blobs import NeededBlob
from grampus.worker.staging.needs.need import Deadline, Need

_decode_changes = msgspec.msgpack.Decoder(dict[str, Change]).decode


class UpstreamChanges(Need):
    _is_placed = False

    @staticmethod
    def applies(invocation: Invocation) -> bool:
        return invocation.follows_changes

    async def take(self, deadline: Deadline) -> None:
        staged, path_of = self.staged, self.stores.transfer.path
        if self._is_placed:
            return
        assert staged.folder is not None
        archives = await self._read_list()
        fetch = partial(self._fetch_archive, deadline)
        await transfer_each(fetch, [each for each in archives if not each.changes])
        paths = await asyncio.to_thread(self._merge, archives)
        for name in self.invocation.doubtful_paths:  # Only a folder that exists can be watched.
            if name.endswith("/") and not any(map(paths.__contains__, _with_parents(name))):
                paths[name] = Inherited(FOLDER, "the bundle")
        paths = self._outside_datasets(paths)
        paths = await asyncio.to_thread(self._outdated_files) | paths
        needed = {each.archive for each in paths.values()}
        await transfer_each(fetch, {x.hash: x for x in archives if x.hash in needed}.values())
        staged.has_files_folder = True
        placed = await asyncio.to_thread(placing.place, staged.folder, paths, path_of)
        placing.save_record(self.stores.tracking.records_of(staged.stem), placed)
        self._is_placed = True

    async def _read_list(self) -> list[UpstreamArchive]:
        if (given := self.invocation.upstream_changes) is None:
            return []
        data = await self.read_given(given, "the list of its upstream's files")
        return msgspec.msgpack.decode(data, type=list[UpstreamArchive])

    async def _fetch_archive(self, deadline: Deadline, archive: UpstreamArchive) -> None:
        lost = (
            f"the files of {archive.task} are lost: no server has them any more. To make them"
            f" again, run: grampus run retry {self.invocation.run}"
            f" --from {archive.task.partition('.')[0]}"
        )
        needed = NeededBlob(archive.hash, f"the files of {archive.task}", lost)
        await self.fetch(deadline, needed)
        path = Path(self.stores.transfer.path(archive.hash))
        with await asyncio.to_thread(path.open, "rb") as frame:
            spans = await asyncio.to_thread(split_archive.read_spans, frame)
        for span in spans:
            if span.part:
                await self.fetch(deadline, needed._replace(hash=span.part, size=span.size))

    def _merge(self, archives: list[UpstreamArchive]) -> dict[str, Inherited]:
        read = partial(placing.read_changes, path_of=self.stores.transfer.path)
        return merge((x, _decode_changes(x.changes or read(x.hash))) for x in archives)

    def _outdated_files(self) -> dict[str, Inherited]:
        """Returns stand-ins for the published files that the previous run has changed."""
        datasets = _dataset_folders(self.invocation)
        return {
            name: Inherited(UNAVAILABLE, "the previous run", doubt=reason)
            for name, reason in self.invocation.doubtful_paths.items()
            if os.path.isfile(f"{self.staged.source}/{name}") and not name.startswith(datasets)
        }

    def _outside_datasets(self, paths: dict[str, Inherited]) -> dict[str, Inherited]:
        """Raises TaskFailure if one of its datasets would hide a file."""
        for folder in folders_of(plan(self.invocation.spec).task).values():
            for name in [each for each in paths if f"{each}/".startswith(f"{folder}/")]:
                covered = paths.pop(name)
                if covered.version != DELETED and not name.endswith("/"):
                    raise TaskFailure(
                        f"{covered.task} has left {name} in a folder where this task has a dataset."
                        f" Give {covered.task} that dataset in `writes`, or list the file in its"
                        " `scratch`"
                    )
        return paths


class DoubtfulFiles(Need):
    """Fails an attempt that has read a stand-in, or one of its `doubtful_paths`."""

    _reads: DoubtfulReads | None = None

    @staticmethod
    def applies(invocation: Invocation) -> bool:
        return invocation.follows_changes

    async def take(self, deadline: Deadline) -> None:
        self.release()
        if files := await asyncio.to_thread(self._find_files):
            self._reads = DoubtfulReads(files)
            self.staged.has_files_folder = self.staged.has_doubtful_files = True
            records = self.stores.tracking.records_of(self.staged.stem)
            await asyncio.to_thread(self._reads.start, self._folder(), records)

    def _find_files(self) -> list[DoubtfulFile]:
        staged, folder = self.staged, self._folder()
        placed = placing.load_record(self.stores.tracking.records_of(staged.stem))
        files = [DoubtfulFile(name, each.doubt) for name, each in placed.items() if each.doubt]
        written = [name for name, each in placed.items() if each.time_ns or each.version == DELETED]
        for name, reason in self.invocation.doubtful_paths.items():
            is_folder = name.endswith("/") and name in placed
            if is_folder and not any(each.startswith(name) for each in written):
                files.append(describe_folder(name, reason, f"{folder}/{name}"))
        datasets = _dataset_folders(self.invocation)
        return [x for x in files if not x.name.startswith(datasets) and has_content(folder, x)]

    def _folder(self) -> str:
        staged = self.staged
        if staged.folder_record is not None:
            return staged.folder_record.path
        return (staged.folder or "") if staged.datasets is None else staged.datasets.work

    def adopt(self, record: Launched) -> None:
        self._reads = DoubtfulReads.adopt(self.stores.tracking.records_of(self.staged.stem))

    def on_ended(self, ended: Ended) -> None:
        self.has_more = self._reads is not None

    async def settle(self) -> Sequence[str]:
        if self._reads is not None:
            for file in (await asyncio.to_thread(self._reads.find, self._folder()))[:1]:
                self.staged.doubt = f"it read {file.name}, but {file.reason}"
        return ()

    def release(self) -> None:
        reads, self._reads = self._reads, None
        if reads is not None:  # The kernel takes milliseconds to close it.
            asyncio.get_running_loop().run_in_executor(None, reads.close)


def _dataset_folders(invocation: Invocation) -> tuple[str, ...]:
    return tuple(f"{each}/" for each in folders_of(plan(invocation.spec).task).values())


def _with_parents(name: str) -> list[str]:
    """Returns the files that would be in the way of a folder, and the folder itself."""
    return [name, *(name[:at] for at, each in enumerate(name) if each == "/")]
