"""Defines the answers about runs: their start, their state, their events, and why they wait."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from msgspec import Struct, field

from grampus.domain.run import FINAL_RUN, RunState, TaskState
from grampus.sdk.answers.datasets import DatasetUse


class Started(Struct, frozen=True, kw_only=True):
    """A run that was started.

    `created`: False if an earlier request with the same key or id has created the run.
    """

    id: str
    created: bool = True


class Failure(Struct, frozen=True, kw_only=True):
    """The first task of a run that failed.

    `task`: name of the task.
    `attempt`: number of its last attempt.
    `tries`: number of attempts that failed in the present round of the run.
    `exit`: exit code; the negative number of the signal if one ended the process.
    `error`: why it failed, at most 500 characters.
    `more`: number of other tasks that failed.
    `call`: the call that made a dynamic run fail, if one did.
    `worker`: where it failed, or "" on a single node.
    """

    task: str
    attempt: int = 0
    tries: int = 0
    exit: int | None = None
    error: str = ""
    more: int = 0
    call: str = ""
    worker: str = ""


class RunWarning(Struct, frozen=True, kw_only=True):
    """Something that a run lost, replaced or skipped.

    `task`, `attempt`: where it first happened; "" and 0 if it concerns the whole run.
    `count`: how many attempts of the task or its elements had this warning.
    """

    text: str
    task: str = ""
    attempt: int = 0
    count: int = 1


class DagRun(Struct, frozen=True, kw_only=True):
    """The run id and the dates that the tasks of an Airflow DAG see."""

    run_id: str
    logical_date: datetime | None = None
    data_interval_start: datetime | None = None
    data_interval_end: datetime | None = None


class JobInfo(Struct, frozen=True, kw_only=True):
    """The `command` of a job, and `by` whom it was submitted."""

    command: str
    by: str = ""


class Run(Struct, frozen=True, kw_only=True):
    """A run of a workflow.

    `workflow`, `version`: name and version of the workflow.
    `state`: such as `QUEUED`, `RUNNING`, `SUCCEEDED` or `FAILED`.
    `reason`: why it is queued, or why it failed.
    `tick`: for which time the run was planned. Without a schedule, when it was started.
    `tasks`, `counts`: number of tasks in all, and by state.
    `seq`: number of the run in the order of creation.
    `trial`: whether it runs a definition that was not applied.
    `failure`: the task that failed first in the present round, or None. Servers before this field
        was added do not send it.
    `deadline`: when somebody is told that it is late, if it has a deadline and has not ended.
    `late`: why it was late, or "".
    `backfill`: id of the backfill to which it belongs, or "".
    `parent`, `parent_task`: the run and the task that started this one; None and "" for others.
    `cleaning`: while it is CANCELLING, the tasks that still clean up.
    `tick_local`: the tick in the time zone of the run; None if it is the time of its creation.
    `warnings`: what it lost, replaced or skipped, even if it succeeded.
    `replaced_by`: the ID of the rerun that has taken its place, or None.
    `dag_run`: Airflow's run id and dates, if the workflow is a DAG.
    `job`: its command and owner, if the run is a job.
    `datasets`: the versions that its tasks read and wrote. Lists of runs leave them out.
    `why_unshared`: why `reuse: run` is off for its workflow, or "".
    `private_datasets`: whether those tasks write a trial's copies instead of the real datasets.
    `has_drafts`: whether it is atomic, and has unpublished writes.
    `undone_writes`: whether a writer's attempt didn't succeed, so that its folder was undone.
    `outdated`: why its date is outdated, or "". Lists of runs leave it out.
    `team`: the team whose home its tasks get, or "" without isolation. Lists leave it out too.
    """

    id: str
    workflow: str
    version: int
    state: RunState
    reason: str = ""
    params: dict[str, Any] = field(default_factory=dict)
    priority: int = 0
    tick: datetime
    created: datetime
    started: datetime | None = None
    ended: datetime | None = None
    tasks: int = 0
    counts: dict[str, int] = field(default_factory=dict)
    seq: int = 0
    trial: bool = False
    failure: Failure | None = None
    deadline: datetime | None = None
    late: str = ""
    backfill: str = ""
    parent: str | None = None
    parent_task: str = ""
    cleaning: tuple[str, ...] = ()
    tick_local: datetime | None = None
    warnings: tuple[RunWarning, ...] = ()
    replaced_by: str | None = None
    dag_run: DagRun | None = None
    job: JobInfo | None = None
    datasets: tuple[DatasetUse, ...] = ()
    private_datasets: bool = False
    why_unshared: str = ""
    has_drafts: bool = False
    undone_writes: bool = False
    outdated: str = ""
    team: str = ""

    @property
    def final(self) -> bool:
        """True when the run has ended."""
        return self.state in FINAL_RUN


class BatchProblem(Struct, frozen=True, kw_only=True):
    """Why one run of a batch was not started."""

    type: str
    detail: str


class Submitted(Struct, frozen=True, kw_only=True):
    """The result for one run of `Client.submit_many`.

    `created`: False if the run was not started, or if an earlier request with the same id has
        created it.
    `problem`: why the run was not started; None if it was.
    """

    id: str
    created: bool = False
    problem: BatchProblem | None = None


class Retried(Struct, frozen=True, kw_only=True):
    """The result of a retry of a run: a new round has begun, or waits in the queue.

    `round`: number of the round, from 1 for the first execution.
    `tasks`: names of the tasks that run again.
    `warnings`: names a later run of its date or group, whose data it may replace.
    """

    id: str
    round: int
    tasks: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


class RunsChanged(Struct, frozen=True, kw_only=True):
    """The runs that were cancelled or deleted by filters, or that would be.

    `count`: their number.
    `workflows`: the names of their workflows.
    `skipped`: how many others matched but were refused, for example because they had just ended.
    `reason`: why the first of those was refused.
    """

    count: int = 0
    workflows: tuple[str, ...] = ()
    skipped: int = 0
    reason: str = ""


class StoryLine(Struct, frozen=True, kw_only=True):
    """One event of a run, described for people.

    `since`: milliseconds since the previous line.
    `type`: as in `RunEvent`.
    `took`: duration of what has ended, in ms.
    `text`: the description, as one sentence.
    """

    revision: int
    at: datetime
    since: int | None = None
    type: str
    task: str = ""
    attempt: int = 0
    state: str = ""
    took: int | None = None
    text: str


class RunEvent(Struct, frozen=True, kw_only=True):
    """One event of a run. Which fields are set depends on `type`.

    `type`: such as `run.started`, `attempt.started` or `task.finished`.
    `revision`: a number that increases from event to event, over all runs.
    `state`: the new state of the run, the task or the attempt, depending on `type`.
    `because`: which rule lets a task start, such as "load FAILED"; "" if all before it succeeded.
    `ended`: when a task ended, if that was reported with a delay.
    `took`: duration of an attempt that has ended, in ms, if its worker has reported it.
    `question`: the text with which an approval asks.
    """

    type: str
    revision: int
    at: datetime
    run: str = ""
    task: str = ""
    index: int = 0
    attempt: int = 0
    worker: str = ""
    state: str = ""
    reason: str = ""
    exit: int | None = None
    error: str = ""
    due: datetime | int | None = None
    by: str = ""
    because: str = ""
    ended: datetime | None = None
    took: int | None = None
    question: str = ""


class UserAction(Struct, frozen=True, kw_only=True):
    """What you can do about a wait.

    `kind`: such as `declare-lost`. Later versions may add kinds.
    `subject`, `task`: the run and its task, if it applies to them.
    """

    kind: str
    subject: str = ""
    task: str = ""


class Reason(Struct, frozen=True, kw_only=True):
    """Why a run or a task waits.

    `code`: for programs: it stays the same in later versions.
    `text`: for people.
    `until`, `since`: until when at the latest, and since when, if that is known.
    `names`: the tasks, workers, groups or runs that the text names.
    `action`: what you can do about it, or None.
    """

    code: str
    text: str
    until: datetime | None = None
    since: datetime | None = None
    names: tuple[str, ...] = ()
    action: UserAction | None = None


class TaskExplanation(Struct, frozen=True, kw_only=True):
    """Why a task does not continue.

    `reasons`: the decisive reason comes first.
    `written`: bytes that its running attempt has written so far; None when unknown.
    """

    task: str
    state: TaskState
    reasons: tuple[Reason, ...] = ()
    written: int | None = None


class Explanation(Struct, frozen=True, kw_only=True):
    """Why a run does not continue, or some of its tasks.

    `reasons`: reasons that concern the run as a whole.
    `tasks_left`: number of further tasks that have not ended.
    """

    run: str
    workflow: str
    state: RunState
    reasons: tuple[Reason, ...] = ()
    tasks: tuple[TaskExplanation, ...] = ()
    tasks_left: int = 0
