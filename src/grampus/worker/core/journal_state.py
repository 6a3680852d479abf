"""The entries of the worker's journal, and the state that they add up to.

`JournalState` depends on nothing but the entries, so that a core made from it continues exactly
where a killed process stopped. An entry is written before its subject leaves the process: before a
launch is sent to the warden, before a final report is sent to a server, and before the warden may
forget the end of an attempt. All entries belong to one worker session and one instance of the
warden; a `SessionEntry` voids all earlier ones. `worker.journal` stores them in a file.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from grampus.domain.training.outcome import Transfers
from grampus.protocol import Report
from grampus.worker.core.interval_set import IntervalSet


class SessionEntry(Struct, frozen=True, array_like=True, tag="opened"):
    """A worker session begins. All earlier entries are void."""

    session: int
    #: Instance of the warden.
    instance: str
    #: Name and group with which the worker is registered.
    name: str
    group: str


class SparkAccess(Struct, frozen=True, array_like=True):
    """Name and token with which tasks of this worker use a Spark service."""

    service: str
    #: As in `protocol.EndpointContext`.
    token: str


class EndpointRecord(Struct, frozen=True, array_like=True):
    """The data with which a new process of the worker continues an endpoint. The journal is
    readable only for the user of the worker, because `secret` gives access to the endpoint."""

    #: Path of the GET request that checks it; None if its port only has to accept connections.
    http: str | None
    #: Time between two checks, in ms.
    every: int
    #: As in `domain.workflow.Endpoint`.
    ready_within: int | None
    unhealthy_for: int | None
    #: As in `protocol.EndpointContext`.
    secret: str
    #: Its port on the loopback address; 0 before it is chosen, shortly before the launch.
    port: int = 0
    #: None if it is not a replica of a Spark service.
    spark: SparkAccess | None = None
    #: Its working directory; "" before that is chosen, and in the journals of earlier releases.
    folder: str = ""
    #: False if it is healthy for as long as it runs.
    listens: bool = True


class BookedRecord(Struct, frozen=True, array_like=True):
    """What a new process of the worker has to know about a booked attempt."""

    #: UUIDs of its GPUs, and how many thousandths of each it has.
    gpus: tuple[str, ...] = ()
    share: int = 0
    #: Length of the notice that it gets before a preemption, in ms.
    notice: int = 0
    #: As in `warden_messages.Limits`.
    memory: int = 0
    cpu: int = 0
    #: As in `Invocation`.
    checkpoints: str = ""


class FolderRecord(Struct, frozen=True, array_like=True):
    """The working directory of an attempt, and what depends on the files that it leaves there. The
    flags are those of `Invocation`."""

    path: str
    result_is_read: bool = False
    files_are_read: bool = False
    holds_leftovers: bool = False
    #: With datasets: the path at which the attempt sees the directory, and their folders in it.
    shown: str = ""
    datasets: tuple[str, ...] = ()
    #: As in `Invocation`.
    worker_paths: tuple[str, ...] = ()
    #: Keeps the positions of the next fields in the journals of 0.8.
    unused: bool = True
    #: The task's own `scratch`, and whether it is a job of `grampus submit`.
    scratch: tuple[str, ...] = ()
    is_job: bool = False


class MlflowRecord(Struct, frozen=True, array_like=True):
    """What the worker needs to pass an attempt's MLflow calls on. The credential ends with the
    attempt, and gives less than the worker's own key in the same folder."""

    workflow: str
    credential: str


class Launched(Struct, frozen=True, array_like=True, tag="launched"):
    """Attempt `n` is given to the warden. Contains all that a new process needs to continue it."""

    n: int
    slots: int
    run: str
    task: str
    attempt: int
    #: Its output file is written by a shell command, not by the runner.
    shell: bool
    #: Its `Invocation.dated_bundle`.
    bundle: str | None
    #: None for a task that is not an endpoint.
    endpoint: EndpointRecord | None = None
    #: Names of the environment and the model that it uses; see `staging.dependencies`.
    dependencies: tuple[str, ...] = ()
    #: It got values of secrets, which only the warden keeps.
    secrets: bool = False
    booked: BookedRecord | None = None
    folder: FolderRecord | None = None
    #: As in `Report`.
    image: str = ""
    warnings: tuple[str, ...] = ()
    team: str = ""
    transfers: Transfers | None = None
    mlflow: MlflowRecord | None = None

    @property
    def stem(self) -> str:
        """`<run>/<task>.<attempt>`: the name of the attempt, and of its files without suffix."""
        return f"{self.run}/{self.task}.{self.attempt}"


class EndRequested(Struct, frozen=True, array_like=True, tag="wish"):
    """The warden is instructed to end attempt `n`."""

    n: int
    reason: str
    #: The end is the fault of the attempt: it has FAILED. Others that are ended are CANCELLED.
    failed: bool = False
    #: It first gets its notice. A later entry without this ends the notice.
    notice: bool = False


class HealthChanged(Struct, frozen=True, array_like=True, tag="health"):
    """Endpoint `n` answers, or does not answer. Fields as in `protocol.EndpointHealth`."""

    n: int
    change: int
    ready: bool
    reason: str
    #: Whether it was ever ready.
    has_answered: bool


class NumbersClosed(Struct, frozen=True, array_like=True, tag="closed"):
    """Below `next_n`, only the numbers in `live` may still start."""

    next_n: int
    live: list[int]


class SeenNumbers(Struct, frozen=True, array_like=True, tag="spans"):
    """Half-open intervals of numbers that must not start again."""

    intervals: list[tuple[int, int]]


class Forgotten(Struct, frozen=True, array_like=True, tag="gone"):
    """These attempts and reports are not needed any more. Their numbers stay seen."""

    numbers: list[int]


#: A final report is an entry too. It is kept until a server acknowledges it.
Entry = (
    SessionEntry
    | Launched
    | EndRequested
    | HealthChanged
    | NumbersClosed
    | SeenNumbers
    | Report
    | Forgotten
)


class JournalState:
    """The state with which a new process of the worker continues: the sum of all entries."""

    def __init__(self) -> None:
        self._clear()

    def _clear(self) -> None:
        self.session: int | None = None
        self.instance = self.name = self.group = ""
        #: Numbers that were launched, refused, reported or closed.
        self.seen = IntervalSet()
        self.launched: dict[int, Launched] = {}
        #: Why the warden was instructed to end a launched attempt, by number.
        self.end_reasons: dict[int, str] = {}
        #: Numbers of the ended attempts that have FAILED; the others are CANCELLED.
        self.failed: set[int] = set()
        #: Numbers of the ended attempts that first get their notice.
        self.noticed: set[int] = set()
        #: The last change of each endpoint, by number.
        self.health: dict[int, HealthChanged] = {}
        #: Final reports that were not acknowledged, by number.
        self.outbox: dict[int, Report] = {}

    def add(self, entries: Iterable[Entry]) -> None:
        for entry in entries:
            self._add(entry)

    def _add(self, entry: Entry) -> None:
        match entry:
            case SessionEntry():
                self._clear()
                self.session, self.instance = entry.session, entry.instance
                self.name, self.group = entry.name, entry.group
            case Launched(n):
                self.seen.add(n)
                self.launched[n] = entry
            case EndRequested(n, reason, failed, notice):
                if n in self.launched:
                    self.end_reasons[n] = reason
                    (self.noticed.add if notice else self.noticed.discard)(n)
                    if failed:
                        self.failed.add(n)
            case HealthChanged(n):
                if n in self.launched:
                    self.health[n] = entry
            case NumbersClosed(next_n, live):
                self.seen.close_below(next_n, live)
            case SeenNumbers(intervals):
                self.seen.add_ranges(intervals)
            case Report():
                self._remove(entry.n)
                self.seen.add(entry.n)
                self.outbox[entry.n] = entry
            case Forgotten(numbers):
                for n in numbers:
                    self._remove(n)
                    self.outbox.pop(n, None)

    def _remove(self, n: int) -> None:
        self.launched.pop(n, None)
        self.end_reasons.pop(n, None)
        self.failed.discard(n)
        self.noticed.discard(n)
        self.health.pop(n, None)

    def entries(self) -> list[Entry]:
        """Returns the shortest list of entries that adds up to this state."""
        if self.session is None:
            return []
        return [
            SessionEntry(self.session, self.instance, self.name, self.group),
            SeenNumbers(self.seen.intervals()),
            *self.launched.values(),
            *(
                EndRequested(n, why, n in self.failed, n in self.noticed)
                for n, why in self.end_reasons.items()
            ),
            *self.health.values(),
            *self.outbox.values(),
        ]
