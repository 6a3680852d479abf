"""What an attempt runs: its files, its environment and model, or nothing after a cache hit."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Sequence
from pathlib import Path

from msgspec.structs import replace

from grampus.domain.definition.file_dates import FileDates
from grampus.domain.training.job_files import JOB_TASK
from grampus.domain.workbench import is_interpreter
from grampus.domain.workflow import Python, Shell
from grampus.errors import Refused
from grampus.protocol import Invocation
from grampus.tasks.launch import TaskFailure, plan
from grampus.worker.cache.surroundings import surroundings_of
from grampus.worker.cache.task_cache import Hit, Miss
from grampus.worker.cache.team_paths import same_everywhere
from grampus.worker.core.inputs import ResultRead
from grampus.worker.core.journal_state import Launched
from grampus.worker.process.file_tree import TreeModified, is_top_unmodified
from grampus.worker.process.warden_messages import Ended
from grampus.worker.staging.bundles import Archive
from grampus.worker.staging.checks.checked_tree import CheckedTree
from grampus.worker.staging.checks.sharing import EVER, Since
from grampus.worker.staging.checks.warnings import describe_changed_bundle
from grampus.worker.staging.environments.dependencies import NONE, Dependencies
from grampus.worker.staging.environments.environment_build import EnvironmentFailed
from grampus.worker.staging.needed_blobs import (
    BlobLost,
    NeededBlob,
    needed_bundle,
    needed_model_part,
)
from grampus.worker.staging.needs.inputs import has_received_files
from grampus.worker.staging.needs.need import Deadline, Need


class Code(Need):
    """The unpacked bundle, and a working directory: a copy of it, or an empty folder."""

    #: The bundle of which the attempt is a user.
    _bundle: str | None = None
    #: True if the working directory shows whether its function writes files.
    _shows_habit = False
    #: For a gang's member that has succeeded: when it started, in wall ms.
    _member_since: int | None = None
    _has_ended = False

    def take_now(self) -> bool:
        staged, folders = self.staged, self.stores.work_folders
        if not (bundle := self.invocation.dated_bundle):
            staged.folder = staged.folder or folders.take_empty(self._is_job())
            return True
        since = since_for_bundle(self.invocation, staged.since)
        staged.unpacked = self.stores.bundles.acquire(bundle, since)
        if staged.unpacked is not None:
            self._hold(bundle)
            staged.folder = folders.take_now(staged.unpacked.path, staged.since, self._is_job())
        return staged.folder is not None

    async def take(self, deadline: Deadline) -> None:
        staged, folders = self.staged, self.stores.work_folders
        if staged.folder is not None:
            return
        if not (bundle := self.invocation.dated_bundle):
            staged.folder = folders.take_empty(self._is_job())
            return
        if staged.unpacked is None:
            since = since_for_bundle(self.invocation, staged.since)
            staged.unpacked = await unpack(self, bundle, since)
            self._hold(bundle)
        try:
            staged.folder = await folders.take(staged.unpacked, staged.since, self._is_job())
        except (TreeModified, FileNotFoundError):  # The bundle has changed since its check.
            staged.since = Since.at(time.monotonic())
            staged.unpacked = await unpack(self, bundle, staged.since)
            self._hold(bundle)
            staged.folder = await folders.take(staged.unpacked, staged.since, self._is_job())

    def _is_job(self) -> bool:
        invocation = self.invocation
        return invocation.holds_leftovers and invocation.task.partition(".")[0] == JOB_TASK

    def _hold(self, bundle: str) -> None:
        """Call it after adding a user to the bundle. An attempt counts only once."""
        if self._bundle is not None:
            self.stores.bundles.release(self._bundle)
        self._bundle, self.staged.source = bundle, self.stores.bundles.folder(bundle)

    def warnings(self) -> Sequence[str]:
        if (unpacked := self.staged.unpacked) is None or not self.invocation.file_dates:
            return ()
        return self.stores.bundles.take_date_warnings(unpacked, self.invocation.workflow)

    def adopt(self, record: Launched) -> None:
        self.staged.folder_record = record.folder
        if record.bundle is not None and self.stores.bundles.add_user(record.bundle):
            self._hold(record.bundle)

    def on_ended(self, ended: Ended) -> None:
        """Finds out whether the attempt has written into its working directory."""
        staged, folders, self._has_ended = self.staged, self.stores.work_folders, True
        if staged.folder_record is None:
            return
        path = staged.folder_record.path
        has_inputs = staged.datasets or (staged.shell and has_received_files(self))
        if staged.process is None or staged.folder is None or has_inputs:
            staged.has_written = True  # Its folders may be large, so a thread has to look.
        elif staged.process.is_shared:
            staged.has_written = not is_top_unmodified(path) and os.path.exists(path)
        else:
            if staged.step is not None:
                folders.excuse_move(staged.folder)
            staged.touched = folders.touched(staged.folder)
            staged.has_written = staged.touched != frozenset()
            self._shows_habit = ended.cause == "exit" and self._bundle is not None
        if staged.module is not None and staged.unpacked is not None:
            self.has_more = not staged.unpacked.check_now(EVER)
        if staged.folder_record.worker_paths and ended.exit == 0:
            self.has_more, self._member_since = True, ended.at - (ended.took or 0)

    async def settle(self) -> Sequence[str]:
        self.staged.losses += tuple(await self._check_other_members())
        return await self._check_bundle()

    async def _check_other_members(self) -> Sequence[str]:
        stores, record = self.stores, self.staged.folder_record
        if self._member_since is None or record is None:
            return ()
        from grampus.worker.staging.booked.stray_writes import describe_stray_writes

        parents = stores.work_folders.on_workers(stores.folder, record.worker_paths)
        on_disk = stores.view.on_disk if stores.view else str
        return await asyncio.to_thread(describe_stray_writes, parents, self._member_since, on_disk)

    async def _check_bundle(self) -> Sequence[str]:
        """A fork of a shared module can change the bundle itself."""
        bundle = self.staged.unpacked if self.staged.module is not None else None
        if not self.has_more or bundle is None or await asyncio.to_thread(bundle.check, EVER):
            return ()
        self.stores.work_folders.record(bundle.path, self.staged.function, has_written=True)
        return [describe_changed_bundle(bundle.difference)]

    def release(self) -> None:
        staged = self.staged
        folder, staged.folder = staged.folder, None
        if not self._has_ended and (staged.slot is not None or staged.invocation is None):
            tracking = self.stores.tracking
            tracking.hold_lost(staged.stem, staged.folder_record, has_secrets=staged.has_secrets)
        # If the warden died, the attempt may still be writing: its slot is set because its end
        # was never reported. Its folder then stays until the next start.
        if folder is not None and staged.slot is None:
            function = staged.function if self._shows_habit else ""
            self.stores.work_folders.release(folder, staged.source or None, function)
        if self._bundle is not None:
            self.stores.bundles.release(self._bundle)
            self._bundle = None


class Environment(Need):
    """Its packages or its image, together with its model, whose manifest lists packages too."""

    def take_now(self) -> bool:
        staged, invocation = self.staged, self.invocation
        if staged.dependencies is None:
            try:
                task = plan(invocation.spec).task
                self._hold(self.stores.shared.take_now(invocation, task, staged.since.data))
            except TaskFailure:
                self._hold(NONE)  # The attempt will fail with this error.
            except EnvironmentFailed:
                return False
        return staged.dependencies is not None

    async def take(self, deadline: Deadline) -> None:
        if self.take_now():
            return
        staged, invocation = self.staged, self.invocation
        task, bundle = plan(invocation.spec).task, Path(staged.source) if staged.source else None
        if task.requires:  # An environment may be built from the bundle.
            await read_bundle(self)
        with deadline.paused():
            taken = await self.stores.shared.take(
                staged.n, invocation, task, bundle, self._fetch_part, staged.since.data
            )
            self._hold(taken)

    async def _fetch_part(self, hash: str) -> None:
        await self.stores.blobs.fetch_for(self.staged.n, needed_model_part(self.invocation, hash))

    def _hold(self, taken: Dependencies | None) -> None:
        self.staged.dependencies = taken
        if taken is not None and taken.environment_seal is not None:
            self.stores.exposed[self.staged.stem] = taken.environment_seal

    def warnings(self) -> Sequence[str]:
        image = (self.staged.dependencies or NONE).image
        return [image.warning] if image is not None and image.warning else ()

    def adopt(self, record: Launched) -> None:
        if record.dependencies:
            self.stores.shared.keep(record.dependencies)
            self._hold(Dependencies(names=record.dependencies))

    def on_ended(self, ended: Ended) -> None:
        if self.staged.dependencies is not None and not self.staged.port:
            self.has_more = not self.staged.dependencies.are_untouched()
            if not self.has_more:  # It has ended before any change.
                self.stores.exposed.pop(self.staged.stem, None)

    async def settle(self) -> Sequence[str]:
        if not self.has_more or (used := self.staged.dependencies) is None:
            return ()
        for stem, seal in self.stores.exposed.items():
            if seal is used.environment_seal:
                seal.exposed_runs.add(stem.partition("/")[0])
        return await asyncio.to_thread(used.describe_changes)

    def release(self) -> None:
        if self.staged.dependencies is not None:
            self.stores.exposed.pop(self.staged.stem, None)
            self.stores.shared.release(self.staged.dependencies.names)
            self.staged.dependencies = None


class CachedResult(Need):
    """Looking for one takes the task's code and packages, but none of its data."""

    @staticmethod
    def applies(invocation: Invocation) -> bool:
        return invocation.cache is not None

    async def take(self, deadline: Deadline) -> Hit | None:
        if self.staged.miss is None:
            self.staged.has_files_folder = True
            found = await self._look_up()
            if isinstance(found, Hit):
                return found
            await read_bundle(self)  # The cache's record names the files that are there.
            self.staged.miss = found
        return None

    async def _look_up(self) -> Hit | Miss:
        stores, staged, invocation = self.stores, self.staged, self.invocation
        assert invocation.cache is not None
        assert staged.folder is not None
        if plan(invocation.spec).task.image is not None:
            return Miss(invocation.cache.key, "tasks in an image can't be cached", None)
        used = staged.dependencies or NONE
        project = staged.folder if staged.source else stores.cache.empty_folder(staged.stem)
        variables = same_everywhere({**stores.settings.env, **used.variables}, stores.view)
        around = surroundings_of(
            invocation, variables, used.environment, project, str(stores.folder.absolute())
        )
        return await stores.cache.look_up(invocation.cache, around)

    def adopt(self, record: Launched) -> None:
        self.staged.miss = self.stores.cache.adopt(self.staged.stem)

    async def finish(self, ended: Ended, read: ResultRead) -> ResultRead:
        staged = self.staged
        if staged.miss is None or (staged.has_secrets and staged.masks is None):
            return read
        use = await self.stores.cache.store(
            staged.stem,
            staged.miss,
            has_succeeded=ended.cause == "exit" and ended.exit == 0 and not read.broken,
            has_warnings=bool(read.warnings),
            mask=str if staged.masks is None else staged.masks.mask_text,
        )
        return replace(read, cache=use)


class OwnPackages(Need):
    """The layer that takes what the attempt installs. Notebooks make their own."""

    #: The Python behind it.
    _python = ""

    @staticmethod
    def applies(invocation: Invocation) -> bool:
        try:
            task = plan(invocation.spec).task
        except TaskFailure:
            return False  # The attempt will fail with this error.
        if task.image is not None or is_interpreter(invocation.workflow):
            return False
        return isinstance(task.action, Shell | Python)

    def take_now(self) -> bool:
        if not self.staged.layer:
            self._python = (self.staged.dependencies or NONE).python
            self.staged.layer = self.stores.layers.take(self._python)
        return True

    async def take(self, deadline: Deadline) -> None:
        self.take_now()

    def release(self) -> None:
        staged = self.staged
        layer, staged.layer = staged.layer, ""
        if layer and staged.slot is None:  # As in `Code`.
            made = plan(self.invocation.spec)
            is_shared = made.is_shared or made.shares_run
            self.stores.layers.release(layer, self._python, may_be_held=is_shared)


async def unpack(need: Need, bundle: str, since: Since) -> CheckedTree:
    """Returns a bundle, which has one more user then. `bundle` is the attempt's `dated_bundle`, or
    the hash of another."""
    stores, staged, invocation = need.stores, need.staged, need.invocation

    async def fetch() -> Archive:
        hash, dates = bundle, None
        if invocation.bundle is not None and bundle == invocation.dated_bundle:
            hash, dates = invocation.bundle, await _fetch_dates(need)
        await stores.blobs.fetch_for(staged.n, needed_bundle(invocation, hash), staged.since.data)
        return Archive(Path(stores.transfer.path(hash)), dates)

    ready = stores.bundles.acquire(bundle, since)
    return ready or await stores.bundles.unpack(bundle, fetch, since)


async def read_bundle(need: Need) -> None:
    """Checks the bytes of the attempt's bundle, if `since_for_bundle` has let `Code` skip that."""
    staged = need.staged
    if staged.unpacked is None or staged.unpacked.was_read(staged.since):
        return
    bundle = need.invocation.dated_bundle
    assert bundle is not None
    staged.unpacked = await unpack(need, bundle, staged.since)
    need.stores.bundles.release(bundle)  # `Code` holds it already.


async def _fetch_dates(need: Need) -> FileDates | None:
    if (given := need.invocation.file_dates) is None:
        return None
    if given.data is not None:
        return FileDates.decode(given.data)
    needed = NeededBlob(given.hash, "the dates of its files", "")
    try:
        await need.stores.blobs.fetch_for(need.staged.n, needed, need.staged.since.data)
    except BlobLost:  # The next leader stores them again.
        raise Refused(f"the server no longer has {needed.what}") from None
    file = Path(need.stores.transfer.path(given.hash))
    return FileDates.decode(await asyncio.to_thread(file.read_bytes))


def since_for_bundle(invocation: Invocation, since: Since) -> Since:
    """Returns which checks of the bundle count. A large one isn't read for an attempt that only
    uses its copy: if that is made from a damaged bundle, it fails its own check. A later need that
    uses the bundle after all calls `read_bundle`."""
    if _may_share_module(invocation):
        return since
    return since._replace(large_bundle=EVER.large_bundle)


def _may_share_module(invocation: Invocation) -> bool:
    try:
        made = plan(invocation.spec)
    except TaskFailure:
        return False  # The attempt will fail with this error.
    if not isinstance(made.task.action, Python) or made.is_shared or made.shares_run:
        return False
    return not (invocation.cache or invocation.datasets or made.is_booked)
