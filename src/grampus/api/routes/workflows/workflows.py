"""Routes for workflows and their bundles."""

from __future__ import annotations

from functools import partial
from typing import Annotated, Literal

import msgspec
from fastapi import Path, Query, Request, Response

from grampus.api.backend import Backend
from grampus.api.definitions.admission import admit
from grampus.api.definitions.bundle_files import BundleFiles
from grampus.api.definitions.file_changes import record_file_changes
from grampus.api.definitions.project_files import StartedFrom, with_project
from grampus.api.definitions.remarks import remarks_on
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import (
    WRITES,
    responses,
    unwrap_answer,
)
from grampus.api.requests import paging
from grampus.api.requests.bodies import BUNDLE_LIMIT, WORKFLOW_LIMIT, json_body
from grampus.api.requests.label_filter import Owners, Tags, read_label_filter
from grampus.api.requests.pauses import Force, Until, pause_until
from grampus.api.requests.resumed_bodies import read_resumable
from grampus.api.requests.run_filter import with_cancel_command
from grampus.api.requests.version_support import propose_newer
from grampus.api.responses import workflow_answer
from grampus.api.rights.rights import TheRights, rights_of
from grampus.api.rights.uploads import TheUploads
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import no_workflow
from grampus.api.schemas.base import PAGE
from grampus.api.schemas.workflows.workflows import (
    WORKFLOW_PAGE_LIMIT,
    BundleAnswer,
    WorkflowAnswer,
    WorkflowApplied,
    WorkflowPage,
    WorkflowPaused,
    WorkflowRequest,
)
from grampus.domain.access.roles import Role
from grampus.domain.required_version import describe_new_features, required_apply_version
from grampus.errors import NotFound, Refused
from grampus.ledger.date_states.summary import count_by_workflow
from grampus.ledger.deployments.queries import read_origin
from grampus.ledger.pauses.commands import PauseUnstarted
from grampus.ledger.pauses.unstarted_runs import has_unstarted
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    DeleteWorkflow,
    PauseWorkflow,
)
from grampus.ledger.runs.queries.queries import RunQueries

router = new_router("/api/v1", wait_until_current, tags=["workflows"])


Name = Annotated[str, Path(description="Name of the workflow.", max_length=64, examples=["hello"])]
#: How many runs one command pauses.
PAUSED_PER_STEP = 100
Version = Annotated[
    int | None, Query(ge=1, le=2**31, description="Version to show. Default: the newest.")
]
Passwords = Annotated[
    bool,
    Query(
        description="With the passwords in URLs, `env` and headers, to apply the definition to"
        " another cluster. By default they are `***`. A definition with `***` can be applied to"
        " the workflow from which it was read."
    ),
]
Hash = Annotated[
    str,
    Path(description="SHA-256 of the bundle in hexadecimal.", pattern="^[0-9a-f]{64}$"),
]


@router.post(
    "/workflows",
    operation_id="applyWorkflow",
    summary="Publish a workflow",
    description="Checks the definition and makes it the newest version. If it equals the newest "
    "version, nothing changes. If it has a bundle, store the bundle first.",
    responses=responses(*WRITES, "conflict", "missing-bundle"),
)
@may_be_heavy
async def apply_workflow(
    backend: TheBackend,
    uploads: TheUploads,
    body: Annotated[WorkflowRequest, json_body(WORKFLOW_LIMIT)],
    started_from: StartedFrom = None,
) -> WorkflowApplied:
    workflow, packed = await admit(backend, uploads, body.definition)
    if workflow.service is not None:
        raise Refused(f"{workflow.name} is a service: POST it to /api/v1/services")
    await record_file_changes(backend, [workflow])
    command = ApplyWorkflow2(
        backend.clock.now(), workflow.name, required_apply_version(workflow), packed
    )
    located = await with_project(backend, command, body.project, body.file, started_from)
    answer = await propose_newer(backend, located, partial(describe_new_features, workflow))
    version, created = msgspec.convert(answer, tuple[int, bool])
    note = await remarks_on(backend, workflow, created, uploads.rights.visible, command.at)
    return WorkflowApplied(name=workflow.name, version=version, created=created, note=note)


@router.get(
    "/workflows",
    operation_id="listWorkflows",
    summary="List workflows by name",
)
@may_be_heavy
async def list_workflows(
    backend: TheBackend,
    rights: TheRights,
    limit: Annotated[
        int, Query(ge=1, le=WORKFLOW_PAGE_LIMIT, description="Items on a page.")
    ] = PAGE,
    cursor: paging.Cursor = None,
    tag: Tags = None,
    owner: Owners = None,
    view: Annotated[
        Literal["full", "brief"],
        Query(description="`brief` leaves the tasks out of each definition, and is much faster."),
    ] = "full",
) -> WorkflowPage:
    after, labels = paging.read_name(cursor), read_label_filter(tag, owner)
    query = backend.reads.query
    views = await query(RunQueries.workflows, limit + 1, after, rights.visible, labels)
    more = paging.of_name(views[limit - 1].name) if len(views) > limit else None
    dates = await query(count_by_workflow)
    failing = await query(RunQueries.failing_workflows)
    items = [
        workflow_answer(each, with_tasks=view == "full").model_copy(
            update={"outdated": dates[each.name]["outdated"], "failing": each.name in failing}
        )
        for each in views[:limit]
    ]
    return WorkflowPage(items=items, next=more)


@router.get(
    "/workflows/{name}",
    operation_id="getWorkflow",
    summary="Show a workflow",
    responses=responses("not-found"),
)
@may_be_heavy
async def get_workflow(
    backend: TheBackend,
    request: Request,
    name: Name,
    version: Version = None,
    passwords: Passwords = False,
) -> WorkflowAnswer:
    rights = rights_of(request)
    if passwords:
        rights.require(name, Role.AUTHOR)
    view = await backend.reads.query(RunQueries.workflow, name, version, rights.visible)
    if view is None:
        raise no_workflow(name, version)
    origin = await backend.reads.query(read_origin, name, view.version)
    return workflow_answer(view, passwords, origin)


@router.post(
    "/workflows/{name}/pause",
    operation_id="pauseWorkflow",
    summary="Pause a workflow",
    description="Until the workflow is resumed, new runs wait as QUEUED, and runs that haven't"
    " started a task as PAUSED.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def pause_workflow(
    backend: TheBackend, name: Name, until: Until = None, force: Force = False
) -> WorkflowPaused:
    if until is not None:
        await pause_until(backend, "workflow", name, until, force=force)
    else:
        unwrap_answer(await backend.propose(PauseWorkflow(backend.clock.now(), name, paused=True)))
    await _pause_unstarted(backend, name)
    return WorkflowPaused(name=name, paused=True)


async def _pause_unstarted(backend: Backend, name: str) -> None:
    """Takes steps, so that other writes get their turn. New runs are queued, so it ends."""
    has_more = await backend.reads.query(has_unstarted, name)
    while has_more:
        command = PauseUnstarted(backend.clock.now(), name, PAUSED_PER_STEP)
        has_more = unwrap_answer(await backend.propose(command)) == PAUSED_PER_STEP


@router.post(
    "/workflows/{name}/resume",
    operation_id="resumeWorkflow",
    summary="Resume a workflow",
    description="Its waiting runs start.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def resume_workflow(backend: TheBackend, name: Name) -> WorkflowPaused:
    unwrap_answer(await backend.propose(PauseWorkflow(backend.clock.now(), name, paused=False)))
    return WorkflowPaused(name=name, paused=False)


@router.delete(
    "/workflows/{name}",
    operation_id="deleteWorkflow",
    summary="Delete a workflow",
    description="Refused while a run of it has not ended. Finished runs are kept.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def delete_workflow(backend: TheBackend, name: Name) -> None:
    try:
        unwrap_answer(await backend.propose(DeleteWorkflow(backend.clock.now(), name)))
    except Refused as error:
        raise Refused(with_cancel_command(str(error), name)) from None


@router.put(
    "/bundles/{hash}",
    operation_id="putBundle",
    summary="Store a bundle",
    description=f"The body is the bundle, at most {BUNDLE_LIMIT} bytes. It is durable by the time"
    " the server responds. Storing it again has no effect.",
    responses=responses("malformed", "request-timeout", "too-large"),
    openapi_extra={
        "requestBody": {
            "required": True,
            "content": {
                "application/octet-stream": {"schema": {"type": "string", "format": "binary"}}
            },
        }
    },
)
async def put_bundle(
    backend: TheBackend, uploads: TheUploads, hash: Hash, request: Request
) -> None:
    await backend.blobs.put(hash, read_resumable(request, BUNDLE_LIMIT, "a body here"))
    await uploads.record(hash)


@router.get(
    "/bundles/{hash}/files",
    operation_id="listBundleFiles",
    summary="List the files of a bundle",
    responses=responses("not-found"),
)
@may_be_heavy
async def list_bundle_files(backend: TheBackend, uploads: TheUploads, hash: Hash) -> BundleAnswer:
    if not await uploads.has(hash):
        raise NotFound(f"bundle {hash} is not stored here")
    return BundleAnswer(files=sorted(await BundleFiles(backend).names(hash)))


@router.head(
    "/bundles/{hash}",
    operation_id="hasBundle",
    summary="Check whether a bundle is stored",
    response_class=Response,
    responses=responses("not-found"),
)
async def has_bundle(uploads: TheUploads, hash: Hash) -> Response:
    if not await uploads.has(hash):
        raise NotFound(f"bundle {hash} is not stored here")
    return Response(status_code=200)
