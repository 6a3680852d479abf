"""The state of one attempt in the worker core, and how the end of a process maps to its result."""

from __future__ import annotations

import signal
from dataclasses import dataclass
from enum import Enum

from grampus.domain.run import AttemptState
from grampus.protocol import Invocation
from grampus.worker.core.endpoint_health import HealthState
from grampus.worker.core.inputs import GpuOutcome
from grampus.worker.core.journal_state import Launched
from grampus.worker.process.warden_messages import STOPPED_BY_SIGNAL, Ended


class Stage(Enum):
    """Progress of an attempt. It only moves down this list."""

    #: An earlier process of the worker launched it; the warden has not reported on it yet.
    INHERITED = "inherited"
    #: It waits for slots.
    WAITING = "waiting"
    #: It has its slots; the driver fetches its files and builds its command.
    PREPARING = "preparing"
    #: It was given to the warden. From now on only the warden can state that it is over.
    LAUNCHED = "launched"
    RUNNING = "running"
    #: Its processes have ended and its slots are free; the driver reads its result.
    READING = "reading"


#: Stages without a journal entry: a new process of the worker does not know such an attempt.
UNLAUNCHED = frozenset({Stage.WAITING, Stage.PREPARING})
#: Stages in which processes of the attempt may exist.
WITH_WARDEN = frozenset({Stage.INHERITED, Stage.LAUNCHED, Stage.RUNNING})


@dataclass(slots=True)
class Attempt:
    """An attempt that is not over."""

    #: The journal entry that is written at its launch.
    record: Launched
    #: None if an earlier process of the worker launched it.
    invocation: Invocation | None
    stage: Stage = Stage.WAITING
    #: When it started, once RUNNING: wall-clock ms, and ms since boot (0 if unknown).
    started_at: int = 0
    ticks: int = 0
    #: A report of its start was sent.
    start_reported: bool = False
    #: Why the warden was instructed to end it; None if it was not.
    end_reason: str | None = None
    #: The attempt was ended because it did not answer. This is its own fault, so it has FAILED.
    has_failed: bool = False
    #: The ledger has ended it already, so that no report is needed.
    ended_by_ledger: bool = False
    #: Its processes have survived KILL.
    is_stuck: bool = False
    #: The warden's notice of its end.
    ended: Ended | None = None
    #: Lease in ms. None if it has no lease, or if the warden supervises it.
    lease: int | None = None
    #: None for a task that is not an endpoint.
    health: HealthState | None = None
    #: It is ended after its notice.
    has_notice: bool = False
    #: Known when its result has been read.
    gpu: GpuOutcome | None = None
    #: Why the ledger wants it to end at once, even if its processes have ended already.
    kill_reason: str | None = None

    @property
    def notice(self) -> int:
        """The ms between the request to end it and TERM."""
        return self.record.booked.notice if self.has_notice and self.record.booked else 0

    @property
    def name(self) -> str:
        """The name of the attempt: `<run>/<task>.<attempt>`."""
        return self.record.stem

    @property
    def n(self) -> int:
        return self.record.n


def outcome(
    ended: Ended, end_reason: str | None, stopping: bool, has_failed: bool = False
) -> tuple[AttemptState, str]:
    """Returns the final state and the error text of an attempt that ended as `ended` describes.

    `end_reason` is why the warden was instructed to end it, if it was, and `has_failed` whether the
    attempt is to blame for that. `stopping` is True while the whole worker shuts down. CANCELLED
    without a request of a user does not count as a failed try: the task becomes ready again. FAILED
    is the fault of the task, LOST that of the infrastructure.
    """
    match ended.cause:
        case "exit" if ended.exit == 0:
            return AttemptState.SUCCEEDED, ""
        case "exit":
            return AttemptState.FAILED, describe_exit(ended.exit)
        case "timeout":
            return AttemptState.TIMED_OUT, "it ran longer than its timeout"
        case "end" if end_reason is not None:
            return (AttemptState.FAILED if has_failed else AttemptState.CANCELLED), end_reason
        case "end" if stopping or ended.error == STOPPED_BY_SIGNAL:
            # The attempt is not to blame and was not lost: its task may start again immediately.
            return AttemptState.CANCELLED, "the worker was stopped"
        case "end":
            return AttemptState.LOST, "the warden ended it"
        case "fenced":
            return AttemptState.LOST, ended.error
        case "memory" | "stall":
            return AttemptState.FAILED, ended.error
        case "spawn":
            return AttemptState.FAILED, f"it could not be started: {ended.error}"
        case "unable":
            # No process of it has ever run, so this does not count as a try either.
            return AttemptState.CANCELLED, f"it could not be started here: {ended.error}"
        case "lost" if ended.fault:
            return AttemptState.CANCELLED, f"its worker can't run tasks: {ended.fault}"
        case "lost":
            why = f": {ended.error}" if ended.error else ""
            return AttemptState.LOST, f"the process that supervised it died{why}"


def describe_exit(code: int | None) -> str:
    """Returns, for example, `exit code 3` or `ended by SIGKILL`."""
    if code is None:
        return "no exit code"
    if code >= 0:
        return f"exit code {code}"
    try:
        return f"ended by {signal.Signals(-code).name}"
    except ValueError:
        return f"ended by signal {-code}"
