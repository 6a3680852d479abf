"""Inputs of the worker core. The driver creates them from the messages of servers, the notices of
the warden, and the results of its own tasks."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.cache.entries import CachedResult, CacheUse
from grampus.domain.datasets.versions import Change, PartitionedChange
from grampus.domain.run import AttemptState, Value
from grampus.domain.training.outcome import KeptFiles, Summary, Transfers
from grampus.protocol import Invocation
from grampus.worker.core.journal_state import BookedRecord, EndpointRecord, FolderRecord
from grampus.worker.process.warden_messages import Ended, KnownAttempt


class Connected(Struct, frozen=True):
    """A server registered this worker. If `session` is new, the previous session is over."""

    session: int


class Disconnected(Struct, frozen=True):
    """The connection is closed. Nothing can be sent until the next `Connected`."""


class AssignReceived(Struct, frozen=True):
    """A server assigned attempt `n` to this worker."""

    session: int
    n: int
    #: How many slots the attempt takes (`Task.slots`).
    slots: int
    #: Its output file will be written by a shell command, not by the runner.
    shell: bool
    #: Passed on in `Prepare`. The core reads only the names in it.
    invocation: Invocation
    #: Lease in ms; None if the attempt has none and is always kept.
    lease: int | None = None
    #: None for a task that is not an endpoint. An endpoint has 0 slots.
    endpoint: EndpointRecord | None = None
    booked: BookedRecord | None = None


class ConfirmationGap(Struct, frozen=True):
    """A server confirmed this worker again, after `ms` milliseconds without a confirmation."""

    ms: int


class KillReceived(Struct, frozen=True):
    """See `protocol.Kill`."""

    session: int
    n: int
    reason: str
    notice: bool = False


class SyncReceived(Struct, frozen=True):
    """See `protocol.Sync`."""

    session: int
    revision: int
    next_n: int
    live: tuple[int, ...]
    stop: tuple[int, ...]
    notice: tuple[int, ...] = ()


class AckReceived(Struct, frozen=True):
    """See `protocol.Ack`."""

    session: int
    done: tuple[int, ...]
    stale: tuple[int, ...]


class Prepared(Struct, frozen=True):
    """Bundle, inputs and command line of `n` are ready, so that it can be launched."""

    n: int
    #: The port that was chosen for an endpoint; 0 for other attempts.
    port: int = 0
    #: As in `Launched`.
    dependencies: tuple[str, ...] = ()
    folder: FolderRecord | None = None
    image: str = ""
    warnings: tuple[str, ...] = ()
    #: The working directory of an endpoint.
    endpoint_folder: str = ""
    transfers: Transfers | None = None


class CacheHit(Struct, frozen=True):
    """Attempt `n` succeeds without a launch, because an earlier result still holds."""

    n: int
    use: CacheUse
    result: CachedResult
    #: As in `Report`.
    columns: bytes = b""


class PrepareFailed(Struct, frozen=True):
    """Attempt `n` cannot be launched. `state` is FAILED if its declaration is wrong, LOST if the
    infrastructure failed, and CANCELLED if it should be tried again, here or on another worker."""

    n: int
    state: AttemptState
    error: str
    #: Size of its log on stderr, in bytes: the output of the installer of its packages.
    stderr: int = 0


class PreparationDelayed(Struct, frozen=True):
    """Endpoint `n` is being prepared, and that takes long."""

    n: int
    #: Describes what is being done, for example "its Python packages are being installed".
    reason: str


class UploadFailed(Struct, frozen=True):
    """The output of ended attempt `n` could not be uploaded. The driver will try again."""

    n: int
    error: str
    #: Time since the first failure of this upload.
    failing_ms: int


class EndpointChecked(Struct, frozen=True):
    """The check of an endpoint is done."""

    n: int
    #: Why it did not answer, or "".
    problem: str
    #: When the check ended, in ms since boot.
    ticks: int
    #: Another process listens on its port, so no request may be sent there any more.
    is_foreign: bool = False
    #: What is wrong with it apart from `problem`, or "".
    warning: str = ""


class FillsDisk(Struct, frozen=True):
    """Attempt `n` is about to fill a disk, and has to fail."""

    n: int
    reason: str


class RelayChanged(Struct, frozen=True):
    """Gateways have to use another address for the endpoints of this worker."""


class HealthAckReceived(Struct, frozen=True):
    """See `protocol.HealthAck`."""

    session: int
    done: tuple[tuple[int, int], ...]


class GpuOutcome(Struct, frozen=True):
    """What is known about the GPUs of an attempt that has ended."""

    #: Which of them is broken and why, or "".
    fault: str = ""
    #: As `gpu_busy` and `gpu_memory` of `Usage`.
    busy: int | None = None
    memory: int = 0


class ResultRead(Struct, frozen=True):
    """The files of an ended attempt were read."""

    n: int
    #: The output. For a failed attempt, it is the notebook as far as it was executed.
    output: Value | None = None
    #: Why the attempt failed. With exit code 0 it counts only if `broken` is set.
    error: str = ""
    exception: tuple[str, ...] = ()
    #: The output cannot be used: the attempt has failed even with exit code 0.
    broken: bool = False
    gpu: GpuOutcome | None = None
    #: What the attempt had written to `$GRAMPUS_OUTPUT`, if it did not succeed.
    partial: Value | None = None
    summary: Summary | None = None
    files: KeptFiles | None = None
    warnings: tuple[str, ...] = ()
    cache: CacheUse | None = None
    #: As in `Report`.
    parts: bytes = b""
    datasets: tuple[Change, ...] = ()
    columns: bytes = b""
    partitioned: tuple[PartitionedChange, ...] = ()
    read_tick: str = ""
    transfers: Transfers | None = None
    unlisted: int = 0
    read_params: bool = False

    def as_failure(self, error: str, exception: tuple[str, ...] = ()) -> ResultRead:
        """Returns the result of an attempt that fails although its process has succeeded."""
        output, partial = self.output, self.partial
        # Notebooks are shown after a failure, too. A cleanup task may need the other results.
        if output is not None and output.encoding != "notebook":
            partial = output if output.encoding == "json" else None
            output = None
        return replace(
            self, output=output, partial=partial, error=error, exception=exception, broken=True
        )


class WardenReady(Struct, frozen=True):
    """A warden holds the lock of the folder, so all processes of earlier wardens have ended."""

    instance: str
    #: Attempts that this warden already has.
    running: tuple[KnownAttempt, ...] = ()


class WardenLost(Struct, frozen=True):
    """The warden is gone. The fate of its attempts is decided at the next `WardenReady`."""


class WardenStarted(Struct, frozen=True):
    """The process of attempt `n` was started."""

    n: int
    #: Wall-clock ms.
    at: int
    #: The same moment in ms since boot; 0 if unknown.
    ticks: int = 0


class WardenEnded(Struct, frozen=True):
    """All processes of an attempt have ended."""

    notice: Ended
    #: True if it has left metrics or files, which belong in its report.
    has_left_more: bool = False


class WardenStuck(Struct, frozen=True):
    """Processes of attempt `n` still exist after KILL."""

    n: int
    pids: tuple[int, ...]


class Stopping(Struct, frozen=True):
    """The worker shuts down: no attempt starts any more, and the warden ends those that run."""


class TimerExpired(Struct, frozen=True):
    """The time of the last `SetTimer` has come."""


WorkerInput = (
    Connected
    | Disconnected
    | AssignReceived
    | ConfirmationGap
    | KillReceived
    | SyncReceived
    | AckReceived
    | Prepared
    | PreparationDelayed
    | PrepareFailed
    | CacheHit
    | EndpointChecked
    | HealthAckReceived
    | FillsDisk
    | RelayChanged
    | ResultRead
    | UploadFailed
    | WardenReady
    | WardenLost
    | WardenStarted
    | WardenEnded
    | WardenStuck
    | Stopping
    | TimerExpired
)
