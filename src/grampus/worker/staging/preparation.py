"""Takes an attempt through the list of its needs, from before its launch until it is over.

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

from grampus.domain.cluster.small_disks import describe_small_disk
from grampus.domain.datasets.options import uses_of
from grampus.domain.definition.requirements import local_path
from grampus.domain.run import AttemptState
from grampus.errors import GrampusError, InvalidInput
from grampus.protocol import Invocation, MakeEnvironment
from grampus.storage.blob_store import DiskFull
from grampus.system.disk_space import FULL_DISK
from grampus.system.side_work import log_failure
from grampus.tasks.launch import TaskFailure, TemplateError, plan
from grampus.worker.core.inputs import CacheHit, PrepareFailed, ResultRead
from grampus.worker.core.journal_state import Launched
from grampus.worker.disk.owner import Disk
from grampus.worker.endpoints.ports import Ports
from grampus.worker.process.warden_messages import Ended
from grampus.worker.staging.blob_transfer import retry_delays
from grampus.worker.staging.booked.checkpoint_sync import (
    sync_checkpoints,
)
from grampus.worker.staging.booked.process import CannotStartHere
from grampus.worker.staging.bundles import Archive, BadBundle
from grampus.worker.staging.checks.sharing import Since
from grampus.worker.staging.environments.environment_build import EnvironmentFailed
from grampus.worker.staging.launching.import_reports import ImportReports
from grampus.worker.staging.launching.steps import LaunchSteps
from grampus.worker.staging.model_files import BadModel
from grampus.worker.staging.needed_blobs import (
    BlobLost,
    needed_inputs,
)
from grampus.worker.staging.needs.code import CachedResult, Code, Environment, OwnPackages
from grampus.worker.staging.needs.inputs import Inputs
from grampus.worker.staging.needs.lasting import Checkpoints, Datasets, Home
from grampus.worker.staging.needs.machine import Gpus, Spark, Temporary
from grampus.worker.staging.needs.need import Deadline, Need, Stores
from grampus.worker.staging.staged_attempt import StagedAttempt
from grampus.worker.staging.write_history import WriteHistory

log = logging.getLogger("grampus.worker")

#: They are taken in this order, and released in reverse. Each may use those above it.
NEEDS: tuple[type[Need], ...] = (
    Spark,
    Code,
    Environment,
    CachedResult,
    OwnPackages,
    Temporary,
    Checkpoints,
    Inputs,
    Datasets,
    Home,
    Gpus,
)
#: How long bundle and inputs of an attempt may take to arrive.
PREPARE_TIMEOUT_S = 120.0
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
        stores: Stores,
        history: WriteHistory,
        ports: Ports,
        secret_folder: Callable[[int], str],
        authority: Path | None = None,
    ) -> None:
        """`secret_folder` returns the folder in which an attempt finds secrets as files.
        `authority` is the file with which endpoints check the certificates of servers, None without
        TLS."""
        self._stores, self._ports = stores, ports
        self.tracking = stores.tracking
        own = stores.folder if stores.team is None else stores.team.own
        self._steps = LaunchSteps(
            folder=stores.folder,
            settings=stores.settings,
            transfer=stores.transfer,
            secret_folder=secret_folder,
            authority=authority,
            checkpoints=stores.checkpoints,
            spark=stores.spark,
            ports=ports,
            booked=stores.booked,
            tracking=stores.tracking,
            cache=stores.cache,
            history=history,
            reports=ImportReports(own / "imports"),
            team=stores.team,
            view=stores.view,
            mlflow=stores.mlflow,
        )
        #: By the number of their attempt, until that is released.
        self._needs: dict[int, list[Need]] = {}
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
        probe = self._stores.folder / ".room"
        try:
            with open(probe, "wb") as file:
                file.write(os.urandom(PROBE_BYTES))
            probe.unlink()
        except OSError as error:
            with suppress(OSError):
                probe.unlink(missing_ok=True)
            return str(error)
        return ""

    def _needs_of(self, staged: StagedAttempt) -> list[Need]:
        if staged.n not in self._needs:
            self._needs[staged.n] = [
                need(self._stores, staged)
                for need in NEEDS
                if staged.invocation is None or need.applies(staged.invocation)
            ]
        return self._needs[staged.n]

    def prepare_now(self, staged: StagedAttempt) -> bool | PrepareFailed:
        """Prepares an attempt if nothing has to be awaited. Returns True if it can be launched, and
        False if `prepare` must be called."""
        try:
            is_ready = all(need.take_now() for need in self._needs_of(staged))
            return is_ready and self._build_process(staged)
        except OSError:
            return False

    async def prepare(self, staged: StagedAttempt) -> bool | PrepareFailed | CacheHit:
        """Fetches what is missing and prepares the attempt. Returns True if it can be launched."""
        trouble, delay, is_repaired = "", "", False
        last_error: OSError | None = None
        needs = self._needs_of(staged)
        try:
            async with self._stores.blobs.time_limit(staged.n, PREPARE_TIMEOUT_S) as limit:
                deadline = Deadline(limit, PREPARE_TIMEOUT_S)
                for wait in retry_delays():
                    try:
                        for need in needs:
                            if hit := await need.take(deadline):
                                return CacheHit(staged.n, hit.use, hit.result, hit.columns)
                        return self._build_process(staged)
                    except OSError as error:
                        if self._stores.team is not None and error.errno in _OF_FOLDERS:
                            # Its own tasks can cause these, which must not stop other teams.
                            if is_repaired:
                                raise TaskFailure(f"it can't be prepared: {error}") from error
                            is_repaired = True
                            await asyncio.to_thread(self._stores.team.repair)
                            continue
                        is_first, last_error = last_error is None, error
                        if error.errno in FULL_DISK and await self._make_room(staged, error):
                            if is_first:  # Otherwise it may be evicting its own downloads.
                                continue
                        if not trouble:
                            log.warning("%s cannot be prepared yet: %s", staged.stem, error)
                        trouble = self._trouble = str(error)
                        self._waiting.add(staged.n)
                        deadline.is_fixed = True
                        await asyncio.sleep(wait)
        except TimeoutError:
            delay = self._stores.shared.waiting().get(staged.n, "")
            if trouble and isinstance(last_error, DiskFull):
                if text := await describe_vain_wait(last_error, self._stores.transfer.disk):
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
            self._stores.shared.set_waiting(staged.n, "")
            if staged.n not in self._needs:  # It may have taken more since it was released.
                _release_all(needs)
        text = f"it could not be prepared within {PREPARE_TIMEOUT_S:g} s"
        if delay:
            text += f": {delay}"
        return PrepareFailed(staged.n, AttemptState.LOST, text)

    async def _make_room(self, staged: StagedAttempt, error: OSError) -> bool:
        """Returns True if there is more room now. Raises TaskFailure if there can't be enough."""
        disk = self._stores.transfer.disk
        if isinstance(error, DiskFull) and staged.invocation is not None:
            if text := describe_too_large(staged.invocation, error, disk):
                raise TaskFailure(text)
        return await disk.make_room_after(error)

    def _write_log(self, staged: StagedAttempt, text: str) -> int:
        """Writes the stderr of an attempt that is never launched, and returns its size in bytes."""
        path = self._stores.folder / "attempts" / f"{staged.stem}.err"
        try:
            path.parent.mkdir(mode=0o700, exist_ok=True)
            return path.write_bytes(text.encode()) if text else 0
        except OSError as error:
            log.warning("the log of %s cannot be written: %s", staged.stem, error)
            return 0

    async def sync_checkpoints(self, folder: str) -> float:
        """See `checkpoint_sync.sync_checkpoints`. `folder` is `Invocation.checkpoints`."""
        path = self._stores.checkpoints.path(folder)
        return await asyncio.to_thread(sync_checkpoints, path, self._stores.is_suspect)

    async def make_environment(self, request: MakeEnvironment) -> None:
        """Makes an environment without an attempt. Attempts that need it report a failure."""
        with self._stores.shared.working_on(request) as is_first:
            if is_first:
                await self._make_environment(request)

    async def _make_environment(self, request: MakeEnvironment) -> None:
        bundle = request.bundle if any(map(local_path, request.requires)) else None
        folder = None

        async def fetch(hash: str) -> Archive:
            await self._stores.blobs.fetch(hash)
            return Archive(Path(self._stores.transfer.path(hash)))

        try:
            if bundle is not None:
                async with asyncio.timeout(PREPARE_TIMEOUT_S):
                    since = Since.at(time.monotonic())
                    unpacked = await self._stores.bundles.unpack(
                        bundle, partial(fetch, bundle), since
                    )
                    folder = Path(unpacked.path)
            await self._stores.shared.make_for(request, folder, self._stores.blobs.fetch)
        except EnvironmentFailed:
            pass  # The attempts that need it fail with this error.
        except (GrampusError, OSError, TimeoutError) as error:
            log.warning("an environment cannot be made now: %s", error)
            self._stores.shared.on_failed(request)
        except Exception as error:
            log_failure("making an environment", error)
            self._stores.shared.on_failed(request)
        finally:
            if bundle is not None and folder is not None:
                self._stores.bundles.release(bundle)

    def _build_process(self, staged: StagedAttempt) -> bool | PrepareFailed:
        """Builds the command of the process. Returns True if the attempt can be launched. Raises
        OSError if the disk is full."""
        assert staged.folder is not None
        try:
            staged.process = self._steps.build(staged, staged.folder, staged.source or None)
        except CannotStartHere as error:
            return PrepareFailed(staged.n, AttemptState.CANCELLED, f"returned: {error}")
        except (TaskFailure, TemplateError, InvalidInput) as error:
            return PrepareFailed(staged.n, AttemptState.FAILED, str(error))
        if staged.process.spec is not None:
            _require_space(self._stores.folder)
        return True

    def warnings(self, staged: StagedAttempt) -> tuple[str, ...]:
        """Call it once, when the attempt can be launched."""
        return tuple(text for need in self._needs[staged.n] for text in need.warnings())

    def adopt(self, staged: StagedAttempt, record: Launched) -> None:
        """Keeps all that an attempt uses which an earlier process has launched."""
        staged.keeps_files = self.tracking.keeps_files(staged.stem)
        if staged.port:
            self._ports.add_used(staged.port)
        for need in self._needs_of(staged):
            need.adopt(record)

    def on_ended(self, staged: StagedAttempt, ended: Ended) -> None:
        for need in self._needs[staged.n]:
            need.on_ended(ended)

    def has_more(self, staged: StagedAttempt) -> bool:
        """Returns True if an ended attempt can't be reported without `settle` and `finish`."""
        return any(need.has_more for need in self._needs[staged.n])

    async def settle(self, staged: StagedAttempt) -> list[str]:
        """Call it before the result is read. Returns warnings."""
        warnings: list[str] = []
        for need in reversed(self._needs[staged.n]):
            warnings += await need.settle()
        return warnings if staged.masks is None else list(map(staged.masks.mask_text, warnings))

    async def finish(self, staged: StagedAttempt, ended: Ended, read: ResultRead) -> ResultRead:
        for need in reversed(self._needs[staged.n]):
            read = await need.finish(ended, read)
        return read

    def release(self, staged: StagedAttempt) -> None:
        """Cancels the background task, and gives back all that the attempt has."""
        if staged.task is not None:
            staged.task.cancel()
        _release_all(self._needs.pop(staged.n, []))

    def remove_old_folders(self, in_use: Iterable[str]) -> None:
        self._stores.work_folders.remove_old(in_use)


def _release_all(needs: list[Need]) -> None:
    for need in reversed(needs):
        try:
            need.release()
        except Exception as error:  # The others are released all the same.
            log_failure("releasing what an attempt has used", error)


def describe_too_large(invocation: Invocation, refusal: DiskFull, disk: Disk) -> str:
    """Returns the error if its data wouldn't even fit on the empty disk, or ""."""
    inputs = {blob.hash: blob.size for blob in needed_inputs(invocation)}
    uses = uses_of(plan(invocation.spec).task) if invocation.datasets else ()
    whole = {use.dataset for use in uses if not (use.partitions or use.replaces)}
    datasets = sum(x.content.size for x in invocation.datasets if x.content and x.dataset in whole)
    # Inputs can share columns, so their sum would be too much.
    needed = max(refusal.size, datasets + max(inputs.values(), default=0))
    return describe_small_disk(needed, disk.capacity()) if needed > disk.capacity() else ""


async def describe_vain_wait(refusal: DiskFull, disk: Disk) -> str:
    """For an attempt whose time is up. Returns "" if other tasks will free some room, or if the
    disk is full for every task, which is the worker's trouble."""
    new_bytes = 0 if disk.measure_new is None else await disk.measure_new()
    room = new_bytes + await disk.make_room(refusal.size) + disk.spare_bytes()
    is_vain = disk.count_tasks() <= 1 and disk.spare_bytes() and room < refusal.size
    return describe_small_disk(refusal.size, room) if is_vain else ""


def _require_space(folder: Path) -> None:
    """Raises OSError if the disk is full. Otherwise the warden, which writes the specification,
    would notice that only after it has reported the start of the attempt."""
    if not os.statvfs(folder).f_bavail:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(folder))
