"""Results of queries: plain values for the API and for drivers. Times are wall milliseconds,
durations are milliseconds.
"""

from __future__ import annotations

from typing import Any

from msgspec import Struct

from grampus.domain.airflow.last_run import LastRun
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import AttemptState, RunState, TaskState, Value
from grampus.domain.training.outcome import Outcome
from grampus.domain.workflow import Deadline, Param, Schedule, Workflow


class WorkflowView(Struct, frozen=True, kw_only=True):
    name: str
    #: The version of `definition`.
    version: int
    paused: bool
    applied_at: int
    definition: Workflow
    #: Number of runs that are not finished.
    active_runs: int
    #: True if the version was run as a trial and is not published.
    trial: bool = False
    #: When its pause ends by itself.
    paused_until: int | None = None


class FailureView(Struct, frozen=True, kw_only=True):
    """The first failed task of a run, in its current round."""

    task: str
    #: Number of its last attempt, and of its failed ones. Attempts that were lost do not count.
    attempt: int
    tries: int
    exit: int | None
    #: The error of the task, at most 500 characters.
    error: str
    #: Number of other failed tasks.
    more: int
    #: The call that made a dynamic run fail, or "".
    call: str = ""
    #: Where it failed; "" on a single node.
    worker: str = ""


class SubRunView(Struct, frozen=True):
    """The run for which a task waits, or has waited."""

    run: str
    workflow: str
    state: RunState
    #: Why the run is queued or paused, or why it ended in its state.
    reason: str


class OwnerView(Struct, frozen=True):
    """The run and the task that started a run."""

    run: str
    task: str


def describe_failure(failure: FailureView) -> str:
    """Returns, for example, `check failed after 3 attempts: ValueError: no rows`."""
    if ReasonCode.CANCELLED.is_in(failure.error):
        return f"{failure.task} was {failure.error}"
    after = f" after {failure.tries} attempts" if failure.tries > 1 else ""
    error = next(iter(failure.error.splitlines()), "")
    where = f" (on worker {failure.worker})" if failure.worker else ""
    return f"{failure.task} failed{after}{f': {error}' if error else ''}{where}"


class WarningView(Struct, frozen=True):
    """Something that a run lost, replaced or skipped."""

    #: The task or element, and its attempt, that first had this warning; "" and 0 if there is none.
    task: str
    attempt: int
    text: str
    count: int


class JobView(Struct, frozen=True):
    """What tells a job from others with the same name."""

    command: str
    #: Who submitted it, or "" if that isn't known.
    by: str


class RunView(Struct, frozen=True, kw_only=True):
    id: str
    #: Sequence number of the submit: the newest run has the highest one.
    seq: int
    workflow: str
    version: int
    state: RunState
    #: Why the run is queued, paused or cancelled, or after which time it timed out. If a task has
    #: failed, `failure` has the reason.
    reason: str
    params: dict[str, Any]
    priority: int
    tick: int
    created: int
    started: int | None
    ended: int | None
    #: Number of all tasks, and number of tasks by state. States without tasks are absent.
    tasks: int
    counts: dict[str, int]
    failure: FailureView | None
    #: True for a run of a definition that is not published.
    trial: bool
    #: When the run is reported as late; None if it has ended or has no deadline.
    deadline: int | None = None
    #: Why the current round was reported as late, or "".
    late: str = ""
    #: The backfill to which the run belongs, or "".
    backfill: str = ""
    #: None if no task has started the run.
    owner: OwnerView | None = None
    #: While the run is CANCELLING: the cleanup tasks that have not ended.
    cleaning: tuple[str, ...] = ()
    warnings: tuple[WarningView, ...] = ()
    #: The rerun that counts instead of this run.
    replaced_by: str | None = None
    job: JobView | None = None


class VersionView(Struct, frozen=True):
    """One version of a workflow, without its definition."""

    version: int
    applied_at: int
    #: True if the version was run as a trial and is not published.
    trial: bool


class RunBriefView(Struct, frozen=True):
    """The fields of a run that charts of many runs need."""

    id: str
    seq: int
    workflow: str
    state: str
    created: int
    started: int | None
    ended: int | None
    #: 1 for a trial.
    trial: int = 0


class FailingView(Struct, frozen=True, kw_only=True):
    """The failures of a workflow since its last success."""

    #: The newest failed run.
    run: RunView
    #: When the first of these runs failed.
    since: int
    #: Number of these runs, counted up to `queries.overview.MAX_IN_A_ROW`.
    in_a_row: int
    #: The published version of the workflow.
    newest_version: int


class WorkflowSummary(Struct, frozen=True, kw_only=True):
    name: str
    paused: bool
    #: None if no run has failed since the last success.
    failing: FailingView | None
    #: The newest runs, newest first.
    history: tuple[RunBriefView, ...]
    tags: tuple[str, ...] = ()
    owners: tuple[str, ...] = ()


class RunSelection(Struct, frozen=True):
    """The number of runs of one kind, and the first of them."""

    count: int
    runs: tuple[RunView, ...]


class NextTickView(Struct, frozen=True):
    workflow: str
    tick: int
    #: Time zone of the schedule.
    tz: str


class OverviewView(Struct, frozen=True, kw_only=True):
    """The current state of all workflows; see `queries.overview`."""

    #: Revision of the ledger at the time of the query.
    revision: int
    #: The newest runs of all workflows, newest first.
    runs: tuple[RunBriefView, ...]
    workflows: tuple[WorkflowSummary, ...]
    #: Number of workflows that are left out.
    more: int
    running: RunSelection
    waiting: RunSelection
    next: tuple[NextTickView, ...]
    #: The newest jobs of each person, newest first.
    jobs: tuple[RunView, ...]


class GridView(Struct, frozen=True):
    """The states of the tasks of the newest runs of a workflow."""

    #: Names of tasks, one for each row.
    tasks: tuple[str, ...]
    #: Newest first.
    runs: tuple[RunBriefView, ...]
    #: One text for each run, with one letter for each row; see `queries.grid.LETTERS`.
    cells: tuple[str, ...]


class LiveAttemptView(Struct, frozen=True):
    """An attempt that has not ended."""

    run: str
    workflow: str
    task: str
    attempt: int
    state: AttemptState
    started: int
    #: True if it answers requests with a model, or scores tables with one.
    only_reads_models: bool = False
    #: True if it runs the cells of a note of the cluster.
    runs_note: bool = False
    #: The path of that note, or "".
    note: str = ""
    #: The group of its worker. Only `find_live_attempt` sets it.
    group: str = ""
    #: True if it is a replica of a service, or an interpreter.
    is_endpoint: bool = False


class WorkerAttemptsView(Struct, frozen=True):
    """The live attempts of a worker."""

    session: int
    worker: str
    count: int
    #: The oldest ones, at most `queries.live_attempts.MAX_PER_WORKER`.
    attempts: tuple[LiveAttemptView, ...]


class AttemptView(Struct, frozen=True, kw_only=True):
    task: str
    attempt: int
    state: AttemptState
    session: int
    n: int
    worker: str
    started: int
    #: When the worker saw the process running, on the clock of the worker.
    running: int | None
    ended: int | None
    exit: int | None
    error: str
    stdout: int
    stderr: int
    #: Lease in ms, or KEEP: how long an unreachable worker keeps the attempt.
    lease: int
    #: Since when the worker is unreachable, while the attempt is UNREACHABLE; else None.
    unreachable: int | None
    outcome: Outcome = Outcome()


class ElementCounts(Struct, frozen=True):
    """The progress of a task with `map`."""

    total: int
    done: int
    failed: int
    #: Number of elements that can start or run.
    open: int
    #: Maximum number of elements that can start or run at the same time.
    places: int


class ElementView(Struct, frozen=True, kw_only=True):
    """An element of a task with `map`."""

    name: str
    number: int
    state: TaskState
    reason: str
    started: int | None
    ended: int | None
    attempt: int
    #: The run of another workflow that it has started, or "".
    sub_run: str = ""


class TaskView(Struct, frozen=True, kw_only=True):
    name: str
    index: int
    kind: str
    after: tuple[str, ...]
    state: TaskState
    #: Why the task waits, or why it ended in its state.
    reason: str
    #: When the first attempt or the next retry can start.
    due: int | None
    started: int | None
    ended: int | None
    #: `max_attempts` is the number of tries that a round of the run allows. `tries` is the number
    #: of those that were used in this round: the failed ones, and the current or successful one.
    #: Attempts that were lost or given back do not count.
    max_attempts: int
    tries: int
    attempts: tuple[AttemptView, ...]
    #: True if the task has a stored output.
    output: bool
    #: Only for tasks with `map`, after their list is known.
    elements: ElementCounts | None = None
    #: The run of another workflow that the task has started, or "".
    sub_run: str = ""
    #: True if the failure of the task does not fail the run.
    optional: bool = False
    #: The task that this one cleans up, or "".
    cleanup: str = ""
    #: See `domain.graph.rules_of`.
    rules: tuple[str, ...] = ()
    #: For a gang: all members of its newest attempt, by rank.
    members: tuple[AttemptView, ...] = ()
    task_group: str = ""
    #: The name of its operator, if it is an Airflow task.
    operator: str = ""
    #: For a `map`: see `read_map_workers`.
    workers: tuple[str, ...] = ()
    #: For a `map` with `reuse: run`: see `read_sharing`.
    sharing: tuple[str, ...] = ()
    #: See `describe_restarts`.
    restarted: str = ""


class TaskColumnsView(Struct, frozen=True, kw_only=True):
    """The tasks of a run as columns, in the order of declaration. Fields are as in `TaskView`."""

    #: The workflow version of the run.
    version: int
    states: tuple[str, ...]
    started: tuple[int | None, ...]
    ended: tuple[int | None, ...]
    tries: tuple[int, ...]
    #: Number of the last attempt, or 0.
    attempts: tuple[int, ...]


class OutputView(Struct, frozen=True, kw_only=True):
    task: str
    state: TaskState
    #: None when the task returned nothing.
    value: Value | None


class WorkerView(Struct, frozen=True, kw_only=True):
    session: int
    name: str
    group: str
    slots: int
    #: Slots used by attempts that are not finished.
    busy: int
    #: `LIVE` or `ENDED`
    state: str
    since: int
    #: Since when the worker is unreachable; None while it is reachable.
    silent: int | None
    #: True if the worker gets no new attempts.
    draining: bool
    #: Number of its live attempts that are endpoints. They use no slots.
    endpoints: int = 0


class TickView(Struct, frozen=True, kw_only=True):
    """The outcome of one planned tick, or of all ticks from `tick` to `last`. For a schedule that
    follows events, the outcome of an event that was published at `tick`."""

    tick: int
    last: int
    count: int
    #: `run`, `skipped`, `missed`, `paused`, `failed`
    outcome: str
    #: Id of the created run, or "".
    run: str
    reason: str
    #: When the outcome was decided.
    at: int
    #: Revision of the event and its topic; None and "" for a planned tick.
    event: int | None = None
    topic: str = ""
    #: Whether the event stays for a replay, and its value of `overlap_by`.
    kept: bool = False
    group: str = ""

    @property
    def key(self) -> int:
        """The position of the outcome among those of its schedule."""
        return self.tick if self.event is None else self.event


class DagScheduleView(Struct, frozen=True, kw_only=True):
    """The schedule of a DAG that follows the rules of Airflow's scheduler."""

    airflow: int
    #: The tick and the params of its last run, here or in Airflow.
    last: LastRun | None
    #: How many overdue ticks may get their runs now.
    room: int


class ScheduleView(Struct, frozen=True, kw_only=True):
    #: Full name of the schedule, such as `report/eu`.
    workflow: str
    version: int
    schedule: Schedule
    params: tuple[Param, ...]
    paused: bool
    paused_by: str
    workflow_paused: bool
    #: The planned tick; None if there is none, or if it is not planned yet.
    next_tick: int | None
    #: Ticks after this time still have to be planned. None when they are planned.
    since: int | None
    #: The newest recorded tick.
    last: TickView | None
    #: Revision of the ledger at the time of the query.
    revision: int
    deadline: Deadline | None = None
    dag: DagScheduleView | None = None
    #: How many events stay for a replay.
    kept: int = 0
    #: When its own pause, and that of its workflow, end by themselves.
    paused_until: int | None = None
    workflow_paused_until: int | None = None
    #: The `TickUse` whose dates queue and catch up by default, or None.
    dates: tuple[int, bool, bool] | None = None

    def pause_ends(self) -> list[int | None]:
        """Returns the end of its own pause and of its workflow's. None is a pause without one."""
        pauses = (
            (self.paused, self.paused_until),
            (self.workflow_paused, self.workflow_paused_until),
        )
        return [until for paused, until in pauses if paused]

    def is_paused_at(self, tick: int) -> bool:
        """Returns True if a future tick lies in its own pause, or in that of its workflow."""
        return any(until is None or tick < until for until in self.pause_ends())


class EventView(Struct, frozen=True, kw_only=True):
    revision: int
    at: int
    #: Tag of the event, for example `task.ready`.
    kind: str
    #: The event as JSON, with its tag in `type`.
    data: bytes


def describe_elements(found: ElementCounts) -> str:
    """Describes the progress of a task with `map`: `8,123 of 100,000 done, 8 open, 2 failed`."""
    text = f"{found.done:,} of {found.total:,} done, {found.open} open"
    if found.failed:
        text += f", {found.failed:,} failed"
    return f"{text}; at most {found.places} at once"
