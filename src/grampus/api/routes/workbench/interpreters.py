"""Routes for the interpreters of notes, for the kernels that workers have, and for sessions.

Notebook servers use them with a credential of their own, see `api.attempt_credentials`. Once there
are users, each has their own interpreters and sessions: see `api.notes.owners`.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Annotated

import msgspec
from fastapi import Header, Path, Response
from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.api.dependencies import AppState, TheBackend, TheState, new_router, wait_until_current
from grampus.api.notes import note_sessions
from grampus.api.notes.interpreters import (
    check_engine,
    read_resources,
    start_interpreter,
    wait_until_ready,
)
from grampus.api.notes.kernel_activity import ask_who_is_busy
from grampus.api.notes.kernels import list_kernels
from grampus.api.notes.note_sessions import NoteSession, StoredSession, new_uuid
from grampus.api.notes.owners import Owner, TheOwner
from grampus.api.notes.working_copies import list_copies
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests import preferences
from grampus.api.requests.bodies import json_body
from grampus.api.responses import respond
from grampus.api.router import may_be_heavy
from grampus.api.schemas.base import time_text
from grampus.api.schemas.workbench.interpreters import (
    UUID_PATTERN,
    InterpreterActivity,
    InterpreterAnswer,
    InterpreterList,
    InterpreterRequest,
    InterpreterSetupFields,
    KernelList,
    NoteConnectionAnswer,
    NoteSecretList,
    NoteSessionAnswer,
    NoteSessionChange,
    NoteSessionList,
    NoteSessionRequest,
    WorkingCopyAnswer,
    WorkingCopyList,
)
from grampus.domain.resources.booking import WHOLE_GPU
from grampus.domain.secrets.connection import TASK_KINDS
from grampus.domain.secrets.secret import CONNECTIONS, SECRETS
from grampus.domain.service import ENDPOINT_TASK
from grampus.domain.workbench import InterpreterSetup, InterpreterState
from grampus.errors import GrampusError, NotFound
from grampus.ids import run_id_of_key
from grampus.ledger.runs.commands import CancelRun
from grampus.ledger.services.queries.interpreters import (
    InterpreterView,
    list_interpreters,
    read_interpreter,
)

router = new_router("/api/v1/interpreters", wait_until_current, tags=["interpreters"])

Id = Annotated[str, Path(description="ID of the kernel.", pattern=UUID_PATTERN)]
SessionId = Annotated[str, Path(description="ID of the session.", pattern=UUID_PATTERN)]
Prefer = Annotated[
    str | None,
    Header(
        description=f"`wait=SECONDS`, at most {preferences.MAX_WAIT_S}: the server responds when"
        " the interpreter is READY or has ended, or after this time."
    ),
]
_STARTS = responses(*WRITES, "not-found", "conflict")


def _answer(view: InterpreterView) -> InterpreterAnswer:
    setup = view.setup
    return InterpreterAnswer.of(
        view,
        folder=setup.folder,
        person=setup.person,
        memory=setup.memory,
        gpu=setup.gpu / WHOLE_GPU,
    )


async def _setup(
    owner: Owner, fields: InterpreterSetupFields | None, note: str
) -> InterpreterSetup:
    fields = fields or InterpreterSetupFields.model_validate({})
    given = fields.model_dump() | read_resources(fields.memory, fields.gpu)
    asked = msgspec.convert(given | {"cpu": round(fields.cpu * 1000)}, InterpreterSetup)
    check_engine(asked)
    return await owner.complete(asked, note)


@router.get(
    "",
    operation_id="listInterpreters",
    summary="List interpreters that have not ended",
)
@may_be_heavy
async def list_all(backend: TheBackend, owner: TheOwner) -> InterpreterList:
    views = [v for v in await backend.reads.query(list_interpreters) if owner.sees(v.setup.person)]
    sessions = await note_sessions.list_sessions(backend)
    notes = {view.id: stored.path for stored, view in sessions}
    items = [_answer(replace(view, note=notes.get(view.id, view.note))) for view in views]
    return InterpreterList(items=items)


@router.post(
    "",
    operation_id="startInterpreter",
    summary="Start an interpreter",
    description="The same request with the same `id` starts it once. It is reached through the"
    " gateway at `/workbench/api/kernels/ID`, with the messages of Jupyter.",
    status_code=202,
    response_model=InterpreterAnswer,
    responses=_STARTS,
)
async def start(
    state: TheState,
    owner: TheOwner,
    body: Annotated[InterpreterRequest, json_body()],
    prefer: Prefer = None,
) -> Response:
    id = body.id or new_uuid(state.backend.entropy(16))
    setup = await _setup(owner, body.setup, body.note)
    setup = replace(setup, note=setup.note or body.note)
    run = await start_interpreter(state.backend, id, body.kernel, body.group, setup, body.idle)
    return respond(await _read(state, owner, id, prefer), 202, {"Location": f"/api/v1/runs/{run}"})


@router.get(
    "/activity",
    operation_id="getInterpreterActivity",
    summary="Show which interpreters are running a cell",
)
async def get_activity(state: TheState, owner: TheOwner) -> InterpreterActivity:
    ids = [
        view.id
        for view in await state.backend.reads.query(list_interpreters)
        if view.state is InterpreterState.READY and owner.sees(view.setup.person)
    ]
    return InterpreterActivity(busy=await ask_who_is_busy(state, ids))


@router.get(
    "/kernels",
    operation_id="listKernels",
    summary="List the kernels that workers have",
)
async def list_all_kernels(backend: TheBackend) -> KernelList:
    return KernelList(items=await list_kernels(backend.keys))


@router.get(
    "/secrets",
    operation_id="listNoteSecrets",
    summary="List the secrets and connections that cells may use",
)
async def list_note_secrets(owner: TheOwner) -> NoteSecretList:
    items = await owner.usable_items()
    secrets = [each.name.removeprefix(SECRETS) for each in items if each.name.startswith(SECRETS)]
    connections = [
        NoteConnectionAnswer(name=each.name.removeprefix(CONNECTIONS), kind=each.kind)
        for each in items
        if each.kind in TASK_KINDS
    ]
    return NoteSecretList(secrets=secrets, connections=connections)


@router.get(
    "/copies",
    operation_id="listWorkingCopies",
    summary="List the working copies on workers",
)
async def list_working_copies(backend: TheBackend, owner: TheOwner) -> WorkingCopyList:
    items = [
        WorkingCopyAnswer.of(each, reported=time_text(each.at))
        for each in await list_copies(backend.keys)
        if owner.sees(each.person)
    ]  # fmt: skip
    return WorkingCopyList(items=items)


@router.get(
    "/sessions",
    operation_id="listNoteSessions",
    summary="List which notes have an interpreter",
)
@may_be_heavy
async def list_sessions(backend: TheBackend, owner: TheOwner) -> NoteSessionList:
    found = [
        each for each in await note_sessions.list_sessions(backend) if owner.owns(each[0].owner)
    ]
    return NoteSessionList(items=[_session_answer(*each) for each in found])


def _session_answer(stored: StoredSession, view: InterpreterView) -> NoteSessionAnswer:
    session = stored.session
    return NoteSessionAnswer.of(session, path=stored.path, interpreter=_answer(view))


@router.post(
    "/sessions",
    operation_id="openNoteSession",
    summary="Get the interpreter of a note",
    description="Returns the one that the note has, whatever the kernel in the request is. Starts"
    " one if there is none. Requests at the same time get the same one.",
    responses=_STARTS,
)
async def open_session(
    state: TheState,
    owner: TheOwner,
    body: Annotated[NoteSessionRequest, json_body()],
    prefer: Prefer = None,
) -> NoteSessionAnswer:
    random = state.backend.entropy
    if body.interpreter is not None:
        await _view(owner, body.interpreter, uses=True)
    wanted = NoteSession(
        id=new_uuid(random(16)), interpreter=body.interpreter or new_uuid(random(16)),
        kernel=body.kernel, group=body.group, name=body.name, type=body.type,
        setup=await _setup(owner, body.setup, body.path),
    )  # fmt: skip
    stored = await note_sessions.open_session(state.backend, owner.name, body.path, wanted)
    return await _opened(state, stored, prefer)


async def _opened(state: AppState, stored: StoredSession, prefer: str | None) -> NoteSessionAnswer:
    seconds = preferences.wait_seconds(prefer)
    view = await wait_until_ready(state, run_id_of_key(stored.session.interpreter), seconds)
    if view is None:
        raise NotFound(f"the kernel of {stored.path} was deleted: open the notebook again")
    return _session_answer(stored, view)


@router.patch(
    "/sessions/{id}",
    operation_id="changeNoteSession",
    summary="Change the path or the interpreter of a session",
    description="After a rename of its note, or for another kernel. The earlier interpreter goes"
    " on.",
    responses=_STARTS,
)
async def change_session(
    state: TheState,
    owner: TheOwner,
    id: SessionId,
    body: Annotated[NoteSessionChange, json_body()],
    prefer: Prefer = None,
) -> NoteSessionAnswer:
    change = body.model_dump(exclude_none=True, exclude={"path", "setup"})
    if body.interpreter is not None:
        view = await _view(owner, body.interpreter, uses=True)
        change |= {"kernel": view.kernel, "group": view.group, "started": True}
    elif body.kernel is not None:
        change |= {"interpreter": new_uuid(state.backend.entropy(16)), "started": False}
        found = await note_sessions.find_session(state.backend.keys, owner.name, id)
        change["setup"] = await _setup(owner, body.setup, body.path or found.path)
    stored = await note_sessions.change_session(state.backend, owner.name, id, body.path, change)
    return await _opened(state, stored, prefer)


@router.delete(
    "/sessions/{id}",
    operation_id="deleteNoteSession",
    summary="End the interpreter of a note",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def delete_session(owner: TheOwner, id: SessionId) -> None:
    stored = await note_sessions.delete_session(owner.backend.keys, owner.name, id)
    await _stop(owner, stored.session.interpreter)


@router.get(
    "/{id}",
    operation_id="getInterpreter",
    summary="Show an interpreter",
    responses=responses("not-found"),
)
async def get_one(
    state: TheState, owner: TheOwner, id: Id, prefer: Prefer = None
) -> InterpreterAnswer:
    answer = await _read(state, owner, id, prefer)
    if answer.state is InterpreterState.WAITING:
        reason = await _explain(state.backend, answer.run) or answer.reason
        answer = answer.model_copy(update={"reason": reason})
    return answer


async def _explain(backend: Backend, run: str) -> str:
    """Returns why no worker takes the interpreter, or "" if the leader does not say."""
    with suppress(GrampusError):
        found = await backend.explain(run, ENDPOINT_TASK)
        if found is not None:
            reasons = (*found.reasons, *(each for task in found.tasks for each in task.reasons))
            return "; ".join(dict.fromkeys(each.text for each in reasons))
    return ""


async def _read(state: AppState, owner: Owner, id: str, prefer: str | None) -> InterpreterAnswer:
    seconds = preferences.wait_seconds(prefer)
    view = await wait_until_ready(state, run_id_of_key(id), seconds)
    if view is None or not owner.sees(view.setup.person):
        raise _missing(id)
    return _answer(view)


def _missing(id: str) -> NotFound:
    return NotFound(f"there is no kernel {id}: `grampus kernel list` shows all")


async def _view(owner: Owner, id: str, *, uses: bool = False) -> InterpreterView:
    view = await owner.backend.reads.query(read_interpreter, run_id_of_key(id))
    if view is None or not (owner.owns if uses else owner.sees)(view.setup.person):
        raise _missing(id)
    return view


@router.delete(
    "/{id}",
    operation_id="stopInterpreter",
    summary="End an interpreter",
    description="Its variables are lost. Has no effect on one that has ended.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def stop(owner: TheOwner, id: Id) -> None:
    await _view(owner, id)
    await _stop(owner, id)


async def _stop(owner: Owner, id: str) -> None:
    command = CancelRun(owner.backend.clock.now(), run_id_of_key(id), owner.caller.name)
    unwrap_answer(await owner.backend.propose(command))
