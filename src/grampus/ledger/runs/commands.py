"""Commands that change workflows, runs, schedules and workers. A command contains its own time and
ids, because `apply` reads no clock and no random numbers.

Commands are stored in the log and applied as the bytes that were proposed; unknown fields and
unknown tags are errors. A new field belongs to a new apply version (`ledger.commands.Command`).
`at` is the wall time of the proposer in milliseconds.

"Answer" is what `apply` returns for a command that is not refused.
"""

from __future__ import annotations

import zlib

from grampus.domain.run import AttemptState, Value
from grampus.domain.workflow import CONTENT_LIMIT
from grampus.ledger.commands import Command as Command
from grampus.ledger.commands import Refusal as Refusal
from grampus.ledger.commands import encode_command as encode_command

#: Maximum size of an encoded command in bytes.
COMMAND_LIMIT = 256 * 1024
#: Maximum number of attempts in one LoseAttempts.
MAX_LOST_ATTEMPTS = 500


class ApplyWorkflow(Command, frozen=True, tag="apply"):
    """Makes the definition the newest version of the workflow, unless the newest version is equal
    to it.

    Answer: the version, and True if it was created."""

    at: int
    name: str
    #: `pack_definition` of `domain.workflow.Workflow.content()`.
    packed: bytes


class ApplyWorkflow2(Command, frozen=True, tag="apply-2"):
    """Publishes a definition like ApplyWorkflow. The command is refused while the ledger is below
    the apply version `needs`, before the definition is decoded."""

    at: int
    name: str
    #: The apply version that the definition needs (`domain.required_version`).
    needs: int
    packed: bytes


class PauseWorkflow(Command, frozen=True, tag="pause"):
    """Pauses or resumes a workflow. New runs of a paused workflow stay QUEUED; they start when it
    is resumed."""

    at: int
    name: str
    paused: bool


class DeleteWorkflow(Command, frozen=True, tag="delete-workflow"):
    """Deletes a workflow. Refused while it has runs that are not finished. Finished runs stay."""

    at: int
    name: str


class SubmitRun(Command, frozen=True, tag="submit"):
    """Creates a run. Answer: "created", or "exists" when the same request created that run
    before."""

    at: int
    run: str
    workflow: str
    version: int
    #: All params of the version as one JSON object, validated and with defaults.
    params: bytes
    #: Hash of the request. A submit with the same id and the same hash is a repetition.
    request: str
    priority: int
    #: The tick in wall ms that a user has given, or else `at`.
    tick: int


class SubmitTrial(Command, frozen=True, tag="submit-trial"):
    """Creates a run of a definition that is not published. Answers like SubmitRun."""

    at: int
    run: str
    workflow: str
    #: As in ApplyWorkflow2.
    needs: int
    packed: bytes
    #: The following fields are those of SubmitRun.
    params: bytes
    request: str
    priority: int
    tick: int


class SubmitTrialPart(SubmitTrial, frozen=True, tag="submit-trial-part"):
    """Creates a trial that begins with `task`, as SubmitPart does for a published version."""

    source: str
    task: str


class StoreCallee(SubmitTrial, frozen=True, tag="store-callee"):
    """Stores a workflow that the trial `run` calls, with a trial's checks but without a run. It
    only occurs within `SubmitTrialGroup`. Answer: "stored"."""


class StartAttempts(Command, frozen=True, tag="start"):
    """Starts one attempt for each (task index, attempt number) of one run, or none of them.

    Answer: the numbers `n` of the attempts in their worker session."""

    at: int
    epoch: int
    session: int
    run: str
    tasks: list[tuple[int, int]]


class ReportAttempt(Command, frozen=True, tag="report"):
    """Records the state of an attempt as its worker reported it. Answer: "done" or "stale"."""

    at: int
    session: int
    n: int
    state: AttemptState
    #: When the state changed, on the clock of `at`. A report can arrive late.
    when: int
    exit: int | None
    error: str
    exception: tuple[str, ...]
    output: Value | None
    stdout: int
    stderr: int
    #: Duration of the attempt in ms, measured by its worker.
    took: int | None = None


class CancelRun(Command, frozen=True, tag="cancel"):
    """Cancels a run. Answer: the state of the run afterwards."""

    at: int
    run: str
    by: str


class DeleteRun(Command, frozen=True, tag="delete-run"):
    """Deletes a finished run. Refused for other runs."""

    at: int
    run: str


class Retain(Command, frozen=True, tag="retain"):
    """Deletes runs that ended before `before`, the oldest first, at most `limit` of them. Answer:
    their ids.

    It also deletes rows of ticks from before that time, the oldest first and a limited number."""

    at: int
    before: int
    limit: int
    #: Deletes only runs whose `seq` is lower: the `seq` of the first run that is known to be
    #: younger than `before`. It protects runs whose times are too old because a clock was behind.
    below: int | None = None


class OpenWorkerSession(Command, frozen=True, tag="open-session"):
    """Registers a worker and its warden. Answer: the id of the worker session.

    The same instance gets its existing session. Another instance of the same name is refused while
    the old session lives, unless nothing of the old one can still run: the new instance is `clean`
    and of the same data folder, or its machine has rebooted, or the old one is unreachable and has
    no attempts. In these cases the old session ends, and its attempts are LOST."""

    at: int
    name: str
    instance: str
    #: Its site (`domain.cluster.site`), or the machine ID of a worker that tells none.
    machine: str
    boot: str
    #: True if all containments of earlier instances in that data folder were found empty.
    clean: bool
    group: str
    slots: int
    #: Random id of the data folder of the worker.
    folder: str = ""
    #: True if attempts of this worker have leases, because its warden enforces them. Otherwise the
    #: worker keeps all attempts while it is unreachable.
    leased: bool = False


class OpenWorkerSession2(OpenWorkerSession, frozen=True, tag="open-session-2"):
    """Registers a worker like OpenWorkerSession, if it can run endpoints. If its session continues,
    these numbers replace the earlier ones."""

    #: Number of endpoints that the worker can run; 0 from a release without endpoints.
    endpoints: int = 0
    #: Memory in bytes and processors in thousandths that the endpoints may use.
    memory: int = 0
    processors: int = 0


class MarkWorkerSilent(Command, frozen=True, tag="silence-session"):
    """Marks a worker as unreachable: its attempts are UNREACHABLE until it registers again.

    Compare-and-set: refused when the worker has registered since `registered`."""

    at: int
    epoch: int
    session: int
    registered: int


class LoseAttempts(Command, frozen=True, tag="lose-attempts"):
    """Declares attempts LOST whose leases have expired, so that their warden has ended them.

    The leader measures the time, because `apply` reads no clock. Compare-and-set: refused when the
    worker has registered since `registered`, or is not marked as unreachable. Attempts without a
    lease and finished attempts do not change. Answer: the number of lost attempts."""

    at: int
    epoch: int
    session: int
    registered: int
    #: Numbers `n` of the attempts, at most MAX_LOST_ATTEMPTS.
    numbers: tuple[int, ...]
    reason: str


class GrantLeases(Command, frozen=True, tag="grant-leases"):
    """Extends the leases of live attempts. Answer: how many were extended."""

    at: int
    epoch: int
    #: Session, number `n` and the new lease in ms of each attempt.
    leases: tuple[tuple[int, int, int], ...]


class DrainWorker(Command, frozen=True, tag="drain-worker"):
    """Starts or stops draining a worker. A draining worker gets no new attempts, also in its later
    sessions. Answer: True if the state changed."""

    at: int
    name: str
    draining: bool
    by: str


class EndWorkerSession(Command, frozen=True, tag="end-session"):
    """Ends a worker session. Its unfinished attempts are LOST."""

    at: int
    session: int
    reason: str


class BeginLeadership(Command, frozen=True, tag="office"):
    """Begins a leadership. It is the first command of every leader. Answer: the epoch, which is the
    index of this command.

    Refused when it is applied in another term than the one in which its proposer was elected,
    because it arrived too late then."""

    at: int
    node: str
    term: int


class PauseRun(Command, frozen=True, tag="pause-run"):
    """Pauses a RUNNING run: no further attempt starts, live attempts continue. Answer: the state of
    the run afterwards."""

    at: int
    run: str
    by: str


class ResumeRun(Command, frozen=True, tag="resume-run"):
    """Resumes a PAUSED run. Answer: the state of the run afterwards."""

    at: int
    run: str
    by: str


class RetryRun(Command, frozen=True, tag="retry-run"):
    """Starts a new round of a FAILED run; with `task`, also of a SUCCEEDED run.

    The round contains every task that did not succeed; with `task`, also that task and all tasks
    downstream of it. Attempt numbers continue, while failures and losses are counted from 0.
    Answer: the number of the round, and the names of its tasks. A CANCELLED run cannot be retried.
    """

    at: int
    run: str
    #: Name of a task, or "".
    task: str
    by: str


class ExpireRun(Command, frozen=True, tag="expire-run"):
    """Ends a run whose own timeout is reached. The run is cancelled, and its final state is
    FAILED."""

    at: int
    epoch: int
    run: str


class DeclareLost(Command, frozen=True, tag="declare-lost"):
    """Declares a live attempt LOST, because a person has checked that none of its processes is
    left.

    Refused unless `attempt` exists and is not finished. Answer: the state of the task afterwards.
    """

    at: int
    run: str
    task: str
    by: str
    #: Number of the attempt that the person checked.
    attempt: int


class PlanSchedule(Command, frozen=True, tag="plan-schedule"):
    """Sets the first tick of the current version of a schedule. Refused when that version is
    planned already.

    `next_tick` is None when there will be no tick. The proposer computes ticks, because `apply`
    knows no time zones."""

    at: int
    epoch: int
    workflow: str
    version: int
    next_tick: int | None


#: A tick that is overdue by more than this was missed, in ms. `apply` depends on the value.
ON_TIME_MS = 60_000


class FireTick(Command, frozen=True, tag="fire-tick"):
    """Turns the planned tick into a run, or records why there is no run.

    Compare-and-set: refused unless the version and the next tick of the schedule are those of the
    command and the schedule is active. The run id is derived from (workflow, tick), so a tick
    cannot create two runs. Answer: the outcome, or "known" when the tick was recorded before; then
    only the next tick is set."""

    at: int
    epoch: int
    workflow: str
    version: int
    tick: int
    next_tick: int | None
    run: str
    #: Params resolved for this tick, as JSON. None when that failed; then `reason` contains the
    #: error.
    params: bytes | None
    reason: str


class SkipTicks(Command, frozen=True, tag="skip-ticks"):
    """Records the planned ticks from `first` to `last` as skipped, in one row. Compare-and-set on
    `first`."""

    at: int
    epoch: int
    workflow: str
    version: int
    first: int
    last: int
    count: int
    next_tick: int | None
    #: `missed` or `paused`
    reason: str


class PauseSchedule(Command, frozen=True, tag="pause-schedule"):
    """Pauses or resumes a schedule. Ticks of a paused schedule are recorded as skipped. Answer:
    "paused" or "active"."""

    at: int
    workflow: str
    paused: bool
    by: str


def pack_definition(content: bytes) -> bytes:
    """Compresses a definition for its command. Thousands of similar tasks become a few bytes
    each."""
    return zlib.compress(content, 6)


def unpack_definition(packed: bytes) -> bytes:
    """Decompresses the result of `pack_definition`. Raises ValueError for more than CONTENT_LIMIT
    bytes, and zlib.error for invalid data."""
    reader = zlib.decompressobj()
    content = reader.decompress(packed, CONTENT_LIMIT + 1)
    if len(content) > CONTENT_LIMIT or not reader.eof:
        raise ValueError(f"a definition has at most {CONTENT_LIMIT} bytes")
    return content


def is_attempt_command(data: bytes) -> bool:
    """Returns True if the encoded command is a StartAttempts or a report. Reads only its tag,
    which begins later in ReportAttempt2, because that has more than 15 fields."""
    return data[1:7] == b"\xa5start" or data[1:8] == b"\xa6report" or data[3:12] == b"\xa8report-2"


def is_submit_command(data: bytes) -> bool:
    """Returns True if the encoded command is a SubmitRun. Reads only its tag."""
    return data[1:8] == b"\xa6submit"
