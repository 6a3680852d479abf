"""Gives attempts their metrics file and the files of upstream tasks, and keeps what they leave.

An attempt that keeps or uses files has a folder in the worker's folder `files`. It holds a copy of
each upstream task's files, and a record of what to keep, because the attempt may outlive this
process. An attempt that resumes from a checkpoint also has the files of its earlier attempts there.
"""

from __future__ import annotations

import asyncio
import os
import zipfile
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec
from msgspec.structs import replace

from grampus.domain.datasets.options import uses_of
from grampus.domain.run import EXPIRED_FILES, Value, describe_expired
from grampus.domain.templates.references import FILES_INPUT
from grampus.domain.tracking.metric_lines import StreamReader
from grampus.domain.tracking.summary import summarize
from grampus.domain.training.job_files import PARENT, max_kept
from grampus.domain.training.member_variables import CHECKPOINTS_VARIABLE
from grampus.domain.training.outcome import Summary
from grampus.domain.training.unlisted_files import UNLISTED
from grampus.domain.values.hash_lists import pack_hashes, unpack_hashes
from grampus.domain.workflow import Task
from grampus.protocol import Invocation
from grampus.storage import split_archive
from grampus.storage.blob_store import LocalBlobStore
from grampus.system.side_work import contained
from grampus.tasks.failure import TaskFailure
from grampus.tasks.launch import Process
from grampus.tasks.masking.masks import Masks
from grampus.tasks.startup.own_layer import LAYER
from grampus.tasks.tracking import mlflow_launch
from grampus.tasks.tracking.file_archive import (
    MAX_BYTES,
    MAX_FILES,
    Extra,
    LeftOut,
    Packed,
    Source,
    pack,
)
from grampus.tasks.tracking.member_folders import join_folders
from grampus.worker.core.journal_state import FolderRecord
from grampus.worker.datasets.work_paths import folders_of
from grampus.worker.output.metric_files import MetricFiles
from grampus.worker.process.file_tree import remove
from grampus.worker.process.isolation.walls import is_within
from grampus.worker.staging.bundles import unpack_archive
from grampus.worker.staging.job_files import JobFiles
from grampus.worker.staging.needed_blobs import BlobLost, NeededBlob
from grampus.worker.staging.work_folders import entries_beside
from grampus.worker.teams.folders import TeamFolders
from grampus.worker.teams.reach import as_seen
from grampus.worker.teams.view import TeamView

#: Time between two checks of the sizes of metrics files, in seconds.
CAP_INTERVAL_S = 5.0
#: No task has these names.
_RECORD, _ARCHIVE, _EARLIER = "kept.json", "kept.zip", "earlier.files"
_PIECE_BYTES = 1024 * 1024
_JOB, _SPLIT, _INSTALLED = "job.json", "split.mark", "installed.txt"
_COLUMNS = "columns.hashes"


class AttemptTracking:
    """Use it on the event loop. Only `summary` and `keep_files` may be called in a thread."""

    def __init__(
        self, folder: Path, team: TeamFolders | None = None, view: TeamView | None = None
    ) -> None:
        """`folder` is that of the worker."""
        self.metrics = MetricFiles(folder / "attempts", own=team.own if team else None)
        self._held, self._view = folder.absolute() / "attempts", view
        self._folder = self._records = folder.absolute() / "files"
        if team is not None:
            self._held, self._folder = team.held, team.own / "files"
            self._records = team.records / "files"

    async def unpack_inputs(
        self,
        stem: str,
        invocation: Invocation,
        fetch: Callable[[NeededBlob], Awaitable[None]],
        path_of: Callable[[str], str],
    ) -> tuple[Invocation, tuple[str, ...]]:
        """Unpacks the files of upstream tasks. Returns the invocation with their folders among its
        inputs, and warnings. `path_of` returns the path of a blob. Raises what `fetch` raises,
        BadBundle, TaskFailure and OSError."""
        root, inputs = self.folder_of(stem), dict(invocation.inputs)
        warnings = list(invocation.file_warnings)
        for name, hash in invocation.files.items():
            # The files of the element `train.3` go to `train/3`.
            task, target = name.partition(".")[0], root / name.replace(".", "/")
            target.mkdir(mode=0o700, parents=True, exist_ok=True)
            if hash == EXPIRED_FILES:
                raise BlobLost(describe_expired(invocation.run, task))
            members = invocation.members_of(name)
            indexes = {}
            for source, archive in (({name: hash} if hash else {}) | members).items():
                lost = (
                    f"the files of {source} are lost: no server has them any more. To make them"
                    f" again, run: grampus run retry {invocation.run} --from {task}"
                )
                needed = NeededBlob(archive, f"the files of {source}", lost)
                folder = root / source if members else target
                await _unpack(needed, fetch, path_of, root / "next.aside", folder)
                if members:
                    indexes[source] = await asyncio.to_thread(_read_index, path_of(archive))
            if members:
                clashes = await asyncio.to_thread(join_folders, root, indexes, invocation.run)
                if clashes:
                    raise TaskFailure(f"it can't get the files of {task}: {clashes[0]}")
            path = msgspec.json.encode(str(root / task))
            inputs[task + FILES_INPUT] = Value("json", path, None, len(path))
        if hash := invocation.earlier_files:
            lost = (
                "the files of its earlier attempts are lost: no server has them any more. To start"
                f" over, run: grampus run retry {invocation.run}"
                f" --from {invocation.task.partition('.')[0]}"
            )
            needed = NeededBlob(hash, "the files of its earlier attempts", lost)
            await _unpack(needed, fetch, path_of, root / "next.aside", root / _EARLIER)
        return replace(invocation, inputs=inputs, files={}, earlier_files=""), tuple(warnings)

    def prepare(self, stem: str, task: Task, process: Process, folder: str, rank: int = 0) -> None:
        """Records which files to keep of a task. `folder` is the attempt's own. Raises OSError."""
        is_chosen = not is_within(process.cwd, folder)
        cwd = as_seen(self._view, process.cwd) if self._view and is_chosen else process.cwd
        sources = [Source(cwd, task.files, withholds_credentials=True)]
        if task.mlflow:
            sources.append(mlflow_launch.artifact_source(folder))
        root = self.records_of(stem)
        root.mkdir(mode=0o700, parents=True, exist_ok=True)
        if limit := max_kept(task.env):
            checkpoints = "" if rank else process.env.get(CHECKPOINTS_VARIABLE, "")
            if self._view and checkpoints:
                checkpoints = os.path.realpath(as_seen(self._view, f"/{checkpoints}"))
            own = "" if task.files else folder
            datasets = tuple(folders_of(task).values())
            writes = tuple(folders_of(task)[use.key] for use in uses_of(task) if use.is_write)
            is_preemptible = task.preemptible is not None
            layer = "" if rank else process.env.get(LAYER, "")
            job = JobFiles(limit, own, checkpoints, is_preemptible, datasets, writes, folder, layer)
            (root / _JOB).write_bytes(msgspec.json.encode(job))
        (root / _RECORD).write_bytes(msgspec.json.encode(sources))

    def allow_split(self, stem: str) -> None:
        """Call it after `prepare`. Raises OSError."""
        (self.records_of(stem) / _SPLIT).touch()

    def record_columns(self, stem: str, hashes: Iterable[str]) -> None:
        """Keeps an attempt's `Spec.columns` for the next process of the worker. Raises OSError."""
        self.records_of(stem).mkdir(mode=0o700, parents=True, exist_ok=True)
        (self.records_of(stem) / _COLUMNS).write_bytes(pack_hashes(hashes))

    def recorded_columns(self, stem: str) -> tuple[str, ...]:
        try:
            return unpack_hashes((self.records_of(stem) / _COLUMNS).read_bytes())
        except OSError:
            return ()

    def keeps_files(self, stem: str) -> bool:
        """Returns True if `prepare` was called for an attempt, also by an earlier process."""
        return os.path.exists(self.records_of(stem) / _RECORD)

    def scratch_folder(self, stem: str) -> str:
        """Returns `Spec.scratch`."""
        return f"{self._folder}/{stem.replace('/', '.')}"

    def held_folder(self, stem: str) -> str:
        """Returns where the working directory of an attempt stays if its files can't be kept."""
        return f"{self._held}/{stem}.files"

    def hold_lost(self, stem: str, folder: FolderRecord | None, *, has_secrets: bool) -> None:
        """Somebody may have worked in a job over SSH. Files that may contain secrets don't stay."""
        if folder is not None and folder.is_job and not has_secrets:
            with suppress(OSError):
                os.makedirs(os.path.dirname(held := self.held_folder(stem)), 0o700, exist_ok=True)
                os.rename(folder.path, held)
                for entry in list(entries_beside(folder.path)):
                    above = os.path.relpath(os.path.dirname(entry), folder.path)
                    os.makedirs(target := f"{held}/{above.replace('..', PARENT)}", exist_ok=True)
                    os.rename(entry, f"{target}/{os.path.basename(entry)}")

    def recorded_folder(self, stem: str) -> str:
        """Returns the working directory from which an attempt keeps files; "" if its `cwd` is not
        one of the worker's folders."""
        with suppress(OSError, msgspec.DecodeError):
            folder = self._sources(stem)[0].folder
            if folder.startswith(f"{self._folder.parent}/copies/"):
                return folder
        return ""

    def summary(self, stem: str, reader: StreamReader) -> Summary:
        """Returns the summary of an attempt whose metrics are collected and masked. `reader`
        collects the rest of the stream."""
        with (
            contained("summarizing metrics"),
            suppress(FileNotFoundError),
            open(self.metrics.finished_path(stem), "rb") as file,
        ):
            # Only jobs and tasks with `mlflow` split files, and only if all servers are new enough.
            is_job = (self.records_of(stem) / _SPLIT).exists()
            return summarize(iter(partial(file.readline, _PIECE_BYTES), b""), reader, is_job)
        reader.warnings["the worker could not read its metrics and warnings"] = None
        return Summary()

    def keep_files(
        self,
        stem: str,
        masks: Masks | None,
        blobs: LocalBlobStore,
        was_stopped: bool,
        bundle: str,
        unlisted: Sequence[Extra] = (),
        has_failed: bool = False,
    ) -> tuple[str | None, int, Packed]:
        """Stores the files of an ended attempt as a blob of this machine. Returns its hash, or None
        without files, its size and its contents. Raises OSError and DecodeError."""
        root = self.records_of(stem)
        sources = self._sources(stem) if self.keeps_files(stem) or not unlisted else []
        root.mkdir(mode=0o700, parents=True, exist_ok=True)
        inherited = str(self.folder_of(stem) / _EARLIER)
        patterns = [pattern for source in sources for pattern in source.patterns]
        earlier = Source(inherited, patterns, is_expected=False, is_earlier=True)
        extras, too_large = self._job_files(root, inherited, blobs, was_stopped, bundle, has_failed)
        path = root / _ARCHIVE
        path.unlink(missing_ok=True)  # One that an earlier process has left may be a blob.
        try:
            with open(path, "wb") as archive:
                packed = pack(
                    [earlier, *sources], archive, masks, blobs.require_spare, extras, unlisted
                )
            packed.left_out.extend(too_large)
            if not packed.kept:
                return None, 0, packed
            size = path.stat().st_size
            if not sources:
                packed = packed._replace(unlisted=size)
            if (root / _SPLIT).exists() and (split := split_archive.split(path, blobs)):
                return split[0], size, packed._replace(parts=tuple(split[1]))
            hash = blobs.adopt(str(path))
            blobs.remove_source(str(path), hash)
            return hash, size, packed
        finally:
            path.unlink(missing_ok=True)

    def _job_files(
        self,
        root: Path,
        earlier: str,
        blobs: LocalBlobStore,
        was_stopped: bool,
        bundle: str,
        has_failed: bool,
    ) -> tuple[list[Extra], list[LeftOut]]:
        if not (root / _JOB).exists():
            return [], []
        job = msgspec.json.decode((root / _JOB).read_bytes(), type=JobFiles)
        failed_since = (root / _JOB).stat().st_ctime_ns if has_failed else None
        installed = job.list_installed(root / _INSTALLED)
        extras, left_out = job.select(earlier, was_stopped, bundle, failed_since, installed)
        try:
            blobs.require_spare(sum(each.status.st_size for each in extras))
        except OSError:
            reason = "its worker's disk is too full"
            return [], left_out + [LeftOut(each.name, reason, "skipped") for each in extras]
        return extras, left_out

    def _sources(self, stem: str) -> list[Source]:
        record = self.records_of(stem) / _RECORD
        return msgspec.json.decode(record.read_bytes(), type=list[Source])

    def release(self, stem: str) -> None:
        """Removes the folder of an attempt in the background."""
        for folder in {self.folder_of(stem), self.records_of(stem)}:
            asyncio.get_running_loop().run_in_executor(None, remove, str(folder))

    def release_unknown(self, known: Collection[str]) -> None:
        """Cleans up after the attempts whose stem isn't in `known`."""
        self.metrics.collect_unknown(known)
        for folder in {self._folder, self._records}:
            with suppress(OSError):
                for name in os.listdir(folder):
                    if (stem := name.replace(".", "/", 1)) not in known:
                        self.release(stem)

    async def enforce_caps(self, check_more: Callable[[], Awaitable[None]]) -> None:
        """Limits the size of metrics files and calls `check_more`, until it is cancelled."""
        while True:
            await asyncio.sleep(CAP_INTERVAL_S)
            await asyncio.to_thread(self.metrics.enforce_caps)
            await check_more()

    def folder_of(self, stem: str) -> Path:
        return self._folder / stem.replace("/", ".")

    def records_of(self, stem: str) -> Path:
        """Returns the folder for what the worker trusts, which a team can't reach."""
        return self._records / stem.replace("/", ".")


def _read_index(archive: str) -> dict[str, zipfile.ZipInfo]:
    with open(archive, "rb") as frame:
        index = zipfile.ZipFile(split_archive.open_whole(frame)).NameToInfo
    return {name: entry for name, entry in index.items() if not name.startswith(UNLISTED)}


async def _unpack(
    archive: NeededBlob,
    fetch: Callable[[NeededBlob], Awaitable[None]],
    path_of: Callable[[str], str],
    aside: Path,
    target: Path,
) -> None:
    await fetch(archive)
    path = Path(path_of(archive.hash))
    with await asyncio.to_thread(lambda: path.open("rb")) as frame:
        for span in await asyncio.to_thread(split_archive.read_spans, frame):
            if span.part:
                await fetch(archive._replace(hash=span.part, size=span.size))
        whole = split_archive.open_whole(frame, path_of)
        await asyncio.to_thread(unpack_archive, path, aside, target, (MAX_FILES, MAX_BYTES), whole)
