"""Defines the inputs of the scheduler core, except for the events of the ledger
(`grampus.ledger.runs.events`)."""

from __future__ import annotations

from typing import Literal, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.access.isolation import NONE, Mode
from grampus.domain.cluster.lease import KEEP
from grampus.domain.flow.elements import task_index
from grampus.domain.resources.needs import Needs
from grampus.domain.resources.quota import Quota
from grampus.domain.scalars.loopback import is_local_host
from grampus.domain.service import WORKBENCH
from grampus.domain.training.booking import Booking, Gpu, Restart
from grampus.domain.workflow import PoolClaim, Task
from grampus.ledger.access.events import AccessChanged
from grampus.ledger.bookings.commands import Preempt, StartBooked
from grampus.ledger.isolation.events import IsolationChanged
from grampus.ledger.pools.events import PoolChanged
from grampus.ledger.quotas.events import QuotaChanged
from grampus.ledger.reservations.events import ReservationChanged
from grampus.ledger.runs.commands import (
    ExpireRun,
    GrantLeases,
    LoseAttempts,
    MarkWorkerSilent,
    Refusal,
    StartAttempts,
)
from grampus.ledger.runs.events import AnyEvent, EndpointNeeds
from grampus.protocol import EnvironmentState

#: Codes of refusals that do not come from the ledger: no server has decided about the command, so
#: it can be proposed again.
RETRYABLE_CODES = frozenset({"overloaded", "no-quorum", "unknown-outcome"})
#: A place in the order of placement, the smallest first: 0 for endpoints and 1 for tasks, the
#: negative priority, and the wall time in ms at which the task first became ready.
Standing = tuple[int, int, int]


class LiveAttempt(Struct, frozen=True):
    """An attempt in the ledger that is not final."""

    session: int
    n: int
    run: str
    index: int
    attempt: int
    slots: int
    #: Fencing token, which is the revision of its start.
    token: int
    #: In ms, or KEEP for a lease that never ends.
    lease: int = KEEP
    #: None for all tasks that are not endpoints.
    endpoint: EndpointNeeds | None = None
    #: True if it continues when its run is cancelled, because it cleans up.
    cleanup: bool = False
    #: True if a user has cancelled its task.
    cancelled: bool = False
    claims: tuple[PoolClaim, ...] = ()
    #: Wall time in ms of its start, if its lease grows with its age; else None.
    grows_since: int | None = None
    #: None unless its task is booked.
    booking: Booking | None = None
    #: True if it has to end because it is preempted or its gang stops, and if it first gets notice.
    stopping: bool = False
    notice: bool = False
    #: As in ReadyTask.
    needs: Needs | None = None
    name: str = ""
    #: Wall time in ms of its start.
    started: int = 0
    #: As in ReadyTask, but 0 once the driver has given up its place.
    depth: int = 0
    #: True for such a driver.
    is_kept: bool = False
    owner: str = ""
    excess_priority: int = 0

    @property
    def key(self) -> tuple[str, int]:
        """Run and index of what is queued for its next attempt: all members of a gang have one."""
        is_member = self.needs is not None and self.needs.nodes > 1
        return self.run, task_index(self.index) if is_member else self.index

    @property
    def title(self) -> str:
        return _title(self)

    @property
    def standing(self) -> Standing:
        booking = self.booking or Booking()
        return int(self.endpoint is None), self.excess_priority - booking.priority, booking.since

    @property
    def memory(self) -> int:
        return self.booking.memory if self.booking else 0

    @property
    def gpus(self) -> tuple[str, ...]:
        return self.booking.gpus if self.booking else ()


def _title(work: LiveAttempt | ReadyTask) -> str:
    """Returns `RUN/TASK`. An endpoint has its service, or `interpreter`, in place of the task."""
    name = work.name if work.endpoint is None else work.endpoint.service or "interpreter"
    return f"{work.run}/{name}"


def needs_jupyter(needs: EndpointNeeds) -> bool:
    """Returns True for notebook servers and for interpreters, which are not replicas."""
    return needs.service in ("", WORKBENCH)


class PartialLine(NamedTuple):
    """Key of the queue for tasks that only some workers of a group can run, or that need the same
    places in the same pools, or that have an owner."""

    group: str
    #: The Spark service of which their worker must run a replica, or "".
    spark: str
    needs_jupyter: bool
    #: Name of the environment that they need, or "".
    environment: str = ""
    #: True if they get secrets.
    secrets: bool = False
    #: As in ReadyTask.
    definitions: int = 0
    claims: tuple[PoolClaim, ...] = ()
    depth: int = 0
    owner: str = ""
    detour: tuple[object, ...] = ()
    home: str = ""
    #: Airflow tasks without a slot don't wait behind tasks that need one.
    is_waiter: bool = False
    needs_isolation: bool = False


class BookedLine(NamedTuple):
    """Key of the queue for endpoints or booked tasks that fit in the same places."""

    workers: PartialLine
    #: With the memory of their next attempt.
    needs: Needs
    slots: int
    kind: Literal["task", "replica", "kernel"]
    #: False for endpoints that have only memory and processors, and start with `StartAttempts`.
    booked: bool
    #: Id of the checkpoint directory that their workers must have; "" for any.
    folder: str

    @property
    def claims(self) -> tuple[PoolClaim, ...]:
        return self.workers.claims


class ReadyTask(Struct, frozen=True):
    """A task that may start `attempt` now, or from `due` on if it is retrying."""

    run: str
    index: int
    attempt: int
    due: int
    group: str
    slots: int
    priority: int
    retrying: bool = False
    #: The longest delay of its retries, in ms. If `due` is further away, the clock was wrong when
    #: it was set, and the task does not wait.
    max_delay: int = 0
    #: None for all tasks that are not endpoints.
    endpoint: EndpointNeeds | None = None
    #: The Spark service of which its worker must run a replica, or "".
    spark: str = ""
    #: True if it executes a notebook.
    notebook: bool = False
    #: Name of the environment that it needs, or "".
    environment: str = ""
    #: True if it gets secrets.
    secrets: bool = False
    #: The apply version whose definitions its worker has to know; 0 if any worker will do.
    definitions: int = 0
    #: True if it polls for something, which continues while its run is paused.
    looking: bool = False
    claims: tuple[PoolClaim, ...] = ()
    #: None unless it is booked and has had an attempt.
    restart: Restart | None = None
    #: None unless it is booked.
    needs: Needs | None = None
    #: Such as `load` or `load.17`.
    name: str = ""
    #: UUIDs of the GPUs with which its start is proposed.
    gpus: tuple[str, ...] = ()
    #: For the driver of a dynamic run, its level of nesting from 1; otherwise 0.
    depth: int = 0
    #: The team or user whose turn it takes; "" in a cluster that has neither.
    owner: str = ""
    #: By how much the quota of its team has lowered `priority`.
    excess_priority: int = 0
    #: Set once it has passed up a worker because of failures there. It then has a line of its own,
    #: with the tasks that did so for the same reason.
    detour: tuple[object, ...] = ()
    #: The datasets that it reads or writes.
    datasets: tuple[str, ...] = ()
    #: The Airflow home that its worker must have, or "".
    home: str = ""
    #: True if its worker must isolate teams fully.
    needs_isolation: bool = False
    #: The part of `excess_priority` that still orders the tasks of its owner.
    own_priority: int = 0
    #: The `model_key` of the model that it serves or applies, or "".
    model: str = ""

    @property
    def books(self) -> bool:
        """True for endpoints and booked tasks."""
        return self.needs is not None or self.endpoint is not None

    @property
    def place(self) -> int:
        """Orders the tasks of one owner at one `priority`: by `own_priority`, and then by age."""
        return self.age - (self.own_priority << 64)

    @property
    def age(self) -> int:
        """Wall time in ms since which it counts as waiting. A booked task keeps that of its first
        attempt."""
        return self.due if self.restart is None else self.restart.since or self.due

    @property
    def standing(self) -> Standing:
        return int(self.endpoint is None), -self.priority, self.age

    @property
    def title(self) -> str:
        return _title(self)

    @property
    def memory(self) -> int:
        """The bytes that a booked task books for this attempt."""
        grown = self.restart.memory if self.restart else 0
        return grown or (self.needs.memory if self.needs else 0)

    def is_delayed(self, now: int) -> bool:
        return self.retrying and now < self.due <= now + self.max_delay

    @property
    def line(self) -> str | PartialLine | BookedLine:
        """The queue to which the task belongs: that of its group, or one for tasks that do not fit
        on all of its workers."""
        if self.endpoint is None and self.needs is None:
            is_waiter = not (self.slots or self.depth)
            is_apart = is_waiter or self.depth or self.claims or self.owner or self.detour
            if self.needs_special_worker or self.definitions or is_apart:
                return PartialLine(
                    self.group, self.spark, self.notebook, self.environment, self.secrets,
                    self.definitions, self.claims, self.depth, self.owner, self.detour, self.home,
                    is_waiter=is_waiter, needs_isolation=self.needs_isolation,
                )  # fmt: skip
            return self.group
        return self.booked_line

    @property
    def booked_line(self) -> BookedLine:
        """The line of an endpoint or a booked task."""
        endpoint, needs = self.endpoint, self.needs
        workers = PartialLine(
            self.group, self.spark, needs_jupyter(endpoint) if endpoint else self.notebook,
            self.environment, self.secrets, self.definitions, self.claims, owner=self.owner,
            detour=self.detour, needs_isolation=self.needs_isolation,
        )  # fmt: skip
        if needs is None:
            assert endpoint is not None
            needs = Needs(endpoint.memory, endpoint.cpu)
        elif self.memory != needs.memory:
            needs = replace(needs, memory=self.memory)
        return BookedLine(
            workers, needs, self.slots,
            "task" if endpoint is None else "replica" if endpoint.service else "kernel",
            self.needs is not None, self.restart.folder if self.restart else "",
        )  # fmt: skip

    @property
    def needs_special_worker(self) -> bool:
        """True if not every worker of its group that knows its definition can run it."""
        needs = self.endpoint or self.spark or self.notebook or self.environment or self.secrets
        return bool(needs or self.home or self.needs_isolation)


class WorkerSession(Struct, frozen=True):
    """A worker session that is open in the ledger."""

    session: int
    worker: str
    group: str
    slots: int
    next_n: int
    registered: int = 0
    silent: bool = False
    draining: bool = False
    #: How many endpoints it can run, its memory in bytes, and its processors in thousandths.
    endpoints: int = 0
    memory: int = 0
    processors: int = 0


class HomeFound(Struct, frozen=True):
    """Where the home of an Airflow project is."""

    name: str
    #: The ID of a checkpoint directory; "" until it is placed.
    disk: str = ""
    #: The worker on which it was placed, and whether it is in that worker's data folder.
    worker: str = ""
    is_local: bool = False


class RunPlan(Struct, frozen=True):
    """What a run executes. It comes before the first task of the run."""

    run: str
    workflow: str
    tasks: tuple[Task, ...]
    #: Where its tasks have failed in earlier rounds: index and worker, the latest last.
    failures: tuple[tuple[int, str], ...] = ()
    home: HomeFound | None = None
    #: `ReadyTask.model`, by the index of each task that has one.
    models: dict[int, str] = {}


class Blame(Struct, frozen=True, array_like=True):
    """The evidence of a condition `worker_failing`."""

    session: int
    #: The owner, workflow and task of each `failure_streaks.Scope` in which it is blamed.
    scopes: tuple[tuple[str, str, str], ...]
    #: Run, index and task name of its latest failure.
    latest: tuple[str, int, str]


class StateLoaded(Struct, frozen=True):
    """The state of the ledger when leadership began. Events after `revision` follow as inputs."""

    revision: int
    sessions: tuple[WorkerSession, ...]
    ready: tuple[ReadyTask, ...]
    live: tuple[LiveAttempt, ...]
    #: Runs in CANCELLING.
    cancelling: tuple[str, ...]
    #: Runs in PAUSED.
    paused: tuple[str, ...] = ()
    #: Runs with a timeout, and the wall time in ms at which it passes.
    timeouts: tuple[tuple[str, int], ...] = ()
    #: Runs of `cancelling` in which the tasks that clean up are ended too.
    hard: tuple[str, ...] = ()
    #: Pools with their numbers of places.
    pools: tuple[tuple[str, int], ...] = ()
    plans: tuple[RunPlan, ...] = ()
    #: Where the tasks of `ready` and `live` have failed: run, index and worker.
    failures: tuple[tuple[str, int, str], ...] = ()
    #: Datasets, each with a session that has a copy.
    copies: tuple[tuple[str, int], ...] = ()
    blames: tuple[Blame, ...] = ()
    #: Pools with their rates, and the wall time of their last start or 0.
    rates: tuple[tuple[str, str, int], ...] = ()


class RunLoaded(Struct, frozen=True):
    """The ready tasks of one run, read again after a refusal."""

    run: str
    ready: tuple[ReadyTask, ...]


class TeamsLoaded(Struct, frozen=True):
    """The quotas, and the owners of all known runs, after a change of either."""

    quotas: tuple[Quota, ...]
    owners: dict[str, str]
    #: The teams of the isolated runs.
    isolated: dict[str, str] = {}
    #: As in `TeamRules`.
    isolation: Mode = "off"
    reserved: frozenset[str] = frozenset()
    #: As in `StorageShort`.
    waiting: frozenset[str] = frozenset()


class StorageShort(Struct, frozen=True):
    """The teams that get no slots, because their files leave too little room on the servers."""

    teams: frozenset[str]


class OwnerLoaded(Struct, frozen=True):
    """The owner of a run. It comes before the first task of the run."""

    run: str
    owner: str
    #: Its team, if it is isolated. An owner can have several.
    team: str = ""


#: Commands that the scheduler proposes to the ledger.
SchedulerCommand = (
    StartAttempts
    | StartBooked
    | Preempt
    | ExpireRun
    | MarkWorkerSilent
    | LoseAttempts
    | GrantLeases
)


class CommandRefused(Struct, frozen=True):
    """A command was refused. This is normal, because the ledger may be ahead of the scheduler."""

    command: SchedulerCommand
    refusal: Refusal


class Offer(Struct, frozen=True):
    """What a worker says in `Register` about the booked tasks that it can run."""

    labels: dict[str, str] = {}
    machine: str = ""
    address: str = ""
    #: Id of its checkpoint directory.
    folder: str = ""
    limits: str = ""
    task_memory: int = 0
    task_processors: int = 0
    runs_images: bool = True
    #: Id of its data folder, which is also that of the checkpoint directory in there.
    data_folder: str = ""

    @property
    def is_local(self) -> bool:
        """True if only its own machine can reach it."""
        return not self.address or is_local_host(self.address)


class WorkerConnected(Struct, frozen=True):
    session: int
    #: As in `Register`.
    lacks_jupyter: bool = False
    definitions: int = 0
    #: True if it has successes to report. `ResultsTaken` follows when they are committed.
    has_results: bool = False
    offer: Offer = Offer()
    isolation: str = NONE


class GpusReported(Struct, frozen=True):
    """The GPUs of a worker: from its first load after a registration, and when their states change.
    The fields are as in `Load`."""

    session: int
    gpus: tuple[Gpu, ...] = ()
    unoffered: int = 0


class ResultsTaken(Struct, frozen=True):
    """The successes that a worker had when it registered are in the ledger."""

    session: int


class WorkerGone(Struct, frozen=True):
    """The control connection of a worker is lost. It gets no new attempts until it registers
    again."""

    session: int
    #: When its last keep-alive was confirmed, as time since boot in ms; None for now.
    last_heartbeat: int | None = None


class WorkerSynced(Struct, frozen=True):
    """The answer of a worker to a Sync: attempts that should run there and that it never
    received."""

    session: int
    missing: tuple[int, ...]


class WorkerTroubled(Struct, frozen=True):
    """A worker reports why it cannot start attempts, or "" when it can again."""

    session: int
    trouble: str
    #: Numbers of its attempts whose processes survive SIGKILL.
    stuck: frozenset[int] = frozenset()
    #: Slots of those attempts in `stuck` that have ended in the ledger.
    held_slots: int = 0


class EnvironmentsReported(Struct, frozen=True):
    """The environments of a worker, and what its attempts wait for. The fields are as in `Load`."""

    session: int
    environments: dict[str, EnvironmentState]
    preparing: dict[int, str]
    unreached: dict[int, str] = {}


class SecretsLocked(Struct, frozen=True):
    """Reports whether there are secrets that this server cannot decrypt."""

    locked: bool


class LoadMeasured(Struct, frozen=True):
    """The load of the machine of a worker, averaged over the last minute."""

    session: int
    #: In percent of the machine.
    cpu: int
    #: Free memory in bytes.
    memory: int


class Stopping(Struct, frozen=True):
    """The server is stopping, so no more attempts are started."""


SchedulerInput = (
    AnyEvent
    | PoolChanged
    | AccessChanged
    | QuotaChanged
    | IsolationChanged
    | ReservationChanged
    | StateLoaded
    | RunLoaded
    | RunPlan
    | HomeFound
    | TeamsLoaded
    | StorageShort
    | OwnerLoaded
    | CommandRefused
    | WorkerConnected
    | ResultsTaken
    | WorkerGone
    | WorkerSynced
    | WorkerTroubled
    | EnvironmentsReported
    | LoadMeasured
    | GpusReported
    | SecretsLocked
    | Stopping
)
