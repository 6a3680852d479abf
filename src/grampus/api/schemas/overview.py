"""Bodies of the route for the overview."""

from __future__ import annotations

from pydantic import Field

from grampus.api.schemas.base import Answer, RunIdText, Time
from grampus.api.schemas.dates import DateCounts
from grampus.api.schemas.health import ConditionAnswer
from grampus.api.schemas.runs.runs import RunAnswer
from grampus.domain.run import RunState
from grampus.ledger.runs.queries.jobs import MAX_JOBS_OF_USER
from grampus.ledger.runs.queries.overview.overview import (
    MAX_HISTORY,
    MAX_IN_A_ROW,
    MAX_LISTED,
    MAX_RUNS,
    MAX_WORKFLOWS,
)


class RunBrief(Answer):
    """The fields of a run that a chart needs."""

    id: RunIdText
    seq: int = Field(description="Number that increases with every submitted run.")
    workflow: str
    state: RunState
    created: Time
    started: Time | None
    ended: Time | None
    trial: bool = Field(description="True if the definition of the run was not published.")


class FailingAnswer(Answer):
    """A workflow is failing if the last run of its newest finished date has failed. Cancelled runs
    and trials do not count."""

    run: RunAnswer = Field(description="The failed run of that date.")
    since: Time = Field(description="When the first run since the last success failed.")
    in_a_row: int = Field(
        description=f"Number of failed runs since the last success, at most {MAX_IN_A_ROW}."
    )
    newest_version: int = Field(description="If it is newer than the run's, it may have the fix.")


class WorkflowSummaryAnswer(Answer):
    name: str
    paused: bool
    newest: RunBrief | None = Field(description="The newest run; null if there is none.")
    failing: FailingAnswer | None = Field(description="Null if it is not failing.")
    history: list[RunBrief] = Field(description=f"The newest {MAX_HISTORY} runs, newest first.")
    tags: list[str]
    owners: list[str]


class RunSelectionAnswer(Answer):
    count: int = Field(description="Number of all these runs.")
    runs: list[RunAnswer] = Field(description=f"The oldest {MAX_LISTED} of them, oldest first.")


class NextTickAnswer(Answer):
    name: str = Field(description="Name of the workflow.", examples=["hello"])
    tick: Time
    local: str = Field(
        description="`tick` in the time zone of the schedule.",
        examples=["2026-11-21T06:00:00+01:00"],
    )


class FailedBackfillAnswer(Answer):
    id: str
    workflow: str
    dates: int = Field(description="How many of its dates are still failed, at most 1,000.")
    own_dates: int = Field(
        description="How many of those belong to neither a newer backfill in this list nor the"
        " workflow's failing run. Adding these up counts each date once."
    )


class OverviewAnswer(Answer):
    revision: int = Field(description="Revision of the ledger that this response describes.")
    runs: list[RunBrief] = Field(
        description=f"The newest {MAX_RUNS} runs of all workflows, newest first."
    )
    workflows: list[WorkflowSummaryAnswer] = Field(
        description=f"At most {MAX_WORKFLOWS} workflows: first those that fail, the newest failure "
        "before older ones, then the others by name."
    )
    more: int = Field(description="Number of workflows that are left out.")
    running: RunSelectionAnswer = Field(description="Runs of which a task is running.")
    waiting: RunSelectionAnswer = Field(
        description="Runs that are queued, or of which no task is running although one could: it "
        "waits for a worker, for its next try, or for the end of a pause."
    )
    next: list[NextTickAnswer] = Field(
        description=f"The next ticks of at most {MAX_LISTED} schedules that are not paused."
    )
    jobs: list[RunAnswer] = Field(
        description=f"Recent jobs, newest first: at most {MAX_JOBS_OF_USER} of each person."
    )
    held: int = Field(description="Number of runs and backfills that are held after a restore.")
    conditions: list[ConditionAnswer] = Field(
        description="As in `GET /api/v1/health`, which is also current without a leader."
    )
    failed_backfills: list[FailedBackfillAnswer] = Field(
        default=[], description="Backfills that have ended or are paused with failures."
    )
    failed_runs: list[RunAnswer] = Field(
        default=[],
        description="Runs that have failed within a day, and are the last with their params."
        " Runs of a schedule's dates, sub-runs and those in `workflows` are left out.",
    )
    outdated: dict[str, int] = Field(
        default={}, description="The number of outdated dates of each schedule that has any."
    )
    to_repair: dict[str, DateCounts] = Field(
        default={},
        description="The failed, missing and outdated dates of each schedule that has any, apart"
        " from those that somebody has paused, excluded or cancelled.",
    )
