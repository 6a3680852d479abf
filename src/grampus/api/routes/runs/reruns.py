"""Route that shows the plan of a rerun."""

from __future__ import annotations

from typing import Annotated

from grampus.api.backend import Backend
from grampus.api.definitions.admission import admit
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses
from grampus.api.requests.bodies import WORKFLOW_LIMIT, json_body
from grampus.api.reruns.dataset_notes import find_written, rerun_notes
from grampus.api.reruns.dependent_backfills import (
    check_dependents,
    describe_dependents,
    split_new,
)
from grampus.api.reruns.dependents import dependents_of_run
from grampus.api.reruns.edits import Edits
from grampus.api.reruns.later_writers import advise_rerun
from grampus.api.reruns.preview import preview_rerun, read_later_run, warn_of_later_run
from grampus.api.rights.uploads import TheUploads
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import no_workflow, not_published
from grampus.api.routes.runs.starts import find_source, find_taken, window_and_params
from grampus.api.schemas.runs.reruns import RerunPlanAnswer, RerunPlanRequest, RerunStepAnswer
from grampus.domain.workflow import Workflow
from grampus.errors import InvalidInput, NotFound, Problem
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import RunView

router = new_router("/api/v1", wait_until_current, tags=["runs"])

_MAX_STEPS = 10_000


@router.post(
    "/runs:plan",
    operation_id="planRerun",
    summary="Show what a rerun would do",
    description="Lists what is reused, what runs, and why. It starts nothing.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
@may_be_heavy
async def plan_rerun(
    backend: TheBackend,
    uploads: TheUploads,
    body: Annotated[RerunPlanRequest, json_body(WORKFLOW_LIMIT)],
) -> RerunPlanAnswer:
    rights = uploads.rights
    rights.require_visible("workflow", body.workflow)
    if body.like is not None and await find_taken(backend, rights.visible, [body.like]):
        raise NotFound(f"there is no run {body.like}")
    source = await find_source(backend, body, body.workflow)
    if source is None or not body.reuses:
        raise InvalidInput([Problem("is needed, with `from` or `unfinished`", field="like")])
    drafts = [(await admit(backend, uploads, each, "try"))[0] for each in body.definitions]
    workflow, version = await _find_version(backend, body, source, drafts)
    params = None
    if not body.in_place:
        _, params = await window_and_params(backend, workflow, body, source, backend.clock.now())
    preview = await backend.reads.query(
        preview_rerun, source.id, version, body.selection, params, rights.visible, drafts
    )
    edits, obstacle = Edits(backend), preview.obstacle
    if obstacle is None and not drafts:
        obstacle = await edits.find_obstacle(preview.lines, body.selection)
    found = await backend.reads.query(
        dependents_of_run, source.id, preview.running(), rights.visible
    )
    found, _ = split_new(found)
    of_dependents = check_dependents(found, rights) if body.dependents else None
    written = await backend.reads.query(find_written, preview.repeated, rights.visible)
    is_retry = (body.unfinished or body.in_place) and not drafts
    return RerunPlanAnswer(
        source=source.id,
        workflow=source.workflow,
        version=version,
        dynamic=bool(workflow.tasks[0].dynamic),
        steps=[RerunStepAnswer.of(await edits.step_of(x)) for x in preview.lines[:_MAX_STEPS]],
        omitted=max(len(preview.lines) - _MAX_STEPS, 0),
        obstacle=of_dependents if obstacle is None else obstacle.message(),
        add=[] if obstacle is None else list(obstacle.add),
        cause=(of_dependents or "") if obstacle is None else obstacle.text,
        can_keep_results=bool(obstacle and obstacle.keep_hint),
        dependents=describe_dependents(found, rights),
        notes=[
            *preview.versions.notes,
            *advise_rerun(preview.versions.later_writers, body, source.id),
            *await backend.reads.query(rerun_notes, source.id, written),
        ],
        warnings=await backend.reads.query(warn_of_later_run, source.id) if is_retry else [],
        later_run=await backend.reads.query(read_later_run, source.id) if is_retry else "",
    )


async def _find_version(
    backend: Backend, body: RerunPlanRequest, source: RunView, drafts: list[Workflow]
) -> tuple[Workflow, int]:
    """Returns the definition that would run, and its number."""
    if drafts:
        own = [each for each in drafts if each.name == body.workflow]
        if not own or body.in_place or body.version is not None:
            text = "must include the workflow, and can't be combined with `in_place` or `version`"
            raise InvalidInput([Problem(text, field="definitions")])
        return own[-1], 0
    version = source.version if body.in_place else body.version
    found = await backend.reads.query(RunQueries.workflow, body.workflow, version)
    if found is None:
        raise no_workflow(body.workflow, version)
    if found.trial and not body.in_place:
        raise not_published(found)
    return found.definition, found.version
