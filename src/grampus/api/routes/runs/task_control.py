"""Routes that decide about single tasks of a run: cancel one, or say how it has ended."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Annotated

import msgspec

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import author_name
from grampus.api.requests.bodies import json_body
from grampus.api.routes.runs.runs import TaskName, TheRun
from grampus.api.schemas.runs.tasks import TaskSetRequest, TaskStateAnswer
from grampus.domain.run import INLINE_LIMIT, TaskState, Value
from grampus.errors import InvalidInput, Problem
from grampus.ids import content_hash
from grampus.ledger.runs.flow_commands import CancelTask, SetTask

router = new_router("/api/v1", wait_until_current, tags=["runs"])


@router.post(
    "/runs/{id}/tasks/{task}/cancel",
    operation_id="cancelTask",
    summary="Cancel a task",
    description="A task that has not started is CANCELLED at once. A running one stays RUNNING"
    " until its worker has ended it. What follows is decided as after a failure. Has no effect on a"
    " cancelled task.",
    status_code=202,
    responses=responses(*WRITES, "not-found", "conflict", "ambiguous-id"),
)
async def cancel_task(backend: TheBackend, run: TheRun, task: TaskName) -> TaskStateAnswer:
    command = CancelTask(backend.clock.now(), run, task, author_name())
    answer = unwrap_answer(await backend.propose(command))
    return TaskStateAnswer(task=task, state=TaskState(str(answer)))


@router.post(
    "/runs/{id}/tasks/{task}/set",
    operation_id="setTask",
    summary="Say how a task has ended",
    description="For a task that has not started, and for any task of a finished run. Then `retry`"
    " runs what follows it. The state stays in later rounds, unless one begins with this task.",
    status_code=202,
    responses=responses(*WRITES, "not-found", "conflict", "ambiguous-id"),
)
async def set_task(
    backend: TheBackend, run: TheRun, task: TaskName, body: Annotated[TaskSetRequest, json_body()]
) -> TaskStateAnswer:
    output = None
    if "value" in body.model_fields_set:
        if body.state != "SUCCEEDED":
            text = "only a task that SUCCEEDED has a value"
            raise InvalidInput([Problem(text, field="value")])
        output = await _store_value(backend, msgspec.json.encode(body.value))
    command = SetTask(backend.clock.now(), run, task, TaskState(body.state), output, author_name())
    answer = unwrap_answer(await backend.propose(command))
    return TaskStateAnswer(task=task, state=TaskState(str(answer)))


async def _store_value(backend: Backend, data: bytes) -> Value:
    """Returns a value for the ledger. A large one is stored as a blob first."""
    if len(data) <= INLINE_LIMIT:
        return Value("json", data, None, len(data))

    async def pieces() -> AsyncIterator[bytes]:
        yield data

    hash = content_hash(data)
    await backend.blobs.put(hash, pieces())
    return Value("json", None, hash, len(data))
