"""Converts views of the ledger into the bodies of answers, and these bodies into HTTP responses."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, overload
from zoneinfo import ZoneInfo

import msgspec
from fastapi import Response

from grampus.api.backend import Backend, WorkerLoad
from grampus.api.schemas.base import EPOCH, Answer, time_text
from grampus.api.schemas.overview import RunBrief
from grampus.api.schemas.room import ResourcesAnswer
from grampus.api.schemas.runs.outcomes import outcome_fields
from grampus.api.schemas.runs.runs import (
    DagRunAnswer,
    FailureAnswer,
    JobAnswer,
    RunAnswer,
    RunWarningAnswer,
)
from grampus.api.schemas.runs.tasks import AttemptAnswer, ElementCountsAnswer, TaskAnswer
from grampus.api.schemas.workers import WorkerAnswer
from grampus.api.schemas.workflows.sources import OriginAnswer
from grampus.api.schemas.workflows.workflows import WorkflowAnswer
from grampus.domain.airflow.dates import Dates, to_ms
from grampus.domain.cluster.lease import KEEP
from grampus.domain.definition.polling import is_between_looks
from grampus.domain.run import RunState
from grampus.domain.schedules.schedule import is_time_zone
from grampus.domain.secrets.named_values import hide_values
from grampus.domain.secrets.url_passwords import hide_passwords
from grampus.domain.training.job_command import name_flags
from grampus.domain.training.job_files import JOB_TASK
from grampus.domain.workflow import Workflow
from grampus.ledger.airflow.run_dates import may_be_dag_run, read_dag_dates
from grampus.ledger.deployments.queries import OriginView
from grampus.ledger.runs.queries.windows import read_tick_zones
from grampus.ledger.runs.views import (
    AttemptView,
    RunBriefView,
    RunView,
    TaskColumnsView,
    TaskView,
    WorkerView,
    WorkflowView,
    describe_failure,
)


@overload
def local_text(ms: int, tz: str) -> str: ...
@overload
def local_text(ms: int | None, tz: str) -> str | None: ...
def local_text(ms: int | None, tz: str) -> str | None:
    """Formats wall milliseconds as local time of the zone, with its offset. If this machine does
    not know the zone, the time is in UTC, so that one schedule does not make a list fail."""
    if ms is None:
        return None
    zone = ZoneInfo(tz) if is_time_zone(tz) else UTC
    when = (EPOCH + timedelta(milliseconds=ms)).astimezone(zone)
    return when.isoformat(timespec="milliseconds" if ms % 1000 else "seconds")


def respond(
    answer: Answer, status: int = 200, headers: Mapping[str, str] | None = None
) -> Response:
    """Returns `answer` as a JSON response."""
    content = answer.model_dump_json()
    return Response(content, status, headers=headers, media_type="application/json")


def definition_fields(workflow: Workflow, passwords: bool = False) -> dict[str, Any]:
    """Returns a definition for an answer. It contains passwords in URLs, and values whose names
    show that they are secret, only if `passwords` is True."""
    fields: dict[str, Any] = msgspec.to_builtins(workflow)
    return fields if passwords else hide_values(hide_passwords(fields))


def workflow_answer(
    view: WorkflowView,
    passwords: bool = False,
    origin: OriginView | None = None,
    *,
    with_tasks: bool = True,
) -> WorkflowAnswer:
    shown = view.definition if with_tasks else msgspec.structs.replace(view.definition, tasks=())
    definition = definition_fields(shown, passwords)
    if not with_tasks:
        del definition["tasks"]
    definition.pop("is_job", None)  # Released clients would refuse it, and none needs it.
    return WorkflowAnswer.of(
        view,
        definition=definition,
        origin=origin_answer(origin),
        outdated=0,
        failing=False,
        task_count=len(view.definition.tasks),
    )


def origin_answer(view: OriginView | None) -> OriginAnswer | None:
    return None if view is None else OriginAnswer.of(view)


def run_answer(view: RunView, tz: str | None = None, dates: Dates | None = None) -> RunAnswer:
    """`tz` is the time zone of its tick, and `dates` are Airflow's, if the answer shows them."""
    failure, reason = view.failure, view.reason
    if failure is not None and view.job is not None and failure.task == JOB_TASK:
        failure = msgspec.structs.replace(failure, error=name_flags(failure.error))
    if failure is not None and view.state == RunState.FAILED and not reason:
        reason = describe_failure(failure)
    return RunAnswer.of(
        view,
        reason=reason,
        params=hide_passwords(view.params),
        tick_local=None if tz is None else local_text(view.tick, tz),
        failure=None if failure is None else FailureAnswer(**msgspec.structs.asdict(failure)),
        parent=None if view.owner is None else view.owner.run,
        parent_task="" if view.owner is None else view.owner.task,
        warnings=[RunWarningAnswer.of(each) for each in view.warnings],
        dag_run=None if dates is None else _dag_run_answer(dates),
        job=None if view.job is None else JobAnswer.of(view.job),
    )


def _dag_run_answer(dates: Dates) -> DagRunAnswer:
    def text(when: datetime | None) -> str | None:
        return None if when is None else time_text(to_ms(when))

    return DagRunAnswer(
        run_id=dates.run_id,
        logical_date=text(dates.logical_date),
        data_interval_start=text(dates.data_interval_start),
        data_interval_end=text(dates.data_interval_end),
    )


async def run_answers(backend: Backend, views: Sequence[RunView]) -> list[RunAnswer]:
    """Returns runs with their local ticks and Airflow's dates."""
    planned = [view for view in views if view.tick != view.created]
    zones = await backend.reads.query(read_tick_zones, planned) if planned else {}
    of_dags = list(filter(may_be_dag_run, views))
    dates = await backend.reads.query(read_dag_dates, of_dags) if of_dags else {}
    return [run_answer(view, zones.get(view.id), dates.get(view.id)) for view in views]


def run_brief(view: RunBriefView) -> RunBrief:
    return RunBrief.of(view, state=RunState(view.state), trial=bool(view.trial))


def task_answer(view: TaskView) -> TaskAnswer:
    return TaskAnswer.of(
        view,
        attempts=[attempt_answer(a) for a in view.attempts],
        members=[attempt_answer(a) for a in view.members],
        elements=None
        if view.elements is None
        else ElementCountsAnswer(**msgspec.structs.asdict(view.elements)),
        sub_run=view.sub_run or None,
        not_yet=is_between_looks(view.state, view.reason),
    )


def task_columns(view: TaskColumnsView) -> bytes:
    """Returns the JSON of `TaskColumns`. Checking 10,000 tasks with pydantic would take longer than
    reading them."""
    return msgspec.json.encode(
        {
            "version": view.version,
            "states": view.states,
            "started_ms": view.started,
            "ended_ms": view.ended,
            "tries": view.tries,
            "attempts": view.attempts,
        }
    )


def attempt_answer(view: AttemptView) -> AttemptAnswer:
    return AttemptAnswer.of(
        view,
        lease=None if view.lease == KEEP else view.lease,
        unreachable_since=time_text(view.unreachable),
        **outcome_fields(view.outcome),
    )


def worker_answer(
    view: WorkerView,
    present: Mapping[int, WorkerLoad] | None,
    resources: ResourcesAnswer | None = None,
    isolation_on: bool | None = None,
) -> WorkerAnswer:
    """Returns a worker as the API shows it. `present`: the connected workers by session, or None if
    the leader did not answer. Then the state in the ledger decides whether the worker counts as
    connected."""
    load = None if present is None else present.get(view.session)
    heard = view.state == "LIVE" and view.silent is None
    return WorkerAnswer.of(
        view,
        state="LIVE" if view.state == "LIVE" else "ENDED",
        connected=heard if present is None else load is not None,
        silent_since=time_text(view.silent),
        cpu=load.cpu if load else None,
        memory=load.memory if load else None,
        containment=load.containment if load else None,
        isolation=load.isolation if load else None,
        isolation_gap=load.isolation_gap if load else "",
        isolation_on=isolation_on,
        connection=_describe_route(load.route if load else None),
        trouble=load.trouble if load else "",
        stuck=load.stuck if load else 0,
        resources=resources,
    )


def _describe_route(route: str | None) -> str | None:
    if route is None:
        return None
    return f"through {route}" if route else "direct"
