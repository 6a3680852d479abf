"""The life of a need, and what all needs work with."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from grampus.protocol import Invocation
from grampus.tasks.launch import LaunchSettings, plan
from grampus.worker.cache.task_cache import Hit, TaskCache
from grampus.worker.core.inputs import ResultRead
from grampus.worker.core.journal_state import Launched
from grampus.worker.endpoints.spark_servers import SparkServers
from grampus.worker.process.warden_messages import Ended
from grampus.worker.staging.airflow_homes import AirflowHomes
from grampus.worker.staging.attempt_tracking import AttemptTracking
from grampus.worker.staging.blob_transfer import BlobTransfer
from grampus.worker.staging.booked.checkpoint_sync import IsSuspect
from grampus.worker.staging.booked.checkpoints import CheckpointDirectory
from grampus.worker.staging.booked.process import BookedProcesses
from grampus.worker.staging.bundles import Bundles
from grampus.worker.staging.checks.sealed_folder import SealedFolder
from grampus.worker.staging.datasets.lending import DatasetLending
from grampus.worker.staging.environments.dependencies import SharedFolders
from grampus.worker.staging.environments.layers import Layers
from grampus.worker.staging.mlflow_port import MlflowPort
from grampus.worker.staging.needed_blobs import NeededBlob, NeededBlobs
from grampus.worker.staging.staged_attempt import StagedAttempt
from grampus.worker.staging.temporary_folders import TemporaryFolders
from grampus.worker.staging.work_folders import WorkFolders
from grampus.worker.teams.folders import TeamFolders
from grampus.worker.teams.view import TeamView

#: A large input gets more time, to be checked and unpacked at this many bytes a second.
SLOWEST_DISK = 10 * 1024 * 1024


@dataclass(kw_only=True)
class Stores:
    """Where the attempts of one team, or those without a team, get what they need."""

    #: The folder of the worker.
    folder: Path
    settings: LaunchSettings
    transfer: BlobTransfer
    bundles: Bundles
    work_folders: WorkFolders
    shared: SharedFolders
    checkpoints: CheckpointDirectory
    is_suspect: IsSuspect
    datasets: DatasetLending
    homes: AirflowHomes
    temporary: TemporaryFolders
    spark: SparkServers
    booked: BookedProcesses
    team: TeamFolders | None = None
    view: TeamView | None = None
    mlflow: MlflowPort | None = None
    #: By stem: the attempts that a change to their environment may have reached.
    exposed: dict[str, SealedFolder] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.blobs = NeededBlobs(self.transfer, self.shared.set_waiting)
        self.layers = Layers(self.work_folders.next_path)
        self.tracking = AttemptTracking(self.folder, self.team, self.view)
        self.cache = TaskCache(
            self.folder, self.transfer, self.tracking.folder_of, self.view, self.tracking.records_of
        )


class Deadline:
    """Ends a preparation that has made no progress for `seconds`."""

    def __init__(self, limit: asyncio.Timeout, seconds: float) -> None:
        self._limit, self._seconds = limit, seconds
        #: Set once the machine has failed: repeating the work on a full disk is no progress.
        self.is_fixed = False

    def postpone(self, size: int = 0) -> None:
        """Call it after progress. `size` is the number of bytes that are being worked on."""
        due = self._limit.when()
        if due is not None and not self._limit.expired() and not self.is_fixed:
            now = asyncio.get_running_loop().time()
            self._limit.reschedule(max(due, now + self._seconds + size / SLOWEST_DISK))

    @contextmanager
    def paused(self) -> Iterator[None]:
        """For work that has its own time limits."""
        loop, due = asyncio.get_running_loop(), self._limit.when()
        left = self._seconds if due is None else due - loop.time()
        self._limit.reschedule(None)
        try:
            yield
        finally:
            # Not the whole time again: if each try fails at once, the attempt would never end.
            self._limit.reschedule(loop.time() + left)


class Need:
    """One thing that one attempt needs. Its methods are listed in the order of their calls.

    A need keeps its state to itself. What later needs and the launch use, it puts into its own
    fields of `StagedAttempt`."""

    #: True if `settle` or `finish` has work to do, so the result can't be reported at once.
    has_more = False

    def __init__(self, stores: Stores, staged: StagedAttempt) -> None:
        self.stores, self.staged = stores, staged

    @staticmethod
    def applies(invocation: Invocation) -> bool:
        return True

    def take_now(self) -> bool:
        """Returns False, or raises OSError, if `take` has to be awaited."""
        return False

    async def take(self, deadline: Deadline) -> Hit | None:
        """Returns a result if the attempt doesn't have to run. It may follow `take_now`, and is
        called again after any need has raised OSError."""
        raise NotImplementedError

    def warnings(self) -> Sequence[str]:
        """Called once, when the attempt can be launched."""
        return ()

    def adopt(self, record: Launched) -> None:
        """Replaces all of the above if an earlier process has launched the attempt."""

    def on_ended(self, ended: Ended) -> None:
        """Looks at what the attempt has left, without waiting."""

    async def settle(self) -> Sequence[str]:
        """Called before the result is read. Returns warnings."""
        return ()

    async def finish(self, ended: Ended, read: ResultRead) -> ResultRead:
        """Called when the result is uploaded, before it is reported."""
        return read

    def release(self) -> None:
        """Gives back whatever it has. It may be called at any time, and more than once."""

    @property
    def invocation(self) -> Invocation:
        assert self.staged.invocation is not None
        return self.staged.invocation

    def say(self, what: str) -> None:
        """Tells users what the attempt waits for; "" if that is over."""
        self.stores.shared.set_waiting(self.staged.n, what)

    async def fetch(self, deadline: Deadline, blob: NeededBlob) -> None:
        """Fetches a blob, and keeps it until the attempt is over."""
        staged, since = self.staged, self.staged.since.data
        if blob.is_column and plan(self.invocation.spec).shares_run:
            since = staged.since.large_bundle
        staged.blobs.add(blob.hash)
        deadline.postpone(blob.size)
        with self.stores.transfer.watching(blob.hash, deadline.postpone):
            await self.stores.blobs.fetch_for(staged.n, blob, since)
