"""The status of a run according to the ledger. `queries.run_status.read_run_status` reads it, and
`scheduler.core.waiting_reasons.explain` derives explanations from it.
"""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.flow.parking import Parked
from grampus.domain.run import AttemptState, RunState, TaskState
from grampus.domain.workflow import Approve, PoolClaim
from grampus.ledger.runs.events import EndpointNeeds
from grampus.ledger.runs.gate import Gate
from grampus.ledger.runs.views import ElementCounts, RunView, SubRunView


class Upstream(Struct, frozen=True):
    """An upstream task that has not succeeded."""

    task: str
    state: TaskState


class Health(Struct, frozen=True):
    """The last health report of a worker about an endpoint."""

    ready: bool
    #: False if the endpoint has never answered.
    has_answered: bool
    #: Why the endpoint does not answer, or "".
    reason: str
    #: Since when the endpoint is ready, or not ready.
    since: int


class LastAttempt(Struct, frozen=True):
    """The last attempt of a task."""

    attempt: int
    state: AttemptState
    session: int
    n: int
    worker: str
    started: int
    #: When the worker saw the process running; None before that.
    running: int | None
    #: None before the first report, and for tasks that are not endpoints.
    health: Health | None = None


class FlowStatus(Struct, frozen=True, kw_only=True):
    """The part of the status that depends on the outcomes of other tasks and on decisions of
    users."""

    #: True while the leader decides whether and how the task continues.
    is_deciding: bool = False
    #: The expression `when`, or "".
    condition: str = ""
    #: The task that this one cleans up, or "".
    cleans: str = ""
    #: The rule that has let the task continue, such as "load FAILED"; "" if all its upstream tasks
    #: succeeded.
    because: str = ""
    #: Since when its attempts are being ended because a user has cancelled the task or the run.
    ending: int | None = None


class RivalStatus(Struct, frozen=True):
    """The task that keeps a writer from its partitions. See `dataset_flow.rivals.Rival`."""

    cause: str
    dataset: str
    partition: str
    #: As `RUN/TASK`.
    task: str


class TaskStatus(Struct, frozen=True, kw_only=True):
    """The status of one task of the run."""

    name: str
    index: int
    state: TaskState
    reason: str
    #: Number of the next attempt.
    attempt: int
    due: int | None
    started: int | None
    ended: int | None
    group: str
    slots: int
    priority: int
    #: Timeout of an attempt, and the time between TERM and KILL, in ms.
    timeout: int | None
    grace: int
    #: The declared lease in ms; None if it is not declared.
    lease: int | None
    #: Some of the upstream tasks that have not succeeded, and the number of all of them.
    upstream: tuple[Upstream, ...]
    waits: int
    last: LastAttempt | None
    #: None for tasks that are not endpoints.
    endpoint: EndpointNeeds | None = None
    #: The Spark service that must run on the same worker.
    spark: str | None = None
    #: True if the task executes a notebook.
    notebook: bool = False
    #: Name of its environment, or "".
    environment: str = ""
    #: True if the task gets secrets.
    secrets: bool = False
    #: Only for tasks with `map`, after their list is known.
    elements: ElementCounts | None = None
    #: The apply version whose definitions its worker must know; 0 if any worker is suitable.
    definitions: int = 0
    #: When the task stops checking its condition, in wall ms; None for tasks without one.
    gives_up: int | None = None
    #: The run for which it waits, or has waited.
    sub_run: SubRunView | None = None
    #: The end of a wait without an attempt, such as "until 06:00"; "" for other tasks. `due` is
    #: then the time at which the leader checks it, or None before its first check.
    waits_for: str = ""
    #: For an Airflow task: why its try continues in another attempt, and whether that has no slot.
    handed_over: str = ""
    is_waiter: bool = False
    #: The action of an approval; None for other tasks.
    approve: Approve | None = None
    flow: FlowStatus = FlowStatus()
    claims: tuple[PoolClaim, ...] = ()
    #: In a dynamic run: a call with its line, and whether a task still has no calls.
    call: str = ""
    is_uncalled: bool = False
    #: For a parked driver: its state, and why it keeps its process.
    parking: tuple[Parked, str] | None = None
    #: For a writer: the datasets that other runs keep, each with that run.
    turns: tuple[tuple[str, str], ...] = ()
    rival: RivalStatus | None = None


class Occupant(Struct, frozen=True):
    """A live attempt of any run, which uses slots of its worker session."""

    session: int
    n: int
    run: str
    task: str
    attempt: int
    slots: int
    started: int
    #: The pools in which it has places.
    pools: tuple[str, ...] = ()
    #: The name of its Airflow operator, or "".
    operator: str = ""


class RunStatus(Struct, frozen=True, kw_only=True):
    """The status of a run, its tasks, and the attempts that compete with them for slots."""

    run: RunView
    tasks: tuple[TaskStatus, ...]
    tasks_left: int
    #: Live attempts of all runs, at most MAX_LIVE_ATTEMPTS. Those that use slots come first, by
    #: session.
    occupants: tuple[Occupant, ...]
    #: The values that determine whether queued runs of the workflow can start.
    gate: Gate
    #: True if the run leaves the queue only when no other run of its workflow, or of its schedule,
    #: is active.
    alone: bool
    #: Active runs of the workflow, or of the schedule in which this one is alone, the oldest first,
    #: at most MAX_ACTIVE_RUNS.
    active: tuple[tuple[str, RunState], ...]
    #: Number of queued runs of the workflow that start before this one.
    queued_before: int
    #: When the timeout of the run is reached, in wall ms.
    expires: int | None
    #: The published event that started the run, and its topic.
    event: tuple[int, str] | None = None
