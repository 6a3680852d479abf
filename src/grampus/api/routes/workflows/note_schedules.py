"""Routes for the console's form that schedules a notebook. They apply the same workflow as
`grampus notebook schedule`. The credential of a notebook server does not open them."""

from __future__ import annotations

import asyncio
import json
from typing import Annotated, Any

import msgspec
from fastapi import Query

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.notes.note_access import NoteAccess, TheNotes
from grampus.api.notes.note_bytes import read_blob
from grampus.api.problems import WRITES, responses
from grampus.api.requests.bodies import json_body
from grampus.api.rights.uploads import TheUploads
from grampus.api.router import may_be_heavy
from grampus.api.routes.workflows.workflows import apply_workflow
from grampus.api.schemas.workbench.interpreters import PATH_LIMIT
from grampus.api.schemas.workbench.note_schedules import (
    NoteParamAnswer,
    NoteScheduleDraft,
    NoteScheduleRequest,
)
from grampus.api.schemas.workflows.workflows import WorkflowApplied, WorkflowRequest
from grampus.domain.access.roles import Role
from grampus.domain.note_path import read_note_path
from grampus.domain.secrets.note_needs import read_needs
from grampus.domain.workflow import Workflow
from grampus.errors import InvalidInput, Problem, Refused
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.sdk.loading.note_workflow import runs_only, scheduled_note_workflow, workflow_name
from grampus.tasks.notebook.param_names import read_params
from grampus.tasks.notebook.param_values import defaults_of, read_texts

router = new_router("/api/v1/workbench/schedules", wait_until_current, tags=["notes"])


@router.get(
    "",
    operation_id="draftNoteSchedule",
    summary="Show how a notebook can be scheduled",
    description="Returns its params and what it asks for, and the schedule that it has under the"
    " default name.",
    responses=responses("not-found", "conflict"),
)
@may_be_heavy
async def draft_schedule(
    backend: TheBackend,
    notes: TheNotes,
    path: Annotated[str, Query(max_length=PATH_LIMIT, description="Path of the notebook.")],
) -> NoteScheduleDraft:
    path, content = await _read_notebook(notes, path)
    try:
        name = workflow_name(path, notes.caller.patterns(Role.AUTHOR))
    except Refused:
        name = ""  # The team isn't clear, so the form asks for a name.
    known = await _published(backend, name)
    if known is not None and not _runs_only(known, path):
        known = None
    return await asyncio.to_thread(_draft, name, path, content, known)


def _draft(name: str, path: str, content: bytes, known: Workflow | None) -> NoteScheduleDraft:
    needs, defaults, cells = read_needs(path, content), defaults_of(content), read_params(content)
    given = {each.name: _text(each.default) for each in known.params} if known else {}
    params = [
        NoteParamAnswer(
            name=param,
            default=_text(defaults[param].value) if param in defaults else "",
            text=given.get(param),
        )
        for param in dict.fromkeys([*(cells.names if cells else ()), *defaults, *given])
    ]
    schedule = known.schedule if known else None
    return NoteScheduleDraft.of(
        needs,
        name=name,
        cron=schedule.cron if schedule else None,
        tz=schedule.tz if schedule else None,
        params=params,
    )


def _text(value: Any) -> str:
    """Returns the text that `read_texts` reads as this value."""
    is_plain = isinstance(value, str) and value and not value.startswith('"')
    return value if is_plain else json.dumps(value, ensure_ascii=False, default=str)


@router.post(
    "",
    operation_id="scheduleNote",
    summary="Run a notebook on a schedule",
    description="Publishes a workflow whose only task executes the notebook. Refuses the name of a"
    " workflow that does anything else.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
@may_be_heavy
async def schedule_note(
    backend: TheBackend,
    notes: TheNotes,
    uploads: TheUploads,
    body: Annotated[NoteScheduleRequest, json_body()],
) -> WorkflowApplied:
    path, content = await _read_notebook(notes, body.path)
    if body.name is None:
        name = workflow_name(path, notes.caller.patterns(Role.AUTHOR))
        body = body.model_copy(update={"name": name})
    workflow = await asyncio.to_thread(_workflow, path, content, body)
    uploads.rights.require(workflow.name)
    known = await _published(backend, workflow.name)
    if known is not None and not _runs_only(known, path):
        raise Refused(
            f"the workflow {workflow.name} exists, and runs something other than {path}: choose"
            " another name"
        )
    return await apply_workflow(
        backend, uploads, WorkflowRequest(definition=json.loads(workflow.content()))
    )


def _workflow(path: str, content: bytes, body: NoteScheduleRequest) -> Workflow:
    try:
        params = read_texts(content, body.params)
    except InvalidInput as error:
        fields = [(each, (each.field or "").replace("-p ", "params.")) for each in error.problems]
        raise InvalidInput([Problem(each.message, field=at) for each, at in fields]) from None
    return scheduled_note_workflow(path, content, body.cron, params, body.name, body.tz).workflow


async def _read_notebook(notes: NoteAccess, path: str) -> tuple[str, bytes]:
    """Returns the canonical path and the content. Raises NotFound and Refused."""
    note = await notes.find(read_note_path(path))
    if note.kind != "notebook":
        raise Refused(f"{note.path} is not a notebook: its name has to end with .ipynb")
    return note.path, await read_blob(notes.backend, note.hash)


async def _published(backend: Backend, name: str) -> Workflow | None:
    found = await backend.reads.query(RunQueries.workflow, name)
    return None if found is None else found.definition


def _runs_only(workflow: Workflow, path: str) -> bool:
    return runs_only(msgspec.to_builtins(workflow), path)
