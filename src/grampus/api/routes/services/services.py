"""Routes for services: programs that the cluster keeps running, and that gateways make reachable.

Rule: a change is answered after its commit, with the state of the service at that time. Replicas
start and end afterwards; the field `note` describes their progress.
"""

from __future__ import annotations

from typing import Annotated, Any

import msgspec
from fastapi import Path, Query, Request, Response

from grampus.api.definitions.admission import admit
from grampus.api.definitions.file_changes import record_file_changes
from grampus.api.definitions.project_files import with_project
from grampus.api.definitions.remarks import remarks_on
from grampus.api.dependencies import TheBackend, TheState, new_router, wait_until_current
from grampus.api.gateway_url import is_starting, service_url_for
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import WORKFLOW_LIMIT, json_body
from grampus.api.requests.ledger_tag import NOT_MODIFIED, TheGatewayTag
from grampus.api.requests.recording import record
from grampus.api.requests.version_support import propose_newer
from grampus.api.responses import definition_fields, respond
from grampus.api.rights.rights import rights_of
from grampus.api.rights.uploads import TheUploads
from grampus.api.router import may_be_heavy
from grampus.api.routes.workflows.workflows import Passwords
from grampus.api.schemas.base import PAGE_LIMIT, time_text
from grampus.api.schemas.services.services import (
    ReplicaAnswer,
    RollbackPlanAnswer,
    RolledBackAnswer,
    ScaleRequest,
    ServiceAnswer,
    ServiceApplied,
    ServiceDetailAnswer,
    ServiceList,
    ServiceRequest,
    ServiceStory,
    ServiceStoryLineAnswer,
    ServiceTokenAnswer,
    UpdateAnswer,
    UpdateRequest,
)
from grampus.auth.endpoints import service_token
from grampus.domain.access.roles import Role
from grampus.domain.required_version import required_apply_version
from grampus.errors import NotFound, Refused
from grampus.ledger.commands import Command
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.commands import (
    ApplyService,
    ControlUpdate,
    DeleteService,
    RenewServiceToken,
    RestartService,
    RollBackService,
    ScaleService,
    StopService,
)
from grampus.ledger.services.queries.findings import read_findings
from grampus.ledger.services.queries.rollbacks import read_rollback_plan
from grampus.ledger.services.queries.services import list_services, read_service
from grampus.ledger.services.queries.story import read_service_story
from grampus.ledger.services.queries.views import ReplicaView, ServiceView, UpdateView

router = new_router("/api/v1", wait_until_current, tags=["services"])

#: Default number of lines of a story.
STORY_LINES = 200

Name = Annotated[
    str, Path(description="Name of the service.", max_length=64, examples=["dashboard"])
]


def is_own(name: str) -> bool:
    """Returns True for a service of Grampus itself, such as the notebook server."""
    return "." in name


def _url(state: TheState, request: Request, name: str) -> tuple[str | None, str]:
    """Returns the address of a service for the client, and why it cannot be reached, or ""."""
    return service_url_for(request, state.backend, name)


def _fields(state: TheState, request: Request, view: ServiceView) -> dict[str, Any]:
    """Returns the fields of a ServiceAnswer."""
    url, problem = _url(state, request, view.name) if view.has_port else (None, "")
    fields = {name: getattr(view, name) for name in view.__struct_fields__ if name in _SAME}
    back = view.rolled_back
    is_served = view.has_port and bool(view.ready)
    return {
        **fields, "applied_at": time_text(view.applied_at), "workers": list(view.workers),
        "url": url, "url_problem": problem, "members": list(map(_replica, view.members)),
        "url_pending": is_served and is_starting(state.backend.gateway(), view.name),
        "update": None if view.update is None else _update(view.update),
        "rolled_back": None if back is None else RolledBackAnswer.of(back),
        "actions": list(view.actions),
    }  # fmt: skip


#: Fields that an answer and its view have in common.
_SAME = ServiceAnswer.model_fields.keys() - {
    "applied_at",
    "workers",
    "members",
    "update",
    "rolled_back",
}


def _update(view: UpdateView) -> UpdateAnswer:
    return UpdateAnswer.of(view)


def _replica(view: ReplicaView) -> ReplicaAnswer:
    return ReplicaAnswer.of(view)


async def _detail(
    state: TheState, request: Request, name: str, passwords: bool = False
) -> ServiceDetailAnswer:
    """Returns the service with its replicas and its definition. Raises NotFound."""
    view = await state.backend.reads.query(read_service, name)
    if view is None:
        raise await missing(state, name)
    workflow = await state.backend.reads.query(RunQueries.workflow, name, view.version)
    plan = await state.backend.reads.query(read_rollback_plan, name)
    return ServiceDetailAnswer(
        rollback=RollbackPlanAnswer(**msgspec.structs.asdict(plan)),
        preflight=await state.backend.reads.query(read_findings, name),
        **_fields(state, request, view),
        definition={} if workflow is None else definition_fields(workflow.definition, passwords),
    )


async def missing(state: TheState, name: str) -> NotFound:
    if await state.backend.reads.query(RunQueries.workflow, name) is not None:
        return NotFound(f"{name} is a workflow, not a service: see `grampus workflow show {name}`")
    return NotFound(f"there is no service {name}")


@router.get(
    "/services",
    operation_id="listServices",
    summary="List services by name",
    response_model=ServiceList,
    responses={**NOT_MODIFIED, **responses()},
)
@may_be_heavy
async def list_all(
    state: TheState,
    request: Request,
    tag: TheGatewayTag,
    own: Annotated[
        bool,
        Query(
            alias="all",
            description="Also those of Grampus itself, such as the notebook server. Their names"
            " have a dot.",
        ),
    ] = False,
) -> Response:
    views = await state.backend.reads.query(list_services)
    visible = rights_of(request).visible
    items = [
        ServiceAnswer(**_fields(state, request, view))
        for view in views
        if (own or not is_own(view.name)) and visible.has(view.name)
    ]
    return respond(ServiceList(items=items), headers=tag.headers)


@router.post(
    "/services",
    operation_id="applyService",
    summary="Apply a service",
    description="Makes the definition the newest version, and starts an update to it: replicas of"
    " the new version start, and once they are ready, the old ones stop. If it equals the newest"
    " version, no replica is replaced. If it has a bundle, store the bundle first.",
    responses=responses(*WRITES, "conflict", "missing-bundle"),
)
@may_be_heavy
async def apply_service(
    backend: TheBackend,
    uploads: TheUploads,
    author: TheAuthor,
    body: Annotated[ServiceRequest, json_body(WORKFLOW_LIMIT)],
) -> ServiceApplied:
    workflow, packed = await admit(backend, uploads, body.definition)
    if workflow.service is None:
        raise Refused(f"{workflow.name} is a workflow: POST it to /api/v1/workflows")
    needs = required_apply_version(workflow)
    await record_file_changes(backend, [workflow])
    command = ApplyService(backend.clock.now(), workflow.name, needs, packed, body.replicas, author)
    what = f"{workflow.name} is a service"
    located = await with_project(backend, command, body.project, body.file)
    answer = await propose_newer(backend, located, lambda known: what)
    version, created = msgspec.convert(answer, tuple[int, bool])
    note = await remarks_on(backend, workflow, created, uploads.rights.visible, command.at)
    return ServiceApplied(name=workflow.name, version=version, created=created, note=note)


@router.get(
    "/services/{name}",
    operation_id="getService",
    summary="Show a service with its replicas",
    response_model=ServiceDetailAnswer,
    responses={**NOT_MODIFIED, **responses("not-found")},
)
async def get_service(
    state: TheState, request: Request, tag: TheGatewayTag, name: Name, passwords: Passwords = False
) -> Response:
    if passwords:
        rights_of(request).require(name, Role.AUTHOR)
    return respond(await _detail(state, request, name, passwords), headers=tag.headers)


@router.delete(
    "/services/{name}",
    operation_id="deleteService",
    summary="Delete a service",
    description="Ends its replicas. The definition and all versions are deleted.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def delete_service(state: TheState, name: Name, author: TheAuthor) -> None:
    await _propose(state, name, DeleteService(state.backend.clock.now(), name, author))


async def _propose(state: TheState, name: str, command: Command) -> object:
    """Returns the answer to a command for the service `name`. Raises NotFound and Refused."""
    try:
        return unwrap_answer(await state.backend.propose(command))
    except NotFound:
        raise await missing(state, name) from None


_CHANGES = responses(*WRITES, "not-found", "conflict")


@router.post(
    "/services/{name}/scale",
    operation_id="scaleService",
    summary="Change the number of replicas",
    description="Makes no new version. The next `POST /services` with `replicas` changes it again.",
    responses=_CHANGES,
)
async def scale_service(
    state: TheState,
    request: Request,
    name: Name,
    author: TheAuthor,
    body: Annotated[ScaleRequest, json_body()],
) -> ServiceDetailAnswer:
    command = ScaleService(state.backend.clock.now(), name, body.replicas, author)
    await _propose(state, name, command)
    return await _detail(state, request, name)


@router.post(
    "/services/{name}/restart",
    operation_id="restartService",
    summary="Replace all replicas",
    description="As in an update, old replicas stop only after new ones are ready. A stopped"
    " service starts again.",
    responses=_CHANGES,
)
async def restart_service(
    state: TheState, request: Request, name: Name, author: TheAuthor
) -> ServiceDetailAnswer:
    await _propose(state, name, RestartService(state.backend.clock.now(), name, author))
    return await _detail(state, request, name)


@router.post(
    "/services/{name}/rollback",
    operation_id="rollBackService",
    summary="Roll a service back",
    description="Applies the last version that served and was not rolled back, as a new version and"
    " without steps. `rollback` in the service says beforehand which one that is. Applying the same"
    " definition again does not undo it.",
    responses=_CHANGES,
)
async def roll_back_service(
    state: TheState, request: Request, name: Name, author: TheAuthor
) -> ServiceDetailAnswer:
    await _propose(state, name, RollBackService(state.backend.clock.now(), name, author))
    return await _detail(state, request, name)


@router.post(
    "/services/{name}/update",
    operation_id="updateService",
    summary="Pause, continue, finish or reject an update",
    description="`pause` and `resume` are for updates in steps. A rejected version ends. `retry`"
    " tries it again, and `finish` serves one that was rejected for its answers.",
    responses=_CHANGES,
)
async def update_service(
    state: TheState,
    request: Request,
    name: Name,
    author: TheAuthor,
    body: Annotated[UpdateRequest, json_body()],
) -> ServiceDetailAnswer:
    command = ControlUpdate(
        state.backend.clock.now(), name, 0, 0, 0, body.action, body.reason, author
    )
    await _propose(state, name, command)
    return await _detail(state, request, name)


@router.post(
    "/services/{name}/stop",
    operation_id="stopService",
    summary="End all replicas",
    description="The service stays, without replicas, until it is restarted or applied.",
    responses=_CHANGES,
)
async def stop_service(
    state: TheState, request: Request, name: Name, author: TheAuthor
) -> ServiceDetailAnswer:
    await _propose(state, name, StopService(state.backend.clock.now(), name, author))
    return await _detail(state, request, name)


@router.get(
    "/services/{name}/story",
    operation_id="getServiceStory",
    summary="Show what happened to a service",
    description="Who changed it, how its updates ended, and when replicas started and ended.",
    responses=responses("not-found"),
)
async def get_service_story(
    state: TheState,
    name: Name,
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Newest lines.")] = STORY_LINES,
) -> ServiceStory:
    lines = await state.backend.reads.query(read_service_story, name, limit)
    if lines is None:
        raise await missing(state, name)
    items = [ServiceStoryLineAnswer.of(line, run=line.run or None) for line in lines]
    return ServiceStory(items=items)


@router.post(
    "/services/{name}/token",
    operation_id="getServiceToken",
    summary="Show the token with which programs use the service",
    description="It opens this service only, and is valid until it is renewed.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def get_token(
    state: TheState,
    request: Request,
    name: Name,
    author: TheAuthor,
    renew: Annotated[
        bool, Query(description="Replace the token. The earlier one becomes invalid.")
    ] = False,
) -> ServiceTokenAnswer:
    if renew:
        await _propose(state, name, RenewServiceToken(state.backend.clock.now(), name, author))
    view = await state.backend.reads.query(read_service, name)
    if view is None:
        raise await missing(state, name)
    if not renew:
        await record(state.backend, name)
    token = service_token(state.endpoint_key, name, view.token_number)
    url, _ = _url(state, request, name)
    return ServiceTokenAnswer(token=token, url=url)
