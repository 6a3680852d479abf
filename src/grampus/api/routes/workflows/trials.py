"""Route that runs a definition without publishing it.

Rule: one command creates the definition and its run, so that neither can exist alone.
"""

from __future__ import annotations

import json
import logging
from functools import partial
from typing import Annotated, Any

import msgspec
from fastapi import Response

from grampus.api.backend import Backend
from grampus.api.definitions.admission import Purpose, admit
from grampus.api.definitions.file_changes import record_file_changes
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.notes.note_access import check_named_notes
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.bodies import WORKFLOW_LIMIT, json_body
from grampus.api.requests.version_support import propose_newer
from grampus.api.responses import respond
from grampus.api.rights.uploads import TheUploads, Uploads
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.starts import (
    IdempotencyKey,
    chosen_id,
    find_source,
    find_taken,
    window_and_params,
)
from grampus.api.schemas.checkout import CheckoutRequest
from grampus.api.schemas.runs.runs import RunAccepted, TrialRequest
from grampus.domain.access.roles import Role
from grampus.domain.cache.entries import FRESH
from grampus.domain.definition.origin import Checkout
from grampus.domain.required_version import describe_new_features, required_apply_version
from grampus.domain.workflow import Workflow
from grampus.errors import GrampusError, NotFound, Refused
from grampus.ids import content_hash, run_id
from grampus.ledger.deployments.commands import RecordOrigin
from grampus.ledger.deployments.dataset_owners import check_job
from grampus.ledger.deployments.queries import list_tried_without_origin
from grampus.ledger.publishing.commands import TrialGroup, trial_commands
from grampus.ledger.runs.commands import StoreCallee, SubmitTrial, SubmitTrialPart

log = logging.getLogger("grampus.api")
router = new_router("/api/v1", wait_until_current, tags=["runs"])


def request_hash(workflow: Workflow, body: TrialRequest) -> str:
    asked: tuple[object, ...]
    asked = ("trial", content_hash(workflow.content()), body.params, body.priority)
    if body.tick is not None:
        asked = (*asked, body.tick)
    if body.like is not None:
        asked = (
            *asked,
            body.like,
            body.selection.text() if body.selection.unfinished else body.first,
        )
    if body.callees:
        asked = (*asked, body.callees)
    mark = FRESH if body.fresh else ""
    return mark + content_hash(json.dumps(asked, sort_keys=True, separators=(",", ":")).encode())


@router.post(
    "/runs:trial",
    operation_id="startTrial",
    summary="Run a workflow without publishing it",
    description="The newest version of the workflow and its schedule do not change. "
    "`Idempotency-Key`, `id`, `like` and `from` have the same meaning as for other runs.",
    status_code=202,
    response_model=RunAccepted,
    responses=responses(*WRITES, "not-found", "conflict", "missing-bundle"),
)
@may_be_heavy
async def start_trial(
    backend: TheBackend,
    uploads: TheUploads,
    body: Annotated[TrialRequest, json_body(WORKFLOW_LIMIT)],
    idempotency_key: IdempotencyKey = None,
) -> Response:
    workflow, packed = await admit(backend, uploads, body.definition, "try")
    if workflow.is_job and any(task.writes for task in workflow.tasks):
        if reason := await backend.reads.query(check_job, workflow, body.project or ""):
            raise Refused(reason)
    id = await chosen_id(
        backend, uploads.directory, uploads.rights, workflow.name, body.id, idempotency_key
    )
    id = id or str(run_id(backend.entropy(8)))
    at = backend.clock.now()
    if body.like is not None and await find_taken(backend, uploads.rights.visible, [body.like]):
        raise NotFound(f"there is no run {body.like}")
    source = await find_source(backend, body, workflow.name)
    window, params = await window_and_params(backend, workflow, body, source, at)
    command = SubmitTrial(
        at=at,
        run=id,
        workflow=workflow.name,
        needs=max(required_apply_version(workflow), 2),
        packed=packed,
        params=msgspec.json.encode(params),
        request=request_hash(workflow, body),
        priority=body.priority,
        tick=window.end,
    )
    if source is not None and body.reuses:
        fields = msgspec.structs.asdict(command)
        command = SubmitTrialPart(**fields, source=source.id, task=body.selection.text())
    if body.callees:
        purpose: Purpose = "publish" if workflow.is_job else "try"
        answer = await _submit_with_callees(
            backend, uploads, workflow, command, body.callees, purpose
        )
    else:
        await record_file_changes(backend, [workflow], is_trial=True)
        answer = await propose_newer(backend, command, partial(describe_new_features, workflow))
    if body.checkouts:
        await _record_origins(backend, id, body.checkouts)
    return respond(
        RunAccepted(id=id, created=answer == "created"), 202, {"Location": f"/api/v1/runs/{id}"}
    )


async def _record_origins(
    backend: Backend, run: str, checkouts: dict[str, CheckoutRequest]
) -> None:
    """The run has started, so a failure here doesn't fail the request."""
    try:
        await backend.barrier()
        for name, version in await backend.reads.query(list_tried_without_origin, run):
            if name in checkouts:
                checkout = Checkout(**checkouts[name].model_dump())
                await backend.propose(
                    RecordOrigin(backend.clock.now(), name, version, "", checkout)
                )
    except GrampusError as error:
        log.warning("the commit of run %s could not be recorded: %s", run, error)


async def _submit_with_callees(
    backend: Backend,
    uploads: Uploads,
    caller: Workflow,
    trial: SubmitTrial,
    definitions: list[dict[str, Any]],
    purpose: Purpose,
) -> object:
    """Each callee runs under its own name, with its secrets, so it is checked like a trial."""
    callees, workflows = [], [caller]
    for definition in definitions:
        if isinstance(name := definition.get("name"), str):
            why = f'the trial would run your copy of {name}, which start("{name}") avoids'
            uploads.rights.require(name, Role.AUTHOR, why=why)
        workflow, packed = await admit(backend, uploads, definition, purpose)
        # Its result reaches the run of its caller, which others may see.
        await check_named_notes(
            backend, uploads.directory, uploads.rights.caller, workflow, is_shared=True
        )
        needs = max(required_apply_version(workflow), 2)
        workflows.append(workflow)
        callees.append(
            StoreCallee(trial.at, trial.run, workflow.name, needs, packed, b"{}", "", 0, trial.tick)
        )
    await record_file_changes(backend, workflows, is_trial=True)
    for command in trial_commands(backend.entropy(8).hex(), TrialGroup(trial, tuple(callees))):
        answer = unwrap_answer(await backend.propose(command))
    return answer
