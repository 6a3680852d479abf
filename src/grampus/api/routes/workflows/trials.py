"""Route that runs a definition without publishing it.

Rule: one command creates the definition and its run, so that neither can exist alone.
"""

from __future__ import annotations

import asyncio
import json
from typing import Annotated

import msgspec
from fastapi import Response

from grampus.api.definitions.admission import admit
from grampus.api.definitions.followed_workflows import find_tick_sources
from grampus.api.definitions.secrets import with_param_passwords
from grampus.api.dependencies import TheState, new_router, wait_until_current
from grampus.api.problems import WRITES, responses
from grampus.api.requests.bodies import WORKFLOW_LIMIT, json_body
from grampus.api.requests.version_support import propose_newer
from grampus.api.responses import respond
from grampus.api.rights.uploads import TheUploads
from grampus.api.routes.runs.starts import IdempotencyKey, chosen_id
from grampus.api.schemas.runs.runs import RunAccepted, TrialRequest
from grampus.domain.params import resolve_params
from grampus.domain.required_version import required_apply_version
from grampus.domain.schedules.window import (
    read_window_of,
    window_at,
)
from grampus.domain.workflow import Workflow
from grampus.ids import content_hash, run_id
from grampus.ledger.runs.commands import SubmitTrial

router = new_router("/api/v1", wait_until_current, tags=["runs"])


def request_hash(workflow: Workflow, body: TrialRequest) -> str:
    asked: tuple[object, ...]
    asked = ("trial", content_hash(workflow.content()), body.params, body.priority)
    if body.tick is not None:
        asked = (*asked, body.tick)
    return content_hash(json.dumps(asked, sort_keys=True, separators=(",", ":")).encode())


@router.post(
    "/runs:trial",
    operation_id="startTrial",
    summary="Run a workflow without publishing it",
    description="The newest version of the workflow and its schedule do not change. "
    "`Idempotency-Key` and `id` have the same meaning as for other runs.",
    status_code=202,
    response_model=RunAccepted,
    responses=responses(*WRITES, "conflict", "missing-bundle"),
)
async def start_trial(
    state: TheState,
    uploads: TheUploads,
    body: Annotated[TrialRequest, json_body(WORKFLOW_LIMIT)],
    idempotency_key: IdempotencyKey = None,
) -> Response:
    backend = state.backend
    workflow, packed = await admit(backend, uploads, body.definition)
    id = await chosen_id(state, uploads.rights, workflow.name, body.id, idempotency_key)
    id = id or str(run_id(backend.entropy(8)))
    at = backend.clock.now()
    sources = await find_tick_sources(backend, workflow)
    window = (
        window_at(sources, at)
        if body.tick is None
        else read_window_of(workflow, sources, body.tick)
    )
    given = await with_param_passwords(backend, workflow, body.params)
    tick, scope = window.end, window.scope()
    params = await asyncio.to_thread(resolve_params, workflow.params, given, scope)
    command = SubmitTrial(
        at=at,
        run=id,
        workflow=workflow.name,
        needs=max(required_apply_version(workflow), 2),
        packed=packed,
        params=msgspec.json.encode(params),
        request=await asyncio.to_thread(request_hash, workflow, body),
        priority=body.priority,
        tick=tick,
    )
    answer = await propose_newer(backend, command, lambda known: "a trial needs apply version 2")
    return respond(
        RunAccepted(id=id, created=answer == "created"), 202, {"Location": f"/api/v1/runs/{id}"}
    )
