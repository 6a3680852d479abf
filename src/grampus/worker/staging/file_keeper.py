"""Keeps the files of an ended attempt, listed or not, and reports those that it doesn't keep.

A folder with files that must not be lost moves next to the attempt's logs, as `<stem>.files`, and
is deleted with the run.
"""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import stat
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import filterfalse, islice
from pathlib import PurePath

import msgspec
from msgspec.structs import replace

from grampus.domain.airflow.homes import SHARING_ADVICE
from grampus.domain.airflow.waiting import frees_slots
from grampus.domain.credential_files import find_credentials
from grampus.domain.definition.polling import NOT_YET_EXIT
from grampus.domain.run import OUTPUT_NOT_KEPT, Value
from grampus.domain.templates.template import texts_in
from grampus.domain.training.outcome import KeptFiles
from grampus.domain.values.later_use import DIFFERS, WATCHED_FILES
from grampus.domain.values.trailer import read_trailer
from grampus.storage.blob_store import LocalBlobStore
from grampus.system.disk_space import FULL_DISK, ROOM_TIMEOUT_S
from grampus.tasks.kinds.shell import SCRIPT_FILE
from grampus.tasks.launch import plan
from grampus.tasks.results.returned_paths import files_beside_inputs
from grampus.tasks.tracking.file_archive import MAX_FILES, Extra, LeftOut, Packed, describe
from grampus.worker.core.inputs import ResultRead
from grampus.worker.core.journal_state import FolderRecord
from grampus.worker.disk.owner import Disk
from grampus.worker.process.file_tree import deleted_files, written_files
from grampus.worker.process.warden_messages import Ended
from grampus.worker.staging.attempt_tracking import AttemptTracking
from grampus.worker.staging.blob_transfer import retry_delays
from grampus.worker.staging.dbt_output import without_dbt_output
from grampus.worker.staging.left_files import (
    find_dangling,
    judge,
    name_by_folder,
    outdates,
    without_scratch,
)
from grampus.worker.staging.staged_attempt import StagedAttempt

#: One more than an archive takes, so that too many files don't go unnoticed.
_MAX_WRITTEN_FILES = MAX_FILES + 1
_MAX_RETURNED_PATHS = 100
#: Files that nobody has asked for stay only while this share of the disk is free.
_FREE_SHARE = 0.1


class FileKeeper:
    """Handles the files of one attempt."""

    def __init__(
        self,
        tracking: AttemptTracking,
        staged: StagedAttempt,
        ended: Ended,
        set_waiting: Callable[[int, str], None],
        disk: Disk | None = None,
        unsaved: Sequence[str] = (),
    ) -> None:
        """`unsaved` has the new files in the folders of datasets that these don't take."""
        self._disk, self._unsaved = disk, unsaved
        self._set_waiting = set_waiting
        #: The paths whose content is in its result, relative to its folder.
        self._carried = frozenset[PurePath]()
        #: Those in a model or a dataset, each with the time of its last change until then.
        self._stored: dict[PurePath, int] = {}
        self._has_succeeded = self._is_deferred = False
        #: The paths of the files that it has written, and by name those that somebody may miss.
        self._written: list[str] = []
        self._leftovers: dict[str, str] = {}
        #: Those of them that are kept, even if nothing lists them.
        self._unlisted: list[Extra] = []
        self._tracking, self._staged, self._ended = tracking, staged, ended
        self._mask: Callable[[str], str] = str if staged.masks is None else staged.masks.mask_text
        self._held = tracking.held_folder(staged.stem)
        # A worker of an earlier release didn't record the folder in its journal.
        folder = staged.folder_record or FolderRecord(tracking.recorded_folder(staged.stem))
        path = folder.path and os.path.realpath(folder.path)
        # A reused process runs in the renamed folder of its first attempt, and hands that back.
        self._names = re.compile(rf"{re.escape(os.path.dirname(path))}/\d+(\.kept)?(?=/|$)")
        if folder.shown and not self._names.match(folder.shown):
            self._names = re.compile(rf"{re.escape(folder.shown)}(?=/|$)")
        if staged.process is not None and staged.process.is_shared:
            path += "/.used" if os.path.isdir(f"{path}/.used") else ""
        self._folder = replace(folder, path=path)

    async def keep(
        self,
        read: ResultRead,
        returned: Mapping[str, str],
        blobs: LocalBlobStore,
        upload: Callable[[str], Awaitable[bool]],
        stored: Mapping[str, int] | None = None,
    ) -> ResultRead:
        """Returns `read` with the kept files, and with a failure or warnings for the others.
        `returned` has the paths in a pickled result. `upload` returns False if the blob is gone.
        `stored` has the paths that the attempt has stored by itself."""
        with suppress(OSError):  # An earlier process may have moved it just before it died.
            os.rename(self._held, self._folder.path)
        self._carried = await asyncio.to_thread(_carried_paths, read.output, blobs)
        self._stored = {
            PurePath(path[top.end() + 1 :]): at
            for path, at in (stored or {}).items()
            if (top := self._names.match(path))
        }
        self._has_succeeded = self._ended.cause == "exit" and self._ended.exit == 0
        self._has_succeeded &= not read.broken
        self._is_deferred = self._ended.exit == NOT_YET_EXIT and self._may_defer()
        # A task with `poll` has thousands of attempts that only say "not yet".
        is_final = self._ended.exit != NOT_YET_EXIT or self._is_deferred
        if is_final:
            await asyncio.to_thread(self._look)
        files, packed = await self._pack_patiently(blobs)
        while files and files.blob and not await _upload_all([*packed.parts, files.blob], upload):
            files, packed = await self._pack_patiently(blobs)
        read = replace(read, files=files, parts=bytes.fromhex("".join(packed.parts)))
        read = replace(read, unlisted=packed.unlisted)
        return await asyncio.to_thread(self._settle, read, packed, returned) if is_final else read

    def _look(self) -> None:
        """Finds what the attempt has written, and which of that is to be kept in any case."""
        folder, staged = self._folder, self._staged
        self._written = list(islice(self._find_written(), _MAX_WRITTEN_FILES))
        names = [each[len(folder.path) + 1 :] for each in self._written]
        names = [each for each in (*names, *self._unsaved) if each != SCRIPT_FILE]
        if self._carried or self._stored:
            names = [each for each in names if not self._is_carried(PurePath(each))]
        self._leftovers = {name: f"{folder.path}/{name}" for name in names}
        if self._has_succeeded:
            self._leftovers |= files_beside_inputs(self._tracking.scratch_folder(staged.stem))
        names = without_scratch(staged.source, folder.scratch, list(self._leftovers))
        self._leftovers = {name: self._leftovers[name] for name in names}
        has_finished = self._has_succeeded or self._is_deferred
        if not (names and has_finished):
            return
        if folder.is_job and self._can_hold():
            return  # A job has options of its own for what it keeps.
        for name in without_dbt_output(folder.path, names):
            with suppress(OSError):
                path = self._leftovers[name]
                if stat.S_ISREG((status := os.lstat(path)).st_mode):
                    self._unlisted.append(Extra(name, path, status))
        staged.has_files_folder |= bool(self._unlisted)

    def _find_written(self, source: str = "") -> Iterator[str]:
        folder, touched = self._folder, self._staged.touched
        return written_files(folder.path, source, skipped=folder.datasets, touched=touched)

    async def _pack_patiently(self, blobs: LocalBlobStore) -> tuple[KeptFiles | None, Packed]:
        """Waits for room on the disk, unless the attempt has failed anyway."""
        loop, delays = asyncio.get_running_loop(), retry_delays()
        until = loop.time() + (ROOM_TIMEOUT_S if self._ended.exit == 0 else 0)
        while True:
            try:
                return await asyncio.to_thread(self._pack, blobs, loop.time() < until)
            except OSError as error:
                text = f"its files can't be stored yet: {error.strerror}"
                self._set_waiting(self._staged.n, text)
                if self._disk is not None:
                    await self._disk.make_room_after(error)
            await asyncio.sleep(next(delays))

    def _pack(self, blobs: LocalBlobStore, may_repeat: bool) -> tuple[KeptFiles | None, Packed]:
        staged = self._staged
        if not (staged.keeps_files or self._unlisted):
            return None, Packed([], [])
        blob, size = None, 0
        if staged.has_secrets and staged.masks is None:
            packed = _nothing_kept("the worker could not check them for secrets")
        else:
            try:
                blob, size, packed = self._tracking.keep_files(
                    staged.stem, staged.masks, blobs, self._ended.cause == "end", staged.source,
                    self._unlisted, not self._has_succeeded,
                )  # fmt: skip
            except (OSError, msgspec.DecodeError) as error:
                if may_repeat and isinstance(error, OSError) and error.errno in FULL_DISK:
                    raise
                why = error.strerror if isinstance(error, OSError) else error
                packed = _nothing_kept(f"the worker could not store them: {why}")
        if not packed.kept and not packed.left_out:
            return None, packed
        left_out = describe(packed.left_out, self._mask)
        return KeptFiles(blob, size, len(packed.kept), left_out), packed

    def _settle(self, read: ResultRead, packed: Packed, returned: Mapping[str, str]) -> ResultRead:
        folder, staged, has_succeeded = self._folder, self._staged, self._has_succeeded
        kept = {f"{folder.path}/{SCRIPT_FILE}", *map(os.path.realpath, packed.kept)}
        dangling = []
        if returned := self._returned_paths(read.output, returned):
            new = list(islice(self._find_written(staged.source), _MAX_WRITTEN_FILES))
            dangling = find_dangling(folder, returned, new, kept.difference(packed.unlisted_paths))
        left_out = packed.left_out
        if staged.invocation is not None and staged.invocation.rank:
            # Usually only the first member of a gang saves anything.
            left_out = [each for each in left_out if each.kind != "unmatched"]
        loss, warnings = judge(folder, left_out, dangling, has_succeeded, self._mask)
        if has_succeeded:
            scratch = self._tracking.scratch_folder(staged.stem)
            changes = list(map(self._mask, _changes_to_inputs(scratch)))
            changes += self._changes_to_sent_files(packed)
            if changes:
                loss = loss or DIFFERS + changes.pop()
            warnings += changes
        leftovers = [name for name, path in self._leftovers.items() if path not in kept]
        if withheld := {each.name for each in left_out if each.kind == "withheld"}:
            leftovers = [each for each in leftovers if find_credentials(each) not in withheld]
        if loss and self._written:
            loss += f". Its files are still on its worker, in {self._hold()}"
        elif self._unlisted:
            warnings += self._advise_home(list(packed.unlisted_paths))
        elif leftovers and folder.holds_leftovers:
            warnings += self._leave(leftovers)
        if loss and has_succeeded:
            read = read.as_failure(loss, (OUTPUT_NOT_KEPT,))
        elif loss:
            warnings.insert(0, loss)
        return replace(read, warnings=(*warnings, *read.warnings))

    def _changes_to_sent_files(self, packed: Packed) -> list[str]:
        """Describes the changes to unlisted files that later tasks would miss."""
        invocation, source = self._staged.invocation, self._staged.source
        if invocation is None or not (source and invocation.has_later_readers):
            return []
        changed, unlisted = [], set(packed.unlisted_paths)
        for name, path in self._leftovers.items():
            with suppress(OSError):  # The bundle doesn't have it.
                if path in unlisted and outdates(path, f"{source}/{name}"):
                    changed.append(name)
        if not changed:
            return self._deletions_of_sent_files()
        return [
            f"it changed its copy of {name_by_folder(changed, self._mask)}, but later tasks get"
            " what you published. Pass such a file on, as a returned Path or with `files`. If no"
            " task reads it, list it in `scratch` or `files`, or leave it out with `exclude`"
        ]

    def _deletions_of_sent_files(self) -> list[str]:
        folder, staged = self._folder, self._staged
        is_lent = staged.process is not None and staged.process.is_shared
        if is_lent or not os.path.isdir(folder.path):  # A reused process may still have its copy.
            return []
        found = deleted_files(folder.path, staged.source, folder.datasets, staged.touched)
        names = sorted(islice(filterfalse(_keeps_folder, found), _MAX_WRITTEN_FILES))
        if not (deleted := without_scratch(staged.source, folder.scratch, names)):
            return []
        return [
            f"it deleted its copy of {name_by_folder(deleted, self._mask)}, but later tasks get"
            " what you published. Keep files that come and go in a dataset. If that does no harm,"
            " list it in `scratch`, or leave it out with `exclude`"
        ]

    def _may_defer(self) -> bool:
        """A deferred Airflow task resumes in another folder, where it may miss its files."""
        invocation = self._staged.invocation
        if invocation is None or self._staged.repeats:
            return False
        return frees_slots(plan(invocation.spec).task)

    def _is_carried(self, path: PurePath) -> bool:
        places = (path, *path.parents)
        if not self._carried.isdisjoint(places):
            return True
        stored_at = max(self._stored.get(each, -1) for each in places)
        with suppress(OSError):
            return os.lstat(self._folder.path / path).st_ctime_ns <= stored_at
        return False

    def _can_hold(self) -> bool:
        disk = shutil.disk_usage(self._folder.path)
        return not self._staged.has_secrets and disk.free > _FREE_SHARE * disk.total

    def _leave(self, leftovers: list[str]) -> list[str]:
        """Holds the files that aren't kept, if that is possible, and returns the warning."""
        missed = without_dbt_output(self._folder.path, leftovers)
        if not (missed and self._can_hold()):
            return []
        return [
            f"left {name_by_folder(missed, self._mask)} on its worker, in {self._hold()}. To keep"
            " files with the run, list them in `files`, or pass --files to grampus submit"
        ]

    def _advise_home(self, paths: list[str]) -> list[str]:
        """In Airflow, the tasks of one machine share their working directory."""
        invocation = self._staged.invocation
        if not (paths and invocation and plan(invocation.spec).task.airflow):
            return []
        names = name_by_folder([os.path.relpath(x, self._folder.path) for x in paths], self._mask)
        text = f"it left {names} in its own folder, so no other task sees them"
        return [f"{text}. To keep Airflow's home, {SHARING_ADVICE}"]

    def _hold(self) -> str:
        """Saves the folder from being deleted, and returns where it is."""
        try:
            os.makedirs(os.path.dirname(self._held), 0o700, exist_ok=True)
            os.rename(self._folder.path, self._held)
        except OSError:
            self._staged.folder = None  # Then it isn't released.
            return f"{self._folder.path}, until the worker restarts"
        self._staged.has_written = True
        return self._held

    def _returned_paths(self, output: Value | None, pickled: Mapping[str, str]) -> dict[str, str]:
        """Returns the paths in a result that lead into the working directory, each with its present
        location. In a small JSON result, texts count if they are absolute paths below it."""
        paths = dict(pickled)
        if output is not None and output.encoding == "json" and output.data is not None:
            texts = texts_in(msgspec.json.decode(output.data))
            below = (text for text in texts if self._names.match(os.path.dirname(text)))
            paths = {text: os.path.normpath(text) for text in islice(below, _MAX_RETURNED_PATHS)}
        return {
            given: self._folder.path + path[found.end() :]
            for given, path in paths.items()
            if (found := self._names.match(path))
        }


async def _upload_all(hashes: list[str], upload: Callable[[str], Awaitable[bool]]) -> bool:
    for hash in hashes:
        if not await upload(hash):
            return False
    return True


def _carried_paths(output: Value | None, blobs: LocalBlobStore) -> frozenset[PurePath]:
    if output is not None and output.encoding == "pickle" and output.blob is not None:
        with suppress(OSError), open(blobs.path(output.blob), "rb") as file:
            return frozenset(map(PurePath, read_trailer(file).description.carried))
    return frozenset()


def _changes_to_inputs(scratch: str) -> list[str]:
    if not os.path.exists(os.path.join(scratch, WATCHED_FILES)):
        return []
    from grampus.tasks.changes.commands import check_saved  # Most nodes never need it.

    return check_saved(scratch)


def _keeps_folder(name: str) -> bool:
    """Returns True for the files with which people get an empty folder into git."""
    return os.path.basename(name) in (".gitkeep", ".keep", ".gitignore")


def _nothing_kept(reason: str) -> Packed:
    return Packed([], [LeftOut("any file", reason)])
