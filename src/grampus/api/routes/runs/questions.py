"""Routes for approvals: the open questions, and their answers."""

from __future__ import annotations

from typing import Annotated

import msgspec
from fastapi import Query

from grampus.api.dependencies import TheBackend, TheCaller, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.bodies import json_body
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import TaskName, TheRun
from grampus.api.schemas.base import PAGE, PAGE_LIMIT, time_text
from grampus.api.schemas.runs.questions import AnswerRequest, Question, QuestionList
from grampus.api.schemas.runs.tasks import TaskStateAnswer
from grampus.domain.flow.questions import resolve_fields
from grampus.domain.run import TaskState
from grampus.errors import Forbidden, InvalidInput, Problem
from grampus.ledger.alerts.titles import plain
from grampus.ledger.approvals.commands import AnswerTask
from grampus.ledger.approvals.queries import QuestionView, find_question, list_questions

router = new_router("/api/v1", wait_until_current, tags=["runs"])


def _question(view: QuestionView) -> Question:
    approve = view.approve
    return Question.of(
        view, fields=msgspec.json.decode(msgspec.json.encode(approve.fields)),
        who=list(approve.who), second=approve.second, may_approve=not view.refusal,
    )  # fmt: skip


@router.get("/questions", operation_id="listQuestions", summary="List approvals that wait")
@may_be_heavy
async def get_questions(
    backend: TheBackend,
    caller: TheCaller,
    run: Annotated[str, Query(max_length=64, description="Only this run, by its full id.")] = "",
    workflow: Annotated[str, Query(max_length=64, description="Only this workflow.")] = "",
    sub_runs: Annotated[bool, Query(description="With `run`: also its sub-runs.")] = False,
    mine: Annotated[bool, Query(description="Only approvals that you can give.")] = False,
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Size of a page.")] = PAGE,
    cursor: Annotated[int, Query(ge=0, lt=2**63, description="`next` of the page before.")] = 0,
) -> QuestionList:
    found = await backend.reads.query(
        list_questions, caller, limit + 1, cursor, run, workflow, mine, sub_runs
    )
    following = str(found[limit - 1].id) if len(found) > limit else None
    return QuestionList(items=[_question(view) for view in found[:limit]], next=following)


@router.get(
    "/runs/{id}/tasks/{task}/question",
    operation_id="getQuestion",
    summary="Show the question of an approval",
    description="Responds with `conflict`, and the reason, if the question is not open.",
    responses=responses("not-found", "conflict", "ambiguous-id"),
)
async def get_question(
    backend: TheBackend, caller: TheCaller, run: TheRun, task: TaskName
) -> Question:
    return _question(_open(await backend.reads.query(find_question, caller, run, task)))


@router.post(
    "/runs/{id}/tasks/{task}/answer",
    operation_id="answerTask",
    summary="Approve or decline",
    description="Only the first answer counts. A later one gets `conflict`, with the name"
    " of who answered.",
    responses=responses(*WRITES, "not-found", "conflict", "ambiguous-id"),
)
async def answer_task(
    backend: TheBackend,
    caller: TheCaller,
    run: TheRun,
    task: TaskName,
    body: Annotated[AnswerRequest, json_body()],
) -> TaskStateAnswer:
    view = _open(await backend.reads.query(find_question, caller, run, task))
    if view.refusal and (body.approve or not view.may_decline):
        raise Forbidden(view.refusal)
    now, output = backend.clock.now(), None
    if body.approve:
        fields = resolve_fields(view.approve, body.fields)
        output = msgspec.json.encode({"by": caller.name, "at": time_text(now), "fields": fields})
    elif body.fields:
        raise InvalidInput([Problem("only an approval takes fields", field="fields")])
    # The rights were checked for this question, so an answer to any other one must not count.
    question = view.id if body.question in (None, view.id) else 0
    command = AnswerTask(now, run, task, question, output, plain(body.reason), caller.name)
    state = unwrap_answer(await backend.propose(command))
    return TaskStateAnswer(task=task, state=TaskState(str(state)))


def _open(found: object) -> QuestionView:
    """Raises NotFound or Refused for a refusal."""
    view = unwrap_answer([found])
    assert isinstance(view, QuestionView)
    return view
