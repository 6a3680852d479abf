"""Messages about attempts: what the leader assigns to a worker, and what the worker reports.

`Sync` contains the complete state. `Assign` and `Kill` are faster forms of the same information.
Any of the three can be lost, repeated or late without harm, because the number `n` of an attempt
increases by one within a worker session, and a worker starts each number at most once. Reports are
repeated until they are acknowledged. Times are wall milliseconds.
"""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

from grampus.domain.airflow.homes import GivenHome
from grampus.domain.cache.entries import CacheOffer, CacheUse
from grampus.domain.datasets.formats import NEWEST_FORMAT
from grampus.domain.datasets.versions import (
    MAX_TASK_DATASETS,
    Change,
    GivenDataset,
    PartitionedChange,
)
from grampus.domain.process_use import ProcessUse
from grampus.domain.run import AttemptState, Value
from grampus.domain.run_warnings import WarningTexts
from grampus.domain.scalars.integers import Count, Int64, Time
from grampus.domain.training.outcome import (
    MAX_ARCHIVE_PARTS,
    Cause,
    KeptFiles,
    Summary,
    Transfers,
    Usage,
)
from grampus.domain.values.columns import MAX_COLUMNS
from grampus.protocol.endpoints import EndpointContext
from grampus.protocol.packages import PinScope


class ModelFiles(Struct, frozen=True, array_like=True):
    """The version of a model that an attempt uses."""

    model: str
    version: int
    #: Blob of its manifest (`domain.model`), which names all other blobs.
    manifest: str


class ApiAccess(Struct, frozen=True, array_like=True):
    """Credential and URLs with which an attempt uses the HTTP API. They are valid only while the
    attempt runs: for models, and once there are users, within the scope of its version."""

    #: See `auth.endpoints.attempt_credential`.
    credential: str
    #: URLs of the API of all known servers.
    servers: tuple[str, ...]


class GivenDates(Struct, frozen=True, array_like=True):
    """An encoded `domain.definition.file_dates.FileDates`."""

    hash: str
    #: None if it has to be fetched as a blob.
    data: bytes | None


class Invocation(Struct, frozen=True, array_like=True):
    """Everything that a worker needs to run one attempt, except the bundle and the blobs, which it
    fetches."""

    run: str
    workflow: str
    version: int
    task: str
    attempt: int
    #: Revision of the start of the attempt. Later attempts in the cluster have higher ones.
    fencing_token: int
    #: `domain.workflow.Task` as JSON.
    spec: bytes
    #: The params of the run as one JSON object.
    params: bytes
    #: The planned tick in ms, or the time of the submit if no schedule started the run.
    tick: int
    tz: str
    bundle: str | None
    #: Outputs of the upstream tasks that the templates of the task mention, by task name. Tasks
    #: without output are absent.
    inputs: dict[str, Value]
    #: Only for endpoints.
    endpoint: EndpointContext | None = None
    #: Only for actions that use a model.
    model: ModelFiles | None = None
    #: Only for actions that run code of users. None before a server has an address.
    api: ApiAccess | None = None
    #: Values that the task may see, by the name that templates use: `secrets.crm_token`,
    #: `connections.warehouse.url`. They are written to no disk.
    secrets: dict[str, str] = {}
    #: Why the attempt gets no secrets, so that it fails: one does not exist, or they are too large.
    refusal: str = ""
    #: The tick before `tick` in the schedule, in ms. None if there is none.
    tick_start: int | None = None
    #: States of the upstream tasks that the templates mention and that may have ended without
    #: success, by task name.
    states: dict[str, str] = {}
    #: State that the previous attempt of the task reported, if the task waits for a condition.
    #: For an Airflow task: its `domain.airflow.requests.Position`.
    seen: str = ""
    #: True if servers evaluate expressions over the output, so that a pickle needs an outline
    #: (`domain.flow.outline`).
    outlined: bool = False
    #: UUIDs of its GPUs.
    gpus: tuple[str, ...] = ()
    #: Memory in bytes that is booked for it. It takes the place of `resources.memory`, unless it
    #: is 0.
    memory: int = 0
    #: HOST:PORT of all members of its gang, and its own place among them. A single task with GPUs
    #: is its only member.
    members: tuple[str, ...] = ()
    rank: int = 0
    #: Its folder below the checkpoint directory of the worker, or "".
    checkpoints: str = ""
    #: The archives with the `files` of the upstream tasks that the templates mention, by task name.
    #: Elements have names such as `fit.3`. "" stands for no files.
    files: dict[str, str] = {}
    #: Whether other tasks use its result, and its files. Losing a part of them then fails it.
    result_is_read: bool = False
    files_are_read: bool = False
    #: True in a trial or job: files in its folder that aren't kept stay on the worker.
    holds_leftovers: bool = False
    #: If it resumes from a checkpoint: the archive with the files of its earlier attempts, or "",
    #: and the numbers of those that were lost with their files.
    earlier_files: str = ""
    lost_attempts: tuple[int, ...] = ()
    #: Only for tasks with `cache`.
    cache: CacheOffer | None = None
    #: Only for tasks with `requires` or a model.
    pins: PinScope | None = None
    #: The workflow's caller raises the task's exception again, so that becomes its partial output.
    passes_exception: bool = False
    #: Which of its arguments other code uses afterward (`domain.values.later_use`).
    later_uses: bytes = b""
    #: If the folder `checkpoints` doesn't exist yet, it begins as a copy of this one.
    checkpoint_origin: str = ""
    #: Whether the large files that it keeps become blobs of their own, and its summary is larger.
    splits_files: bool = False
    #: One for each name in the task's `reads` and `writes`.
    datasets: tuple[GivenDataset, ...] = ()
    #: Only for Airflow tasks that share a home.
    home: GivenHome | None = None
    #: For the gangs in `files`, the archives of the members after the first, such as `train.1`.
    member_files: dict[str, str] = {}
    #: Warnings about those files, for the attempt's report.
    file_warnings: tuple[str, ...] = ()
    #: The format in which to store `datasets`, unless their bases have a newer one.
    dataset_format: int = NEWEST_FORMAT
    #: Warnings about them, for the attempt's report.
    dataset_warnings: tuple[str, ...] = ()
    #: The team whose folder and walls it gets; "" without isolation.
    team: str = ""
    #: With users: the folder of the cluster's `file://` bucket, which is closed to teams.
    bucket: str = ""
    #: The default of that setting; None without users.
    hide_data: bool | None = None
    #: True if isolation is on, so that teams must not reach its `secrets`.
    hides_secrets: bool = False
    #: `tick.covered` in ms, if the workflow can read it.
    tick_covered: int | None = None
    #: The dates of the files in `bundle`.
    file_dates: GivenDates | None = None
    #: Whether the large buffers of its result become blobs of their own (`domain.values.columns`).
    splits_columns: bool = False
    #: With `reuse: run`: no later step of the run can share its process.
    is_last_step: bool = False
    #: For a gang: each distinct `Register.path` of its workers.
    worker_paths: tuple[str, ...] = ()
    #: Only workers of 0.8 read these two, which have to be True for them.
    unused_1: bool = True
    unused_2: bool = True
    #: The servers have MLflow, and its client in the task is to reach them by default.
    has_mlflow: bool = False
    #: Later tasks get the bundle as it was published, so they would miss a change to its files.
    has_later_readers: bool = False

    @property
    def dated_bundle(self) -> str | None:
        """The name under which a worker unpacks `bundle` with these dates."""
        if self.file_dates is None:
            return self.bundle
        return f"{self.bundle}-{self.file_dates.hash[:12]}"

    def members_of(self, task: str) -> dict[str, str]:
        """Returns the part of `member_files` that belongs to an upstream task."""
        archives = self.member_files.items()
        return {name: hash for name, hash in archives if name.startswith(f"{task}.")}

    def __repr__(self) -> str:
        return f"Invocation({self.run}/{self.task}.{self.attempt})"  # Logs must not show secrets.


class Assign(Struct, frozen=True, array_like=True, tag="assign"):
    """Assigns an attempt to a worker."""

    session: int
    n: int
    invocation: Invocation


class Kill(Struct, frozen=True, array_like=True, tag="kill"):
    """Requests the end of an attempt."""

    session: int
    n: int
    reason: str
    #: True if the attempt first gets the notice that its task has asked for. A later Kill without
    #: it ends the notice.
    notice: bool = False


class Sync(Struct, frozen=True, array_like=True, tag="sync"):
    """States which attempts should run as of `revision`: of all numbers below `next_n` exactly
    those in `live`, and of these the ones in `stop` must end."""

    session: int
    revision: int
    next_n: int
    live: list[int]
    stop: list[int]
    #: Number and lease in ms of the attempts whose leases have grown. They are committed.
    leases: list[tuple[int, int]] = []
    #: Those of `stop` that first get their notice.
    notice: list[int] = []
    #: Members of gangs whose lower members have all ended. `stall` applies to them from now on.
    watched: list[int] = []


class Synced(Struct, frozen=True, array_like=True, tag="synced"):
    """The response to Sync: the attempts that run at the worker, and those of `live` that it has
    never received."""

    session: int
    revision: int
    running: list[int]
    missing: list[int]


#: Limits of the texts in a report, in characters and well above what a Grampus worker sends. A
#: report with an inline output fits into one command, so that it cannot block the reports that are
#: proposed with it.
ERROR_LIMIT = 8_000
_Name = Annotated[str, Meta(max_length=400)]
ExceptionNames = Annotated[tuple[_Name, ...], Meta(max_length=64)]


class Report(Struct, frozen=True, array_like=True, tag="report"):
    """Reports a new state of an attempt. Final states are repeated until they are acknowledged."""

    session: Int64
    n: Int64
    state: AttemptState
    #: When the state changed, on the wall clock of the worker.
    at: Time
    #: Exit code; negative signal number if a signal ended the process; None while it runs.
    exit: Int64 | None = None
    #: Why it failed: a few lines for people.
    error: Annotated[str, Meta(max_length=ERROR_LIMIT)] = ""
    #: Class names of the exception that ended a Python task, the most derived class first.
    exception: ExceptionNames = ()
    output: Value | None = None
    #: Bytes written to stdout and stderr.
    stdout: Count = 0
    stderr: Count = 0
    #: The time `at` on the steady clock of the worker, in ms since boot; 0 when it is not known.
    ticks: Count = 0
    #: Duration on the steady clock in ms; None while the attempt runs, and if it never ran.
    took: Count | None = None
    #: What an attempt that did not succeed had written to `$GRAMPUS_OUTPUT`. It is not in `output`,
    #: because earlier servers would take it for a result.
    partial: Value | None = None
    #: The following fields are only for final states.
    cause: Cause = ""
    usage: Usage | None = None
    summary: Summary | None = None
    #: The worker has uploaded their archive, as it does with a large output.
    files: KeptFiles | None = None
    warnings: WarningTexts = ()
    #: The container image in which it ran, with its digest.
    image: Annotated[str, Meta(max_length=1_000)] = ""
    cache: CacheUse | None = None
    #: The ms until its Python function was called, if that was slow, and why it started cold.
    startup: Count = 0
    cold_reason: Annotated[str, Meta(max_length=1_000)] = ""
    #: The blobs that the archive of `files` needs, as 32 bytes each.
    parts: Annotated[bytes, Meta(max_length=32 * MAX_ARCHIVE_PARTS)] = b""
    #: For a success: one for each name in the task's `writes`.
    datasets: Annotated[tuple[Change, ...], Meta(max_length=MAX_TASK_DATASETS)] = ()
    #: For a task with `reuse: run`.
    process: ProcessUse | None = None
    #: The blobs that `output` needs if it is split, as 32 bytes each.
    columns: Annotated[bytes, Meta(max_length=32 * (MAX_COLUMNS + 1))] = b""
    #: Like `datasets`, for those that are partitioned.
    partitioned: Annotated[tuple[PartitionedChange, ...], Meta(max_length=MAX_TASK_DATASETS)] = ()
    transfers: Transfers | None = None
    #: `tick` or `tick_start` if the task has read that from `context()`.
    read_tick: Annotated[str, Meta(max_length=20)] = ""
    #: The bytes of `files` that are there for files which nobody has listed.
    unlisted: Count = 0
    #: The task has read `context().params`.
    read_params: bool = False


class Reports(Struct, frozen=True, array_like=True, tag="reports"):
    """Several reports in one message."""

    reports: list[Report]
    #: When the message was sent, on the clocks of `Report.at` and `Report.ticks`; 0 when that is
    #: not known.
    at: Time = 0
    ticks: Count = 0

    def ago(self, report: Report) -> int:
        """Returns how many ms before the sending of this message the reported change happened. It
        prefers the steady clock, because the wall clock of the worker can jump and can differ from
        that of the server."""
        if self.ticks and report.ticks:
            return max(0, self.ticks - report.ticks)
        return max(0, self.at - report.at) if self.at else 0


class Ack(Struct, frozen=True, array_like=True, tag="ack"):
    """Acknowledges final reports that are committed (`done`) or came too late (`stale`). The worker
    can forget them."""

    session: int
    done: list[int]
    stale: list[int]


class RunEnded(Struct, frozen=True, array_like=True, tag="run-ended"):
    """Tells a worker that had steps with `reuse: run` to end the processes of their run."""

    run: str


class WarnAttempt(Struct, frozen=True, array_like=True, tag="warn-attempt"):
    """Adds warnings to an attempt whose process has exited after its report. Answered by Ack."""

    session: Int64
    n: Int64
    warnings: WarningTexts


class Forget(Struct, frozen=True, array_like=True, tag="forget"):
    """Requests that the worker deletes the logs of these runs, which were deleted. Also the answer
    to FindDeleted. Both also name the folders of Airflow's homes."""

    runs: list[str]


#: Maximum number of runs in one FindDeleted.
MAX_RUNS_TO_CHECK = 1_000


class FindDeleted(Struct, frozen=True, array_like=True, tag="find-deleted"):
    """Asks which of these runs do not exist any more. A worker sends it on the bulk lane after it
    has registered. Answered by Forget."""

    runs: Annotated[list[str], Meta(max_length=MAX_RUNS_TO_CHECK)]
