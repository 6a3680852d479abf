"""Routes into a running task: commands, and ports through the gateway.

Rule: a visitor gets the task's secrets and credential. So apart from admins, only the person who
applied its version gets in, and only with the rights that they needed for that. A command
in a kernel runs code as its owner, so only the owner can start one.
"""

from __future__ import annotations

import asyncio
import shlex
from functools import partial
from typing import Annotated

from fastapi import Depends, Path, Request, Response

from grampus.api.backend import Backend
from grampus.api.definitions.named_rights import check_named
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.gateway_url import is_starting
from grampus.api.http.switched_connections import SwitchedConnections
from grampus.api.notes.owners import Owner, TheOwner
from grampus.api.problems import responses
from grampus.api.requests.bodies import json_body
from grampus.api.requests.recording import record
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.routes.runs.runs import RunId, TaskName, find_run
from grampus.api.schemas.runs.visits import (
    CommandAnswer,
    CommandRequest,
    PortAnswer,
    PortRequest,
    TerminalSize,
)
from grampus.domain.access.caller import NODE_USER, Caller
from grampus.domain.access.roles import Role
from grampus.domain.run import FINAL_TASK, AttemptState
from grampus.domain.service import WORKBENCH
from grampus.domain.workbench import is_interpreter
from grampus.errors import Forbidden, GrampusError, NotFound, Refused
from grampus.ledger.access.scopes import read_scope
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import AttemptView, TaskView
from grampus.ledger.services.queries.interpreters import read_interpreter
from grampus.protocol import StartCommand

router = new_router("/api/v1", wait_until_current, tags=["runs"])
_PROBLEMS = responses("not-found", "ambiguous-id", "conflict")
_GATEWAY_CHECKS = 50
#: A visitor waits three seconds for an attempt to start, which is less than a client's timeout.
_START_CHECKS, _START_CHECK_INTERVAL_S = 30, 0.1


async def _admit(backend: Backend, rights: Rights, run: str) -> str:
    """Raises unless the caller may enter the run's tasks. Returns the pattern on which they have to
    stay an author; "" if they have to stay an admin."""
    query, caller = backend.reads.query, rights.caller
    if (view := await query(RunQueries.run, run)) is None:
        raise NotFound(f"there is no run {run}")
    if view.workflow == WORKBENCH or is_interpreter(view.workflow):
        raise Refused("this run belongs to the Workbench: open a terminal there")
    if caller.is_admin:
        return ""
    scope = await query(read_scope, run)
    if scope.user != caller.user:
        author = "" if scope.user in ("", NODE_USER) else f"its author, {scope.user}, and "
        raise Forbidden(f"only {author}admins can enter run {run}")
    rights.require(scope.pattern, why=f"the tasks of this run have rights on {scope.pattern}")
    if workflow := await query(RunQueries.workflow, view.workflow, view.version):
        check_named(rights, workflow.definition)
    return scope.pattern


async def _admit_command(owner: Owner, rights: Rights, run: str) -> None:
    """Like `_admit`, but a kernel takes the rights that its owner needed to start it."""
    kernel, caller = await owner.backend.reads.query(read_interpreter, run), owner.caller
    if kernel is None:
        await _admit(owner.backend, rights, run)
    elif not (owner.owns(kernel.setup.person) and (caller.user or caller.is_admin)):
        raise Forbidden(f"only its owner, {kernel.setup.person}, can enter this kernel")
    elif owner.is_narrowed:
        raise Forbidden("a token that is limited by --role, --for or --only cannot enter a kernel")
    elif any(map(caller.is_barred, caller.patterns(Role.AUTHOR))):
        raise Forbidden(f"code outside the reserved group of {owner.name} can't enter their kernel")


async def _find_run_or_kernel(backend: TheBackend, rights: TheRights, id: RunId) -> str:
    """Only admins have a role on the workflows of kernels. An author also finds their own."""
    kernel = await backend.reads.query(read_interpreter, id)
    if kernel is None or kernel.setup.person != rights.caller.user:
        return await find_run(backend, rights, id)
    rights.require(None)
    return id


_RunOrKernel = Annotated[str, Depends(_find_run_or_kernel)]


async def _find_task(backend: Backend, run: str, name: str) -> TaskView:
    task = await backend.reads.query(RunQueries.task, run, name)
    if task is None and name.endswith(".0"):
        gang = await backend.reads.query(RunQueries.task, run, name.removesuffix(".0"))
        task = gang if gang and gang.members else None
    if task is None:
        raise NotFound(f"run {run} has no task {name}")
    return task


async def _find_attempt(backend: Backend, run: str, name: str) -> AttemptView:
    # A task shows as RUNNING, and may have output, before the start of its process is committed.
    for _ in range(_START_CHECKS):
        task = await _find_task(backend, run, name)
        attempt = task.attempts[-1] if task.attempts else None
        if attempt is None or attempt.state is not AttemptState.STARTING:
            break
        await asyncio.sleep(_START_CHECK_INTERVAL_S)
    if attempt and attempt.state is AttemptState.RUNNING:
        return attempt
    if task.state in FINAL_TASK:
        advice = f"to run it on your machine: grampus run debug {run} {name}"
        raise Refused(f"{name} has ended ({task.state}); {advice}")
    if task.elements is not None:
        advice = f"`grampus run elements {run} {name}` lists them"
        raise Refused(f"choose an element, such as {name}.0: {advice}")
    if task.sub_run:
        raise Refused(f"{name} has no process: it waits for run {task.sub_run}")
    state = attempt.state if attempt and attempt.ended is None else task.state
    advice = f"to see why: grampus run explain {run} {name}"
    raise Refused(f"{name} has no process to enter right now ({state}); {advice}")


def _size(terminal: TerminalSize | None) -> tuple[int, int] | None:
    return None if terminal is None else (terminal.rows, terminal.columns)


def _name_at_worker(rights: Rights, run: str, id: str) -> str:
    """With run and user in it, the ID of a command is useless to anybody else."""
    return f"{run} {rights.caller.user} {id}"


@router.post(
    "/runs/{id}/tasks/{task}/commands",
    operation_id="startCommand",
    summary="Start a command in a running task",
    description="For the author of the run's version, and for admins. The run of a kernel is only"
    " for its owner. The command begins once you connect to it, which has to be within a minute.",
    responses=_PROBLEMS,
)
async def start_command(
    backend: TheBackend,
    rights: TheRights,
    owner: TheOwner,
    run: _RunOrKernel,
    task: TaskName,
    body: Annotated[CommandRequest, json_body()],
) -> CommandAnswer:
    await _admit_command(owner, rights, run)
    if not body.key:
        raise Refused(
            "this client is from before Grampus 0.8, which changed how SSH and `run exec` connect:"
            " install the release of the servers here"
        )
    attempt = await _find_attempt(backend, run, task)
    await record(backend, f"{run}/{task}: {shlex.join(body.command) or 'shell'}"[:200])
    id = f"{attempt.session}-{backend.entropy(16).hex()}"
    name, size = _name_at_worker(rights, run, id), _size(body.terminal)
    account, key = rights.caller.account, bytes.fromhex(body.key)
    await backend.visit(
        StartCommand(attempt.session, attempt.n, name, body.command, size, body.term, account, key)
    )
    return CommandAnswer(id=id)


@router.get(
    "/runs/{id}/commands/{command}",
    operation_id="connectCommand",
    summary="Connect to the input and output of a command",
    description="For `grampus run exec`. After the handshake of a WebSocket, the connection carries"
    " the command's encrypted stream. If it breaks, the stream can continue at any server.",
    status_code=101,
    response_class=Response,
    responses=_PROBLEMS,
)
async def connect_command(
    request: Request,
    backend: TheBackend,
    rights: TheRights,
    owner: TheOwner,
    run: _RunOrKernel,
    command: Annotated[
        str, Path(pattern="^[0-9]{1,18}-[0-9a-f]{32}$", description="ID of the command.")
    ],
) -> None:
    await _admit_command(owner, rights, run)
    switched: SwitchedConnections = request.app.state.switched
    switched.check(request.scope)
    session, name = int(command.partition("-")[0]), _name_at_worker(rights, run, command)
    sock = await backend.connect_command(session, name)
    switched.switch(request.scope, sock, partial(_is_unchanged, request, rights.caller))


async def _is_unchanged(request: Request, caller: Caller) -> bool:
    """After any change of rights, the client has to reconnect, and is checked again."""
    try:
        return bool(await request.app.state.authenticator.authenticate(request.scope) == caller)
    except GrampusError:
        return False


@router.post(
    "/runs/{id}/tasks/{task}/ports",
    operation_id="openPort",
    summary="Open a port of a running task at the gateway",
    description="For the author of the run's version, and for admins. A process of the task must"
    " listen on the port. This server's gateway serves it, to the caller only. The run of a kernel"
    " or terminal is for its owner, and for admins.",
    responses=_PROBLEMS,
)
async def open_port(
    backend: TheBackend,
    rights: TheRights,
    run: _RunOrKernel,
    task: TaskName,
    body: Annotated[PortRequest, json_body()],
) -> PortAnswer:
    visitor = rights.caller.user or NODE_USER
    kernel = await backend.reads.query(read_interpreter, run)
    scope = "" if kernel else await _admit(backend, rights, run)
    attempt = await _find_attempt(backend, run, task)
    await record(backend, f"{run}/{task}: port {body.port}")
    if kernel:
        name = await backend.opened_ports.open_page(run, attempt, body.port, kernel.setup.person)
    else:
        name = await backend.opened_ports.open(attempt, body.port, visitor, scope)
    # The first endpoint starts the gateway.
    for _ in range(_GATEWAY_CHECKS):
        await asyncio.sleep(0.1)
        if not is_starting(backend.gateway(), name):
            break
    return PortAnswer(service=name)
