"""Prepares attempts before their launch.

Work that needs no waiting is done immediately; the rest runs in a background task. There are two
kinds of temporary failures, and both are retried for `PREPARE_TIMEOUT_S`:
- The servers cannot deliver a bundle or an input now. After the timeout the attempt is LOST. If
  all of them answer that they do not have it any more, the attempt is FAILED at once.
- This machine cannot prepare anything, for example because its disk is full. After the timeout the
  attempt is CANCELLED, which does not count as a try. The worker reports trouble, and gets no other
  attempts, until it can write again.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path

from grampus.clock import SystemClock
from grampus.domain.definition.file_dates import FileDates
from grampus.domain.definition.requirements import local_path
from grampus.domain.run import AttemptState
from grampus.errors import GrampusError, InvalidInput, Refused
from grampus.protocol import MakeEnvironment
from grampus.storage.blob_store import DiskFull
from grampus.system.disk_space import FULL_DISK
from grampus.system.side_work import contained, log_failure
from grampus.tasks.launch import LaunchSettings, TaskFailure, TemplateError, plan
from grampus.worker.cache.surroundings import surroundings_of
from grampus.worker.cache.task_cache import Hit, Miss, TaskCache
from grampus.worker.cache.team_paths import same_everywhere
from grampus.worker.core.inputs import CacheHit, PrepareFailed
from grampus.worker.core.journal_state import Launched
from grampus.worker.datasets import unsaved_writes
from grampus.worker.endpoints.ports import Ports
from grampus.worker.endpoints.spark_servers import SparkServers
from grampus.worker.process.file_tree import TreeModified, is_top_unmodified, remove
from grampus.worker.staging.airflow_homes import AirflowHomes, has_home
from grampus.worker.staging.attempt_tracking import AttemptTracking
from grampus.worker.staging.blob_transfer import BlobTransfer, retry_delays, transfer_each
from grampus.worker.staging.booked.checkpoint_sync import (
    IsSuspect,
    describe_suspects,
    sync_checkpoints,
)
from grampus.worker.staging.booked.checkpoints import CheckpointDirectory
from grampus.worker.staging.booked.process import BookedProcesses, CannotStartHere
from grampus.worker.staging.bundles import Archive, BadBundle, Bundles
from grampus.worker.staging.checks.bundle_use import since_for_bundle
from grampus.worker.staging.checks.checked_tree import CheckedTree
from grampus.worker.staging.checks.sharing import EVER, Since
from grampus.worker.staging.checks.warnings import describe_changed_bundle
from grampus.worker.staging.datasets.lending import DatasetLending
from grampus.worker.staging.environments.dependencies import NONE, Dependencies, SharedFolders
from grampus.worker.staging.environments.environment_build import EnvironmentFailed
from grampus.worker.staging.launching.import_reports import ImportReports
from grampus.worker.staging.launching.steps import LaunchSteps
from grampus.worker.staging.model_files import BadModel
from grampus.worker.staging.needed_blobs import (
    BlobLost,
    NeededBlob,
    NeededBlobs,
    needed_bundle,
    needed_inputs,
    needed_model_part,
)
from grampus.worker.staging.referenced_inputs import fetch_references, has_references
from grampus.worker.staging.small_disk import describe_too_large, describe_vain_wait
from grampus.worker.staging.staged_attempt import StagedAttempt
from grampus.worker.staging.work_folders import WorkFolders
from grampus.worker.staging.write_history import WriteHistory
from grampus.worker.teams.folders import TeamFolders
from grampus.worker.teams.view import TeamView

log = logging.getLogger("grampus.worker")

#: How long bundle and inputs of an attempt may take to arrive.
PREPARE_TIMEOUT_S = 120.0
#: A large input gets more time, to be checked and unpacked at this many bytes a second.
SLOWEST_DISK = 10 * 1024 * 1024
#: How often an attempt checks for the Spark service that it needs, and the time between two checks.
#: The scheduler has chosen a worker that runs this service.
SPARK_LOOKS, SPARK_LOOK_INTERVAL_S = 50, 0.2
#: The disk counts as full if this many bytes cannot be written.
PROBE_BYTES = 1 << 18
_OF_FOLDERS = (
    *(errno.EACCES, errno.EPERM, errno.ENOENT, errno.EEXIST, errno.ENOTDIR, errno.EISDIR),
    *(errno.ELOOP, errno.ENOTEMPTY, errno.EINVAL, errno.ENXIO, errno.ENAMETOOLONG),
)


class Preparation:
    """Prepares staged attempts, and releases what they have used. Use it on the event loop."""

    def __init__(
        self,
        folder: Path,
        settings: LaunchSettings,
        bundles: Bundles,
        work_folders: WorkFolders,
        history: WriteHistory,
        transfer: BlobTransfer,
        ports: Ports,
        shared: SharedFolders,
        secret_folder: Callable[[int], str],
        authority: Path | None = None,
        booked: BookedProcesses | None = None,
        checkpoints: CheckpointDirectory | None = None,
        is_suspect: IsSuspect = lambda written_at: False,
        datasets: DatasetLending | None = None,
        homes: AirflowHomes | None = None,
        spark: SparkServers | None = None,
        team: TeamFolders | None = None,
        view: TeamView | None = None,
    ) -> None:
        """`secret_folder` returns the folder in which an attempt finds secrets as files.
        `authority` is the file with which endpoints check the certificates of servers, None without
        TLS."""
        #: Folder of the worker.
        self._folder, self._team, self._view = folder, team, view
        own = folder if team is None else team.own
        self.tracking = AttemptTracking(folder, team, view)
        self.cache = TaskCache(
            folder, transfer, self.tracking.folder_of, view, self.tracking.records_of
        )
        self._settings = settings
        self._bundles = bundles
        self._work_folders = work_folders
        self._transfer = transfer
        self._needed = NeededBlobs(transfer, shared.set_waiting)
        self._ports = ports
        self._shared = shared
        self._spark = spark or SparkServers(folder)
        self._booked = booked or BookedProcesses()
        self._checkpoints = checkpoints or CheckpointDirectory(folder / "checkpoints", "")
        self._is_suspect = is_suspect
        self._datasets = datasets or DatasetLending(folder, transfer, SystemClock().now, bool)
        self._homes = homes or AirflowHomes([self._checkpoints], bool)
        self._steps = LaunchSteps(
            folder=folder,
            settings=settings,
            transfer=transfer,
            secret_folder=secret_folder,
            authority=authority,
            checkpoints=self._checkpoints,
            spark=self._spark,
            ports=ports,
            booked=self._booked,
            tracking=self.tracking,
            cache=self.cache,
            history=history,
            reports=ImportReports(own / "imports"),
            team=team,
            view=view,
        )
        self.sharing = self._steps.sharing
        #: Why this machine cannot prepare attempts, and which attempts wait for that.
        self._trouble = ""
        self._waiting: set[int] = set()

    def trouble(self) -> str:
        """Returns why this machine cannot prepare attempts, or ""."""
        if self._trouble and not self._waiting:
            self._trouble = self.write_error()
        return self._trouble

    def write_error(self) -> str:
        """Returns why the worker's folder can't be written, or ""."""
        probe = self._folder / ".room"
        try:
            with open(probe, "wb") as file:
                file.write(os.urandom(PROBE_BYTES))
            probe.unlink()
        except OSError as error:
            with suppress(OSError):
                probe.unlink(missing_ok=True)
            return str(error)
        return ""

    def prepare_now(self, staged: StagedAttempt) -> bool | PrepareFailed:
        """Prepares an attempt if nothing has to be awaited. Returns True if it can be launched, and
        False if `prepare` must be called."""
        invocation = staged.invocation
        assert invocation is not None
        if (
            invocation.checkpoints
            or invocation.cache
            or invocation.datasets
            or has_home(invocation)
        ):
            return False  # A network disk must not hold up the event loop.
        if staged.bundle is None and (bundle := invocation.dated_bundle):
            since = since_for_bundle(invocation, staged.since)
            staged.unpacked = self._bundles.acquire(bundle, since)
            if staged.unpacked is None:
                return False
            staged.bundle = bundle
        if staged.unpacked is not None and staged.folder is None:
            staged.folder = self._work_folders.take_now(staged.unpacked.path, staged.since)
            if staged.folder is None:
                return False
        if invocation.files or invocation.gpus or (self._team and any(needed_inputs(invocation))):
            return False
        if not all(
            self._transfer.has(blob.hash, staged.since.data) for blob in needed_inputs(invocation)
        ):
            return False
        if self._spark.is_missing(invocation, time.monotonic()):
            return False
        try:
            if has_references(invocation, self._transfer.path):
                return False
            return self._take_dependencies_now(staged) and self._build_process(staged)
        except OSError:
            return False

    async def prepare(self, staged: StagedAttempt) -> bool | PrepareFailed | CacheHit:
        """Fetches what is missing and prepares the attempt. Returns True if it can be launched."""
        trouble, delay, is_repaired = "", "", False
        last_error: OSError | None = None
        try:
            async with self._needed.time_limit(staged.n, PREPARE_TIMEOUT_S) as limit:
                await self._wait_for_spark(staged)
                for wait in retry_delays():
                    try:
                        if hit := await self._look_up(staged, limit):
                            return CacheHit(staged.n, hit.use, hit.result, hit.columns)
                        await self._fetch_all(staged, limit)
                        await self._take_dependencies(staged, limit)
                        await self._take_datasets(staged, limit)
                        await self._open_home(staged)
                        await self._booked.check_gpus(staged.invocation)
                        return self._build_process(staged)
                    except OSError as error:
                        if self._team is not None and error.errno in _OF_FOLDERS:
                            # Its own tasks can cause these, which must not stop other teams.
                            if is_repaired:
                                raise TaskFailure(f"it can't be prepared: {error}") from error
                            is_repaired = True
                            await asyncio.to_thread(self._team.repair)
                            continue
                        is_first, last_error = last_error is None, error
                        if error.errno in FULL_DISK and await self._make_room(staged, error):
                            if is_first:  # Otherwise it may be evicting its own downloads.
                                continue
                        if not trouble:
                            log.warning("%s cannot be prepared yet: %s", staged.stem, error)
                        trouble = self._trouble = str(error)
                        self._waiting.add(staged.n)
                        await asyncio.sleep(wait)
        except TimeoutError:
            delay = self._shared.waiting().get(staged.n, "")
            if trouble and isinstance(last_error, DiskFull):
                if text := await describe_vain_wait(last_error, self._transfer.disk):
                    return PrepareFailed(staged.n, AttemptState.FAILED, text)
            if trouble:
                text = f"this machine could not prepare it: {trouble}"
                return PrepareFailed(staged.n, AttemptState.CANCELLED, text)
        except CannotStartHere as error:
            return PrepareFailed(staged.n, AttemptState.CANCELLED, f"returned: {error}")
        except EnvironmentFailed as error:
            size = self._write_log(staged, error.log)
            return PrepareFailed(staged.n, AttemptState.FAILED, str(error), size)
        except (BadBundle, BadModel, BlobLost, TaskFailure) as error:
            return PrepareFailed(staged.n, AttemptState.FAILED, str(error))
        except GrampusError as error:
            text = f"bundle, inputs or model could not be fetched: {error}"
            return PrepareFailed(staged.n, AttemptState.LOST, text)
        finally:
            self._waiting.discard(staged.n)
            self._shared.set_waiting(staged.n, "")
        text = f"it could not be prepared within {PREPARE_TIMEOUT_S:g} s"
        if delay:
            text += f": {delay}"
        return PrepareFailed(staged.n, AttemptState.LOST, text)

    async def _make_room(self, staged: StagedAttempt, error: OSError) -> bool:
        """Returns True if there is more room now. Raises TaskFailure if there can't be enough."""
        disk = self._transfer.disk
        if isinstance(error, DiskFull) and staged.invocation is not None:
            if text := describe_too_large(staged.invocation, error, disk):
                raise TaskFailure(text)
        return await disk.make_room_after(error)

    async def _look_up(self, staged: StagedAttempt, limit: asyncio.Timeout) -> Hit | None:
        """Looks for a cached result. That needs the task's code and packages, but no input."""
        invocation = staged.invocation
        assert invocation is not None
        if invocation.cache is None or staged.miss is not None:
            return None
        staged.has_files_folder = True
        if plan(invocation.spec).task.image is not None:
            staged.miss = Miss(invocation.cache.key, "tasks in an image can't be cached", None)
            return None
        await self._fetch_code(staged)
        await self._take_dependencies(staged, limit)
        used = staged.dependencies or NONE
        project = staged.folder or self.cache.empty_folder(staged.stem)
        variables = same_everywhere({**self._settings.env, **used.variables}, self._view)
        around = surroundings_of(
            invocation, variables, used.environment, project, str(self._folder.absolute())
        )
        found = await self.cache.look_up(invocation.cache, around)
        if isinstance(found, Hit):
            return found
        staged.miss = found
        return None

    def _write_log(self, staged: StagedAttempt, text: str) -> int:
        """Writes the stderr of an attempt that is never launched, and returns its size in bytes."""
        path = self._folder / "attempts" / f"{staged.stem}.err"
        try:
            path.parent.mkdir(mode=0o700, exist_ok=True)
            return path.write_bytes(text.encode()) if text else 0
        except OSError as error:
            log.warning("the log of %s cannot be written: %s", staged.stem, error)
            return 0

    async def _fetch_input(
        self, staged: StagedAttempt, limit: asyncio.Timeout, blob: NeededBlob
    ) -> None:
        """Fetches a blob, and postpones `limit` for as long as that makes progress."""
        postpone = partial(self._postpone, staged, limit)
        staged.blobs.add(blob.hash)
        postpone(blob.size)
        with self._transfer.watching(blob.hash, postpone):
            invocation, since = staged.invocation, staged.since.data
            if blob.is_column and invocation and plan(invocation.spec).shares_run:
                since = staged.since.large_bundle
            await self._needed.fetch_for(staged.n, blob, since)

    async def _give_input(
        self, staged: StagedAttempt, limit: asyncio.Timeout, blob: NeededBlob
    ) -> None:
        """Fetches a blob that the task opens itself."""
        await self._fetch_input(staged, limit, blob)
        if self._team is not None:
            path = self._transfer.path(blob.hash)
            await asyncio.to_thread(self._team.give_input, staged.stem, path)

    def _postpone(self, staged: StagedAttempt, limit: asyncio.Timeout, size: int) -> None:
        due = asyncio.get_running_loop().time() + PREPARE_TIMEOUT_S + size / SLOWEST_DISK
        # Repeating the preparation on a full disk is no progress.
        if not limit.expired() and staged.n not in self._waiting:
            limit.reschedule(max(due, limit.when() or 0))

    async def _take_datasets(self, staged: StagedAttempt, limit: asyncio.Timeout) -> None:
        invocation = staged.invocation
        assert invocation is not None
        if not invocation.datasets or invocation.refusal:
            return

        def on_progress(what: str) -> None:
            self._postpone(staged, limit, 0)
            self._shared.set_waiting(staged.n, what)

        staged.folder = staged.folder or self._work_folders.take_empty()
        await self._datasets.lend(
            staged,
            None if staged.bundle is None else self._bundles.folder(staged.bundle),
            self.tracking.held_folder(staged.stem),
            partial(self._fetch_input, staged, limit),
            on_progress,
        )
        if staged.checkpoints and (writes := plan(invocation.spec).task.writes):
            path, origin = self._checkpoints.path, invocation.checkpoint_origin
            folders = path(staged.checkpoints), path(origin) if origin else None
            if await asyncio.to_thread(unsaved_writes.begin, *folders, staged.stem):
                assert staged.datasets is not None
                staged.datasets.warnings[unsaved_writes.describe_gap(writes.values())] = None

    async def _open_home(self, staged: StagedAttempt) -> None:
        invocation = staged.invocation
        assert invocation is not None
        if not (staged.bundle and staged.folder and has_home(invocation)):
            return
        bundle = staged.bundle
        if invocation.home and invocation.home.bundle != invocation.bundle:
            bundle = invocation.home.bundle
        deployed = await self._unpack(staged, bundle, staged.since)
        try:
            staged.home = await asyncio.to_thread(
                self._homes.open, invocation, staged.folder, deployed.path
            )
        finally:
            self._bundles.release(bundle)

    async def _unpack(self, staged: StagedAttempt, bundle: str, since: Since) -> CheckedTree:
        """Returns a bundle, which has one more user then. `bundle` is the attempt's
        `dated_bundle`, or the hash of another."""

        async def fetch() -> Archive:
            invocation, hash, dates = staged.invocation, bundle, None
            assert invocation is not None
            if invocation.bundle is not None and bundle == invocation.dated_bundle:
                hash, dates = invocation.bundle, await self._fetch_dates(staged)
            needed = needed_bundle(invocation, hash)
            await self._needed.fetch_for(staged.n, needed, staged.since.data)
            return Archive(Path(self._transfer.path(hash)), dates)

        ready = self._bundles.acquire(bundle, since)
        return ready or await self._bundles.unpack(bundle, fetch, since)

    async def _fetch_dates(self, staged: StagedAttempt) -> FileDates | None:
        if staged.invocation is None or (given := staged.invocation.file_dates) is None:
            return None
        if given.data is not None:
            return FileDates.decode(given.data)
        needed = NeededBlob(given.hash, "the dates of its files", "")
        try:
            await self._needed.fetch_for(staged.n, needed, staged.since.data)
        except BlobLost:  # The next leader stores them again.
            raise Refused(f"the server no longer has {needed.what}") from None
        file = Path(self._transfer.path(given.hash))
        return FileDates.decode(await asyncio.to_thread(file.read_bytes))

    async def note_writes(self, staged: StagedAttempt, *, is_saved: bool) -> None:
        """Records beside an ended attempt's checkpoints whether they are ahead of its datasets."""
        if staged.checkpoints and staged.datasets is not None:
            path = self._checkpoints.path(staged.checkpoints)
            await asyncio.to_thread(
                unsaved_writes.end, path, staged.stem, staged.datasets, is_saved=is_saved
            )

    async def _fetch_all(self, staged: StagedAttempt, limit: asyncio.Timeout) -> None:
        """Fetches inputs and bundle, and takes a working directory."""
        invocation = staged.invocation
        assert invocation is not None
        origin, own = invocation.checkpoint_origin, invocation.checkpoints
        if own and invocation.attempt > 1:  # Isolation may have been turned off since.
            self._shared.set_waiting(staged.n, "opening the folder of its checkpoints")
            origin = own if await asyncio.to_thread(self._checkpoints.elsewhere, own) else origin
        if origin:
            self._shared.set_waiting(staged.n, "copying the checkpoints of the earlier run")
            size = await asyncio.to_thread(self._checkpoints.size, origin)
            if (due := limit.when()) is not None and not limit.expired():
                limit.reschedule(due + size / SLOWEST_DISK)
            await asyncio.to_thread(self._checkpoints.copy, origin, invocation.checkpoints)
        if invocation.checkpoints:
            self._shared.set_waiting(staged.n, "opening the folder of its checkpoints")
            await asyncio.to_thread(self._checkpoints.create, invocation.checkpoints)
            staged.checkpoints = invocation.checkpoints
            staged.checkpoint_warning = await asyncio.to_thread(
                describe_suspects, self._checkpoints.path(staged.checkpoints), self._is_suspect
            )
            self._shared.set_waiting(staged.n, "")
        give_input = partial(self._give_input, staged, limit)
        inputs = {blob.hash: blob for blob in needed_inputs(invocation)}
        await transfer_each(give_input, inputs.values())
        await fetch_references(invocation, give_input, self._transfer.path)
        if invocation.files or invocation.earlier_files:
            staged.has_files_folder = True
            staged.invocation, staged.file_warnings = await self.tracking.unpack_inputs(
                staged.stem,
                invocation,
                partial(self._fetch_input, staged, limit),
                self._transfer.path,
            )
        await self._fetch_code(staged)

    async def sync_checkpoints(self, folder: str) -> float:
        """See `checkpoint_sync.sync_checkpoints`. `folder` is `Invocation.checkpoints`."""
        path = self._checkpoints.path(folder)
        return await asyncio.to_thread(sync_checkpoints, path, self._is_suspect)

    async def _fetch_code(self, staged: StagedAttempt) -> None:
        invocation = staged.invocation
        assert invocation is not None
        if staged.bundle is None and (bundle := invocation.dated_bundle):
            since = since_for_bundle(invocation, staged.since)
            staged.unpacked = await self._unpack(staged, bundle, since)
            staged.bundle = bundle
        if staged.bundle is None or staged.unpacked is None or staged.folder is not None:
            return
        try:
            staged.folder = await self._work_folders.take(staged.unpacked, staged.since)
        except (TreeModified, FileNotFoundError):  # The bundle has changed since its check.
            staged.since = Since.at(time.monotonic())
            staged.unpacked = await self._unpack(staged, staged.bundle, staged.since)
            self._bundles.release(staged.bundle)
            staged.folder = await self._work_folders.take(staged.unpacked, staged.since)

    def _take_dependencies_now(self, staged: StagedAttempt) -> bool:
        """Takes the environment and the model of an attempt. Returns False if one of them has to be
        made first."""
        invocation = staged.invocation
        assert invocation is not None
        if staged.dependencies is None:
            try:
                staged.dependencies = self._shared.take_now(
                    invocation, plan(invocation.spec).task, staged.since.data
                )
            except TaskFailure:
                staged.dependencies = NONE  # The attempt will fail with this error.
            except EnvironmentFailed:
                return False
        return staged.dependencies is not None

    async def _take_dependencies(self, staged: StagedAttempt, limit: asyncio.Timeout) -> None:
        """Waits for the environment and the model of an attempt. `limit` does not include that."""
        if self._take_dependencies_now(staged):
            return
        invocation = staged.invocation
        assert invocation is not None
        bundle = None if staged.bundle is None else Path(self._bundles.folder(staged.bundle))
        loop, end = asyncio.get_running_loop(), limit.when()
        left = PREPARE_TIMEOUT_S if end is None else end - loop.time()
        limit.reschedule(None)

        async def fetch_part(hash: str) -> None:
            await self._needed.fetch_for(staged.n, needed_model_part(invocation, hash))

        try:
            staged.dependencies = await self._shared.take(
                staged.n,
                invocation,
                plan(invocation.spec).task,
                bundle,
                fetch_part,
                staged.since.data,
            )
        finally:
            # Not the whole time again: if each try fails at once, the attempt would never end.
            limit.reschedule(loop.time() + left)

    async def make_environment(self, request: MakeEnvironment) -> None:
        """Makes an environment without an attempt. Attempts that need it report a failure."""
        with self._shared.working_on(request) as is_first:
            if is_first:
                await self._make_environment(request)

    async def _make_environment(self, request: MakeEnvironment) -> None:
        bundle = request.bundle if any(map(local_path, request.requires)) else None
        folder = None

        async def fetch(hash: str) -> Archive:
            await self._needed.fetch(hash)
            return Archive(Path(self._transfer.path(hash)))

        try:
            if bundle is not None:
                async with asyncio.timeout(PREPARE_TIMEOUT_S):
                    since = Since.at(time.monotonic())
                    unpacked = await self._bundles.unpack(bundle, partial(fetch, bundle), since)
                    folder = Path(unpacked.path)
            await self._shared.make_for(request, folder, self._needed.fetch)
        except EnvironmentFailed:
            pass  # The attempts that need it fail with this error.
        except (GrampusError, OSError, TimeoutError) as error:
            log.warning("an environment cannot be made now: %s", error)
            self._shared.on_failed(request)
        except Exception as error:
            log_failure("making an environment", error)
            self._shared.on_failed(request)
        finally:
            if bundle is not None and folder is not None:
                self._bundles.release(bundle)

    def _build_process(self, staged: StagedAttempt) -> bool | PrepareFailed:
        """Builds the command of the process. Returns True if the attempt can be launched. Raises
        OSError if the disk is full."""
        bundle = self._bundles.folder(staged.bundle) if staged.bundle is not None else None
        if staged.folder is None:
            staged.folder = self._work_folders.take_empty()
        try:
            staged.process = self._steps.build(staged, staged.folder, bundle)
        except CannotStartHere as error:
            return PrepareFailed(staged.n, AttemptState.CANCELLED, f"returned: {error}")
        except (TaskFailure, TemplateError, InvalidInput) as error:
            return PrepareFailed(staged.n, AttemptState.FAILED, str(error))
        if staged.process.spec is not None:
            _require_space(self._folder)
        if staged.unpacked is not None and staged.invocation and staged.invocation.file_dates:
            staged.file_warnings += self._bundles.take_date_warnings(
                staged.unpacked, staged.invocation.workflow
            )
        return True

    async def _wait_for_spark(self, staged: StagedAttempt) -> None:
        """Waits for a replica that was assigned just before this attempt, and is being prepared
        too."""
        assert staged.invocation is not None
        for _ in range(SPARK_LOOKS):
            if not self._spark.is_missing(staged.invocation, time.monotonic()):
                break
            await asyncio.sleep(SPARK_LOOK_INTERVAL_S)

    def adopt(self, staged: StagedAttempt, record: Launched) -> None:
        """Keeps bundle and port of an attempt that an earlier process has launched until its
        end."""
        staged.has_files_folder = not staged.port
        staged.folder_record = record.folder
        self._datasets.adopt(staged)
        staged.checkpoints = "" if record.booked is None else record.booked.checkpoints
        staged.miss = self.cache.adopt(staged.stem)
        staged.keeps_files = self.tracking.keeps_files(staged.stem)
        if staged.port:
            self._ports.add_used(staged.port)
        if record.endpoint is not None and record.endpoint.spark is not None:
            self._spark.add(staged.n, record.endpoint.spark, staged.port)
        if record.bundle is not None and self._bundles.add_user(record.bundle):
            staged.bundle = record.bundle
        if record.dependencies:
            self._shared.keep(record.dependencies)
            staged.dependencies = Dependencies(names=record.dependencies)

    def check_folder(self, staged: StagedAttempt) -> None:
        """Finds out whether an ended attempt has written into its working directory."""
        if staged.folder_record is None:
            return
        path = staged.folder_record.path
        staged.source = "" if staged.bundle is None else self._bundles.folder(staged.bundle)
        has_inputs = staged.datasets or (staged.shell and self._has_received_files(staged))
        if staged.process is None or staged.folder is None or has_inputs:
            staged.has_written = True  # Its folders may be large, so a thread has to look.
        elif staged.process.is_shared:
            staged.has_written = not is_top_unmodified(path) and os.path.exists(path)
        else:
            if staged.step is not None:
                self._work_folders.excuse_move(staged.folder)
            staged.touched = self._work_folders.touched(staged.folder)
            staged.has_written = staged.touched != frozenset()
        if staged.module is not None and staged.unpacked is not None:
            staged.doubts_shared = not staged.unpacked.check_now(EVER)
        if staged.dependencies is not None:
            staged.doubts_shared |= not staged.dependencies.are_untouched()

    async def find_shared_changes(self, staged: StagedAttempt) -> list[str]:
        """Returns a warning for each shared folder that has changed under an ended attempt."""
        if not staged.doubts_shared:
            return []
        warnings = await asyncio.to_thread((staged.dependencies or NONE).describe_changes)
        bundle = staged.unpacked if staged.module is not None else None
        if bundle is not None and not await asyncio.to_thread(bundle.check, EVER):
            self._work_folders.record(bundle.path, staged.function, has_written=True)
            warnings.append(describe_changed_bundle(bundle.difference))
        return warnings if staged.masks is None else list(map(staged.masks.mask_text, warnings))

    def remove_old_folders(self, in_use: Iterable[str]) -> None:
        self._work_folders.remove_old(in_use)

    def _has_received_files(self, staged: StagedAttempt) -> bool:
        inputs = {} if staged.invocation is None else staged.invocation.inputs
        has_pickles = any(value.encoding == "pickle" for value in inputs.values())
        return has_pickles and os.path.exists(self.tracking.scratch_folder(staged.stem))

    def release(self, staged: StagedAttempt) -> None:
        """Cancels the background task, and releases the bundle and the working directory."""
        if staged.task is not None:
            staged.task.cancel()
        if staged.datasets is not None:
            # Its folder can't be reused, but that says nothing about its function.
            staged.ran, staged.has_written = False, True
            with contained("taking back the datasets of an attempt"):
                self._datasets.release(staged)
        if staged.folder is not None:
            # If the warden died, the attempt may still be writing: its slot is set because its end
            # was never reported. Its folder then stays until the next start.
            if staged.slot is None:
                bundle = None if staged.bundle is None else self._bundles.folder(staged.bundle)
                if staged.process is not None and staged.process.is_shared:
                    self._work_folders.release(staged.folder, bundle)
                else:
                    function = staged.function if staged.ran and bundle is not None else ""
                    self._work_folders.release(staged.folder, bundle, function)
            staged.folder = None
        if staged.has_files_folder or self._has_received_files(staged):
            self.tracking.release(staged.stem)
        if self._team is not None and (staged.blobs or staged.invocation is None):
            inputs = self._team.inputs_of(staged.stem)
            asyncio.get_running_loop().run_in_executor(None, remove, inputs)
        self._spark.remove(staged.n, time.monotonic())
        if staged.dependencies is not None:
            self._shared.release(staged.dependencies.names)
            staged.dependencies = None
        if staged.bundle is not None:
            self._bundles.release(staged.bundle)
            staged.bundle = None


def _require_space(folder: Path) -> None:
    """Raises OSError if the disk is full. Otherwise the warden, which writes the specification,
    would notice that only after it has reported the start of the attempt."""
    if not os.statvfs(folder).f_bavail:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(folder))
