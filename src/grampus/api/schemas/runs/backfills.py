"""Bodies of the routes for backfills."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, Request, Time
from grampus.api.schemas.runs.reruns import DependentRun, RerunStepAnswer
from grampus.domain.reruns.selection import MAX_SELECTION
from grampus.ledger.backfills.apply import MAX_PARALLEL, MAX_TICKS
from grampus.ledger.backfills.repairs import Action

BackfillId = Annotated[str, Field(pattern="^bf-[a-z2-7]{12}$", examples=["bf-k3v7x2m4q7ab"])]
Only = Literal["missing", "failed", "all", "outdated"]
_ONLY = (
    "Which planned ticks get a run: `missing`: those that have not succeeded and have no live run;"
    " `failed`: only those whose runs failed; `all`: every one; `outdated`: it is a repair,"
    " which runs each failed, missing or outdated date once its inputs are done."
)


class BackfillRequest(Request):
    """Runs a workflow for planned ticks of the past."""

    workflow: str = Field(
        min_length=1,
        max_length=129,
        description="A workflow with a schedule, or one of several schedules: `load/eu`.",
        examples=["load"],
    )
    first: str | None = Field(
        default=None,
        max_length=64,
        description="Where the planned ticks begin: a date or a time in the time zone of the"
        " schedule. Required, except with `only: outdated`.",
        examples=["2026-01-01"],
    )
    last: str | None = Field(
        default=None,
        max_length=64,
        description="Where they end; a date includes that day. Default: now.",
        examples=["2026-01-31"],
    )
    params: dict[str, Any] = Field(
        default_factory=dict, description="Values of params by name, the same for each run."
    )
    version: int | None = Field(
        default=None, ge=1, le=2**31, description="Version to run. Default: the newest."
    )
    only: Only = Field(default="missing", description=_ONLY)
    max_parallel: int = Field(
        default=1, ge=1, le=MAX_PARALLEL, description="How many runs are active at once."
    )
    max_failed: int = Field(
        default=10, ge=1, le=MAX_TICKS, description="After so many failures it pauses itself."
    )
    reverse: bool = Field(
        default=False,
        description="Run the newest tick first. `first` is still the older end. Refused for a"
        " workflow that waits for its own earlier ticks.",
    )
    tasks: list[Annotated[str, Field(pattern=r"^\w[^+]*$", max_length=MAX_SELECTION)]] = Field(
        default_factory=list,
        max_length=1_000,
        description="Repair each tick's run: rerun these tasks, their downstream and whatever"
        " didn't succeed. `missing` then skips the ticks that this version has already repaired.",
    )
    from_failure: bool = Field(
        default=False,
        description="Repair the runs that didn't succeed, without selecting any `tasks`.",
    )
    without_run: Literal["stop", "skip", "run"] = Field(
        default="stop",
        description="In a repair, if a tick has no run: refuse, skip it, or run every task."
        " Followers without a run start only with `run`.",
    )
    dependents: bool = Field(
        default=False,
        description="Also rerun what depends on these dates, including later dates of this"
        " workflow. With `tasks`, each workflow gets a backfill. A plain backfill is followed by a"
        " repair, whose `cause` it is.",
    )
    confirmed: bool = Field(
        default=False, description="Answers the `question` of a repair's preview with yes."
    )
    id: BackfillId | None = Field(
        default=None,
        description="Chosen by the client, so that the request can be repeated.",
    )

    @property
    def is_repair(self) -> bool:
        return bool(self.tasks) or self.from_failure


class AcceptRequest(Request):
    """Marks outdated dates as current, or missing ones as done elsewhere."""

    workflow: str = Field(
        min_length=1, max_length=129, description="A workflow, or one of its schedules: `load/eu`."
    )
    first: str | None = Field(default=None, max_length=64, description="Only from this date on.")
    last: str | None = Field(default=None, max_length=64, description="Only up to this date.")
    dependents: bool = Field(default=False, description="Also the dates of workflows downstream.")
    dry_run: bool = Field(default=False, description="Only list the dates.")
    only: Literal["outdated", "missing"] = Field(
        default="outdated",
        description="`missing` marks the dates that haven't succeeded here, and needs `first`.",
    )


class DateAnswer(Answer):
    """A tick in the plan of a backfill."""

    schedule: str = Field(description="A workflow, or the full name of one of its schedules.")
    tick: str = Field(description="In the time zone of the schedule.")
    cause: str = Field(examples=["used load of 2026-12-02 02:00, which ran again"])
    tasks: list[str] = Field(
        default=[], description="It runs from these. If empty, every task runs."
    )


class RepairGroup(Answer):
    """Ticks that a repair treats alike."""

    action: Action = Field(
        description="`wait`: the run is repaired once it has ended. `whole`: every task runs."
        " `stop`: these ticks keep the backfill from starting."
    )
    reason: str
    count: int
    ticks: list[str] = Field(description="The first ten, in the time zone of the schedule.")
    last: str
    steps: list[RerunStepAnswer]
    add: list[str] = Field(description="Select these too, to remove the obstacle.")


class BackfillPreview(Answer):
    """What a backfill would do now."""

    workflow: str
    version: int
    ticks: int = Field(description="Number of planned ticks.")
    runs: int = Field(description="How many of them get a run.")
    first: str = Field(
        description="The first planned tick, in the time zone of the schedule.",
        examples=["2026-01-01T06:00:00+01:00"],
    )
    last: str = Field(description="The last one.")
    groups: list[RepairGroup] = Field(default=[], description="The plan, with `tasks`.")
    obstacle: str | None = Field(default=None, description="Why the repair can't start.")
    dependents: list[DependentRun] = Field(default=[], description="Those that you may see.")
    dates: list[DateAnswer] = Field(default=[], description="The plan, with `only: outdated`.")
    without_run: list[DateAnswer] = Field(
        default=[],
        description="Followers that have no run, and get none without `without_run: run`.",
    )
    notes: list[str] = Field(default=[], description="What you should know before it starts.")
    question: str | None = Field(
        default=None, description="Why the repair only starts if you set `confirmed`."
    )


class BackfillStarted(Answer):
    id: BackfillId
    created: bool = Field(
        description="False if the same backfill was started before and has not ended."
    )
    warnings: list[str] = Field(
        default=[], description="What it won't mark as outdated. The preview has this in `notes`."
    )


State = Literal["RUNNING", "PAUSED", "SUCCEEDED", "FAILED", "CANCELLED"]


class BackfillState(Answer):
    id: BackfillId
    state: State


class BackfillAnswer(Answer):
    id: BackfillId
    seq: int = Field(description="Number that increases with every backfill.")
    workflow: str
    schedule: str = Field(
        description="`workflow`, or the full name of one of its schedules.", examples=["load/eu"]
    )
    version: int
    state: State = Field(description="`FAILED` if it has ended and a tick has not succeeded.")
    reason: str = Field(
        description="Why its next run waits, or why it is paused or cancelled.",
        examples=["run k3v7x2m4q7ab is queued and comes first"],
    )
    only: Only = Field(description=_ONLY)
    params: dict[str, Any]
    first: str = Field(
        description="The first planned tick, in the time zone of the schedule.",
        examples=["2026-01-01T06:00:00+01:00"],
    )
    last: str = Field(description="The last one.")
    next: str | None = Field(description="The next tick; null if all are decided.")
    ticks: int = Field(description="Number of planned ticks.")
    passed: int = Field(description="Ticks that needed no run.")
    active: int = Field(description="Runs that have not ended.")
    succeeded: int
    failed: int
    cancelled: int
    max_parallel: int
    max_failed: int
    reverse: bool = Field(default=False, description="True if the newest tick comes first.")
    tasks: list[str] = Field(default=[], description="The tasks that it repairs, if any.")
    from_failure: bool = Field(default=False, description="It only repairs what didn't succeed.")
    without_run: str = "stop"
    dependents: bool = False
    cause: str = Field(default="", description="The backfill or run whose dependents it reruns.")
    by: str
    created: Time
    ended: Time | None


class FailedTick(Answer):
    """A tick whose run has failed or was cancelled."""

    tick: str = Field(description="In the time zone of the schedule.")
    run: str | None = Field(description="ID of the run; null if none could be created.")
    state: Literal["FAILED", "CANCELLED"]
    reason: str


class RepairDate(Answer):
    """A date that a repair has run, or has yet to run."""

    schedule: str = Field(description="A workflow, or the full name of one of its schedules.")
    tick: str = Field(description="In the time zone of the schedule.")
    state: Literal["WAITING", "RUNNING", "SUCCEEDED", "FAILED", "CANCELLED"]
    run: str | None = Field(description="The newest run that the repair has started for it.")
    cause: str = Field(description="Why it runs, or why it hasn't succeeded.")


class BackfillDetails(BackfillAnswer):
    failures: list[FailedTick] = Field(description="The first ticks that have not succeeded.")
    outdated: int = Field(
        default=0, description="Once it has ended: how many dates its runs have left outdated."
    )
    dates: list[RepairDate] = Field(
        default=[], description="The plan and progress of a repair, up to 1,000 dates."
    )
    left_behind: dict[str, int] = Field(
        default={},
        description="Once it has ended: each follower that has no run for some of its newest 1,000"
        " dates, with their number.",
    )


class BackfillPage(Answer):
    """Backfills, newest first."""

    items: list[BackfillAnswer]
    next: str | None = Field(
        description="Value of `cursor` for the next page; null on the last page."
    )
