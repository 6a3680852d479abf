"""Routes that bring back a version of a workflow, and record where a version comes from."""

from __future__ import annotations

from typing import Annotated

import msgspec
from fastapi import Path

from grampus.api.definitions.admission import check_rights, packed_for_log
from grampus.api.definitions.file_changes import record_file_changes
from grampus.api.definitions.remarks import remarks_on
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.bodies import json_body
from grampus.api.rights.rights import TheRights
from grampus.api.rights.uploads import TheUploads
from grampus.api.router import may_be_heavy
from grampus.api.routes.workflows.source_code import find_version
from grampus.api.routes.workflows.workflows import Name
from grampus.api.schemas.workflows.deployments import (
    OriginRequest,
    WorkflowRollbackAnswer,
    WorkflowRollbackRequest,
)
from grampus.domain.definition.held import describe_hold
from grampus.domain.definition.origin import Checkout
from grampus.domain.required_version import required_apply_version
from grampus.errors import Refused
from grampus.ledger.deployments.commands import RecordOrigin, RollBackWorkflow
from grampus.ledger.deployments.queries import source_of
from grampus.ledger.packages.changes import describe_package_changes
from grampus.ledger.runs.commands import ApplyWorkflow2

router = new_router("/api/v1", wait_until_current, tags=["workflows"])

_CHANGES = responses(*WRITES, "not-found", "conflict")


@router.post(
    "/workflows/{name}/rollback",
    operation_id="rollBackWorkflow",
    summary="Bring back an earlier version of a workflow, with its code",
    description="Publishes it as a new version, also for a deleted workflow whose code is still"
    " stored. Runs that have begun keep their version.",
    responses=_CHANGES,
)
@may_be_heavy
async def roll_back(
    backend: TheBackend,
    uploads: TheUploads,
    name: Name,
    asked: Annotated[WorkflowRollbackRequest, json_body()],
) -> WorkflowRollbackAnswer:
    view = await find_version(backend, uploads.rights, name, asked.version)
    workflow, rights = view.definition, uploads.rights
    if workflow.service is not None:
        raise Refused(f"{name} is a service: use grampus service rollback {name}")
    if view.trial:
        raise Refused(f"version {view.version} of {name} was a trial, and was never published")
    if workflow.bundle is not None and not await backend.blobs.has(workflow.bundle):
        raise Refused(
            f"the code of version {view.version} of {name} is no longer stored: restore its files"
            " from git, and deploy them"
        )
    await check_rights(backend, uploads, workflow)
    at, packed = backend.clock.now(), await packed_for_log(backend, workflow)
    await record_file_changes(backend, [workflow])
    member = ApplyWorkflow2(at, name, required_apply_version(workflow), packed)
    command = RollBackWorkflow(at, name, view.version, member)
    answer = unwrap_answer(await backend.propose(command))
    version, created = msgspec.convert(answer, tuple[int, bool])
    source = await backend.reads.query(source_of, name)
    deployment = f"the next deployment of {source}" if source else "applying its file again"
    notes = [
        describe_hold(workflow),
        f"{deployment} replaces this version: to keep it, revert the change in your files too",
        await remarks_on(backend, workflow, False, rights.visible, at),
        await backend.reads.query(describe_package_changes, name, view.version),
    ]
    return WorkflowRollbackAnswer(
        name=name, version=version, created=created, restored=view.version, source=source,
        note="\n".join(filter(None, notes)),
    )  # fmt: skip


@router.put(
    "/workflows/{name}/versions/{version}/origin",
    operation_id="recordOrigin",
    summary="Record the commit of a version that was applied by hand",
    description="Has no effect if the version has an origin already.",
    responses=_CHANGES,
)
async def record_origin(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    version: Annotated[int, Path(ge=1, le=2**31, description="Number of the version.")],
    asked: Annotated[OriginRequest, json_body()],
) -> None:
    await find_version(backend, rights, name, version)
    checkout = Checkout(**asked.checkout.model_dump())
    command = RecordOrigin(backend.clock.now(), name, version, asked.file, checkout)
    unwrap_answer(await backend.propose(command))
