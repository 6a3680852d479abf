"""Bodies of the routes for runs."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import Field

from grampus.api.schemas.base import Answer, Request, RunIdText, Time
from grampus.api.schemas.checkout import CheckoutRequest
from grampus.api.schemas.datasets import DatasetUseAnswer
from grampus.api.schemas.problems import ProblemDocument
from grampus.domain.reruns.selection import MAX_SELECTION, Selection
from grampus.domain.run import RunState

PRIORITY = 1000
#: Maximum number of runs in one batch.
BATCH = 500


TickText = Annotated[
    str,
    Field(
        max_length=40,
        description="The tick of the run: a time, or the date of a single planned tick, in the time"
        " zone of the schedule. Without it, the run has the time of its start.",
        examples=["2026-11-21", "2026-11-21T03:00"],
    ),
]


class RunRequest(Request):
    """Starts a run of a workflow."""

    workflow: str = Field(min_length=1, max_length=64, examples=["hello"])
    params: dict[str, Any] = Field(
        default_factory=dict,
        description="Values of params by name. Other params get their default.",
    )
    version: int | None = Field(
        default=None, ge=1, le=2**31, description="Version to run. Default: the newest."
    )
    priority: int = Field(
        default=0, ge=-PRIORITY, le=PRIORITY, description="Runs with a higher priority start first."
    )
    tick: TickText | None = None
    id: RunIdText | None = Field(
        default=None,
        description="ID of the run, chosen by the client, so that the request can be repeated "
        "safely. Not allowed together with `Idempotency-Key`. Without both, the server chooses"
        " one.",
    )


class LikeOptions(Request):
    """What a new run takes from an earlier one."""

    like: RunIdText | None = Field(
        default=None,
        description="An earlier run of the workflow. Params that are not given have the values of"
        " that run; those that had their default get the default for the new tick.",
    )
    first: str | None = Field(
        default=None,
        alias="from",
        min_length=1,
        max_length=MAX_SELECTION,
        description="The tasks to run again, with everything downstream, separated by commas. Each"
        " can be an element or call such as `fit.3`, or a path such as `etl/load`. Needs `like`:"
        " the new run has that run's tick, and reuses its other results.",
    )
    unfinished: bool = Field(
        default=False,
        description="With `like`: also run whatever didn't succeed there. `from` is then optional.",
    )
    keep_results: bool = Field(
        default=False,
        description="Reuse earlier results even if they depend on a param that has changed, or with"
        " `unfinished`, if their task's code has changed. Otherwise such a request is a conflict.",
    )
    resume: bool = Field(
        default=False,
        description="Like `unfinished`, but the tasks in `from` also continue from a copy of their"
        " checkpoints. It is a conflict if no task has any.",
    )
    fresh: bool = Field(
        default=False, description="Run tasks with `cache` too, and replace their cached results."
    )

    @property
    def reuses(self) -> bool:
        """True if the new run takes results from the run in `like`."""
        return self.first is not None or self.unfinished or self.resume

    @property
    def selection(self) -> Selection:
        names = Selection.parse(self.first or "").names
        return Selection(names, self.unfinished or self.resume, self.keep_results, self.resume)


class StartRequest(LikeOptions, RunRequest):
    """Starts a run of a workflow, from its beginning or from one of its tasks on."""

    dependents: bool = Field(
        default=False,
        description="Also rerun the runs of other workflows that waited for the repaired ones or"
        " started after them. Each of these workflows gets a backfill.",
    )


class TrialRequest(LikeOptions):
    """Runs a definition without publishing it."""

    definition: dict[str, Any] = Field(
        description="As in `WorkflowRequest`. If it has a bundle, store the bundle first."
    )
    callees: list[dict[str, Any]] = Field(
        default_factory=list,
        max_length=1_000,
        description="Definitions of the workflows that it calls as functions, to try with it. You"
        " need the author role on each.",
    )
    checkouts: dict[str, CheckoutRequest] = Field(
        default_factory=dict,
        max_length=1_001,
        description="The git checkout that each of these definitions comes from, by workflow name.",
    )
    params: dict[str, Any] = Field(
        default_factory=dict,
        description="Values of params by name. Other params get their default.",
    )
    priority: int = Field(
        default=0, ge=-PRIORITY, le=PRIORITY, description="Runs with a higher priority start first."
    )
    tick: TickText | None = None
    id: RunIdText | None = Field(default=None, description="ID of the run, as in `RunRequest`.")
    project: str | None = Field(
        default=None,
        max_length=64,
        description="The project from whose folder a job is submitted, so that it can write that"
        " project's datasets.",
    )


class RunAccepted(Answer):
    id: RunIdText
    created: bool = Field(description="False if an earlier identical request has started this run.")


class BatchRequest(Request):
    """Starts several runs, of one or more workflows."""

    items: list[RunRequest] = Field(min_length=1, max_length=BATCH)


class BatchItem(Answer):
    id: RunIdText
    created: bool = Field(
        description="False if there was a problem, or if the run already existed."
    )
    problem: ProblemDocument | None = Field(
        description="Why this run was not started; null if it was."
    )


class BatchAccepted(Answer):
    """Results in the order of the request."""

    items: list[BatchItem]


class FailureAnswer(Answer):
    """The first failed task of a run."""

    task: str
    attempt: int = Field(description="Number of its last attempt.")
    tries: int = Field(
        description="Number of attempts that failed in this round. Attempts that were lost do not"
        " count."
    )
    exit: int | None = Field(
        description="Exit code; the negative number of the signal if a signal ended the process."
    )
    error: str = Field(
        description="Why the task failed, at most 500 characters.",
        examples=["ValueError: no rows"],
    )
    more: int = Field(description="Number of other failed tasks.")
    call: str = Field(description="The call that made a dynamic run fail, if one did.")
    worker: str = Field(default="", description="Where it failed. Empty on a single node.")


class RunWarningAnswer(Answer):
    """Something that a run lost, replaced or skipped."""

    task: str = Field(description="The first task or element with it; empty for the whole run.")
    attempt: int = Field(description="The first attempt with it; 0 if it concerns no attempt.")
    text: str
    count: int = Field(description="How many attempts of the task or its elements had it.")


class DagRunAnswer(Answer):
    """What the tasks of an Airflow DAG know about their run."""

    run_id: str = Field(examples=["scheduled__2026-03-01T06:00:00+00:00"])
    logical_date: Time | None = Field(description="Null if the run has none.")
    data_interval_start: Time | None
    data_interval_end: Time | None


class JobAnswer(Answer):
    command: str = Field(examples=["python train.py --lr 3e-5"])
    by: str = Field(description="Who submitted it; empty if that isn't known.")


class RunAnswer(Answer):
    id: RunIdText
    seq: int = Field(description="Number that increases with every submitted run.")
    workflow: str
    version: int
    state: RunState
    reason: str = Field(
        description="Why the run is queued, or why it failed.",
        examples=["check failed after 3 tries: ValueError: no rows"],
    )
    params: dict[str, Any]
    priority: int
    tick: Time
    tick_local: str | None = Field(
        description="The tick in the time zone of the run. Null if the tick is the time at which"
        " the run was created, and in the overview.",
        examples=["2026-11-21T02:00:00+13:00"],
    )
    created: Time
    started: Time | None
    ended: Time | None
    tasks: int = Field(description="Number of tasks.")
    counts: dict[str, int] = Field(
        description="Number of tasks by state. States without tasks are absent.",
        examples=[{"SUCCEEDED": 11, "RUNNING": 1}],
    )
    failure: FailureAnswer | None = Field(
        description="The task that failed first in the present round; null if none has failed."
    )
    trial: bool = Field(description="True if the definition of the run was not published.")
    deadline: Time | None = Field(
        description="Time at which the alert `late` is raised; null if the run has ended or has no"
        " deadline."
    )
    late: str = Field(
        description="Why the run was late; empty if it was not.",
        examples=["not done by 06:30: RUNNING since 05:12, at load"],
    )
    backfill: str = Field(
        description="ID of the backfill to which the run belongs; empty if there is none.",
        examples=["bf-k3v7x2m4q7ab"],
    )
    parent: str | None = Field(
        description="ID of the run whose task has started this one; null for other runs.",
    )
    parent_task: str = Field(description="Name of that task.", examples=["clean"])
    cleaning: list[str] = Field(
        description="Tasks that still clean up, while the run is CANCELLING; else empty."
    )
    warnings: list[RunWarningAnswer] = Field(description="Oldest first.")
    replaced_by: str | None = Field(
        description="ID of the newest rerun that has taken the place of this run, or null."
    )
    dag_run: DagRunAnswer | None = Field(description="Null unless the workflow is an Airflow DAG.")
    job: JobAnswer | None = Field(
        description="Null unless `grampus submit`, `model score` or `model update` started it."
    )


class RunDetails(RunAnswer):
    by: str = Field(description="The user who started it; empty if there is none.")
    event: int | None = Field(description="The published event that started it, or null.")
    topic: str = Field(description="The topic of that event.")
    is_replica: bool = Field(description="True for a replica of a service, and for a kernel.")
    may_have_models: bool = Field(
        description="False if `GET /lineage` has no model versions from this run to show you."
    )
    datasets: list[DatasetUseAnswer] = Field(
        description="The versions that its tasks read and wrote, in that order; at most 1,000."
    )
    private_datasets: bool = Field(
        description="True if its tasks write a trial's private copies instead of the real datasets."
    )
    why_unshared: str = Field(description="Why `reuse: run` is off for its workflow; or empty.")
    has_drafts: bool = Field(description="True if it is atomic, and has unpublished writes.")
    undone_writes: bool = Field(
        description="True if an attempt that wrote a dataset didn't succeed. Only that folder was"
        " undone, so a retry can repeat its writes to other systems."
    )
    outdated: str = Field(description="Why the date of a finished run is outdated; else empty.")
    team: str = Field(description="The team whose home its tasks get; empty without isolation.")


class RunPage(Answer):
    """Runs, newest first."""

    items: list[RunAnswer]
    next: str | None = Field(
        description="Value of `cursor` for the next page; null on the last page."
    )


class RunStateAnswer(Answer):
    id: RunIdText
    state: RunState


class RunsChanged(Answer):
    count: int = Field(description="How many runs were changed. In a dry run: how many match.")
    workflows: list[str] = Field(description="The workflows of the runs that match.")
    skipped: int = Field(description="How many were refused, as when a run has just ended.")
    reason: str = Field(description="Why the first of those was refused, or empty.")
    first: str | None = Field(
        description="A cursor for this page. After a dry run, begin with it to leave out the runs"
        " that were created since."
    )
    next: str | None = Field(description="The cursor for the next page, or null after the last.")


class RetryAnswer(Answer):
    id: RunIdText
    round: int = Field(
        description="Number of the round. The first is 1, and each retry adds one.", examples=[2]
    )
    tasks: list[str] = Field(description="Tasks that run again, in the order of their declaration.")
    warnings: list[str] = Field(
        default=[], description="Names a later run of its date or group, whose data it may replace."
    )
