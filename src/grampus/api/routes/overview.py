"""Route for the overview of all workflows."""

from __future__ import annotations

from functools import partial

from fastapi import Response

from grampus.api.backend import Backend
from grampus.api.dependencies import Stale, TheState, new_router, wait_until_current
from grampus.api.offloading.offload import offload
from grampus.api.problems import responses
from grampus.api.requests.ledger_tag import NOT_MODIFIED, TheTag
from grampus.api.responses import local_text, run_answers, run_brief
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.routes.health import condition_answers
from grampus.api.schemas.base import time_text
from grampus.api.schemas.dates import DateCounts
from grampus.api.schemas.health import ConditionAnswer
from grampus.api.schemas.overview import (
    FailedBackfillAnswer,
    FailingAnswer,
    NextTickAnswer,
    OverviewAnswer,
    RunSelectionAnswer,
    WorkflowSummaryAnswer,
)
from grampus.api.schemas.runs.runs import RunAnswer
from grampus.api.shared_answer import SharedAnswer
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.date_states.summary import count_states, left_behind
from grampus.ledger.dates.queries import list_failed_backfills
from grampus.ledger.restores.queries import count_held_users, list_held
from grampus.ledger.runs.queries.failed_runs import list_failed_runs
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import FailingView, OverviewView, RunSelection, WorkflowSummary

router = new_router("/api/v1", wait_until_current, tags=["runs"])

#: For how many sets of patterns an answer is kept.
MAX_KEPT = 64


@router.get(
    "/overview",
    operation_id="getOverview",
    summary="Show which workflows fail, what runs, what waits, and what comes next",
    description="For pages and monitors that poll. All clients share one response, which is at"
    " most one second old, or 20 times as old as its computation took, up to 30 s. So it can be"
    " older than a change that was already acknowledged; `revision` says what it includes.",
    response_model=OverviewAnswer,
    responses={**NOT_MODIFIED, **responses()},
)
async def get_overview(shared: TheState, rights: TheRights, stale: Stale, tag: TheTag) -> Response:
    backend, visible, kept = shared.backend, rights.visible, shared.overviews
    answer = kept[visible] = kept.pop(visible, SharedAnswer[bytes]())
    if len(kept) > MAX_KEPT:
        del kept[next(iter(kept))]
    compute = partial(offload, backend, _encode_overview, backend, rights)
    body, applied = await answer.get(backend.clock, backend.status, stale, compute)
    tag.check(applied)
    return Response(body, headers=tag.headers, media_type="application/json")


async def _encode_overview(backend: Backend, rights: Rights) -> bytes:
    visible = rights.visible
    view = await backend.reads.query(RunQueries.overview, visible)
    failed = [each.failing.run for each in view.workflows if each.failing]
    shown = {run.id for run in failed}
    others = await backend.reads.query(list_failed_runs, visible, backend.clock.now())
    others = [run for run in others if run.id not in shown]
    runs = (*failed, *others, *view.running.runs, *view.waiting.runs, *view.jobs)
    held = sum(visible.has(each.workflow) for each in await backend.reads.query(list_held))
    if visible.is_all:
        held += await backend.reads.query(count_held_users)
    answers = {each.id: each for each in await run_answers(backend, runs)}
    conditions = condition_answers(backend, rights)
    failing = {each.name: each.failing.run.tick for each in view.workflows if each.failing}
    backfills = await backend.reads.query(list_failed_backfills, visible, failing)
    counts = count_states(await backend.reads.query(left_behind))
    counts = {name: each for name, each in counts.items() if visible.has(workflow_of(name))}
    dates = {
        "failed_runs": [answers[run.id] for run in others],
        "failed_backfills": [FailedBackfillAnswer(**each._asdict()) for each in backfills],
        "outdated": {name: each["outdated"] for name, each in counts.items() if each["outdated"]},
        "to_repair": {name: DateCounts.model_validate(each) for name, each in counts.items()},
    }
    answer = overview_answer(view, answers, held, conditions).model_copy(update=dates)
    return answer.model_dump_json().encode()


def overview_answer(
    view: OverviewView, answers: dict[str, RunAnswer], held: int, conditions: list[ConditionAnswer]
) -> OverviewAnswer:
    """`answers` has the failed, running and waiting runs and the jobs by ID."""
    return OverviewAnswer(
        revision=view.revision,
        runs=[run_brief(run) for run in view.runs],
        workflows=[_summary(workflow, answers) for workflow in view.workflows],
        more=view.more,
        running=_selection(view.running, answers),
        waiting=_selection(view.waiting, answers),
        next=[
            NextTickAnswer(
                name=each.workflow, tick=time_text(each.tick), local=local_text(each.tick, each.tz)
            )
            for each in view.next
        ],
        jobs=[answers[run.id] for run in view.jobs],
        held=held,
        conditions=conditions,
    )


def _summary(view: WorkflowSummary, answers: dict[str, RunAnswer]) -> WorkflowSummaryAnswer:
    history = [run_brief(run) for run in view.history]
    return WorkflowSummaryAnswer(
        name=view.name,
        paused=view.paused,
        newest=history[0] if history else None,
        failing=None if view.failing is None else _failing(view.failing, answers),
        history=history,
        tags=list(view.tags),
        owners=list(view.owners),
    )


def _failing(view: FailingView, answers: dict[str, RunAnswer]) -> FailingAnswer:
    run = answers[view.run.id]
    return FailingAnswer(
        run=run,
        since=time_text(view.since),
        in_a_row=view.in_a_row,
        newest_version=view.newest_version,
    )


def _selection(view: RunSelection, answers: dict[str, RunAnswer]) -> RunSelectionAnswer:
    runs = [answers[run.id] for run in view.runs]
    return RunSelectionAnswer(count=view.count, runs=runs)
