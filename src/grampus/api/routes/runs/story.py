"""Routes for the story of a run, and for the reasons why it waits."""

from __future__ import annotations

import asyncio
from typing import Annotated

from fastapi import Query, Response

from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.requests import paging
from grampus.api.responses import respond
from grampus.api.rights.reasons import hide_other_runs
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import TheRun
from grampus.api.schemas.base import PAGE_LIMIT
from grampus.api.schemas.runs.story import (
    ExplanationAnswer,
    ReasonAnswer,
    StoryLineAnswer,
    StoryPage,
    TaskExplanationAnswer,
)
from grampus.api.schemas.user_actions import action_answer
from grampus.domain.run import RunState, TaskState
from grampus.errors import NotFound
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.reason_codes import Reason, TaskExplanation
from grampus.ledger.runs.story import StoryLine

router = new_router("/api/v1", wait_until_current, tags=["runs"])

STORY_PAGE = 500
TaskName = Annotated[
    str | None, Query(min_length=1, max_length=64, description="Only this task of the run.")
]


@router.get(
    "/runs/{id}/story",
    operation_id="getStory",
    summary="Show everything that happened to a run",
    description="One line per event, in order, with times, durations and causes. With `task`, only "
    "events of that task and of the whole run.",
    response_model=StoryPage,
    responses=responses("not-found", "ambiguous-id"),
)
@may_be_heavy
async def get_story(
    backend: TheBackend,
    run: TheRun,
    task: TaskName = None,
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Lines on a page.")] = STORY_PAGE,
    cursor: paging.Cursor = None,
) -> Response:
    page = await backend.reads.query(RunQueries.story, run, task, paging.read_moment(cursor), limit)
    if page is None:
        raise _no_such(run, task)
    more = None if page.after is None else paging.of_moment(*page.after)
    return await asyncio.to_thread(
        lambda: respond(StoryPage(items=[story_line(line) for line in page.lines], next=more))
    )


@router.get(
    "/runs/{id}/explain",
    operation_id="explainRun",
    summary="Explain why a run or a task waits",
    description="Returns all present reasons, each with a code that does not change between"
    " versions. "
    "Without `task`, these are the reasons of the run and of its unfinished tasks: at most 50, "
    "running ones first.",
    responses=responses("not-found", "ambiguous-id"),
)
async def explain_run(
    backend: TheBackend, rights: TheRights, run: TheRun, task: TaskName = None
) -> ExplanationAnswer:
    found = await backend.explain(run, task)
    if found is None:
        raise _no_such(run, task)
    found = await hide_other_runs(backend, found, rights.visible)
    return ExplanationAnswer.of(
        found,
        state=RunState(found.state),
        reasons=[reason_answer(reason) for reason in found.reasons],
        tasks=[_task(each) for each in found.tasks],
    )


def story_line(line: StoryLine) -> StoryLineAnswer:
    return StoryLineAnswer.of(line, type=line.kind)


def _task(each: TaskExplanation) -> TaskExplanationAnswer:
    reasons = [reason_answer(reason) for reason in each.reasons]
    return TaskExplanationAnswer(
        task=each.task, state=TaskState(each.state), reasons=reasons, written=each.written
    )


def reason_answer(reason: Reason) -> ReasonAnswer:
    return ReasonAnswer.of(reason, action=action_answer(reason.action))


def _no_such(run: str, task: str | None) -> NotFound:
    return NotFound(f"there is no run {run}" if task is None else f"run {run} has no task {task}")
