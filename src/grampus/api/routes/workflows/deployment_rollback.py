"""The route that undoes a project's latest deployment, by deploying what that has replaced."""

from __future__ import annotations

from typing import Annotated

from fastapi import Path

from grampus.api.backend import Backend
from grampus.api.definitions.admission import check_rights, packed_for_log
from grampus.api.definitions.bundle_files import BundleFiles
from grampus.api.definitions.file_changes import record_file_changes
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.deployments.plans import Plan, describe_other
from grampus.api.problems import WRITES, responses
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import json_body
from grampus.api.rights.uploads import TheUploads, Uploads
from grampus.api.router import may_be_heavy
from grampus.api.routes.workflows.deployments import propose_deployment
from grampus.api.schemas.workflows.deployments import (
    DeploymentRollbackAnswer,
    DeploymentRollbackRequest,
)
from grampus.domain.access.caller import Caller
from grampus.domain.access.roles import EVERYTHING, Role
from grampus.domain.definition.origin import Checkout
from grampus.domain.required_version import required_apply_version
from grampus.domain.workflow import Workflow
from grampus.errors import Refused
from grampus.ledger.deployments.commands import Deployment, Published
from grampus.ledger.deployments.history import Earlier, EarlierMember, read_earlier
from grampus.ledger.packages.changes import describe_package_changes
from grampus.ledger.publishing.commands import Member
from grampus.ledger.runs.commands import ApplyWorkflow2
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.commands import ApplyService

router = new_router("/api/v1", wait_until_current, tags=["workflows"])

_FROM_GIT = "revert the commit in git, and deploy that"


@router.post(
    "/sources/{name}/rollback",
    operation_id="rollBackDeployment",
    summary="Undo the latest deployment of a project: all of it, or nothing",
    description="Publishes the versions that it has replaced or pruned again, and prunes what it"
    " has added. Pools and alert rules stay as they are.",
    responses=responses(*WRITES, "conflict"),
)
@may_be_heavy
async def roll_back_deployment(
    backend: TheBackend,
    uploads: TheUploads,
    author: TheAuthor,
    name: Annotated[str, Path(description="Name of the project.", max_length=64)],
    asked: Annotated[DeploymentRollbackRequest, json_body()],
) -> DeploymentRollbackAnswer:
    await backend.barrier()
    caller, earlier = uploads.rights.caller, await backend.reads.query(read_earlier, name)
    if earlier is None or not earlier.members:
        raise Refused(f"no earlier deployment of {name} is recorded: {_FROM_GIT}")
    if not all(caller.may(Role.AUTHOR, each) for each in earlier.members):
        raise Refused(f"the source {name} has workflows on which you lack the role author")
    at, files = backend.clock.now(), BundleFiles(backend)
    restored = [
        (await _read_version(backend, uploads, files, member, each.version), each)
        for member, each in earlier.members.items()
    ]
    members = [
        _member(at, workflow, await packed_for_log(backend, workflow, files), each, author)
        for workflow, each in restored
    ]
    deployment = Deployment(
        source=name,
        checkout=Checkout(commit=earlier.commit, committed_at=earlier.committed_at),
        members=members,
        files=[each.file for _, each in restored],
        restores=tuple(each.version for _, each in restored),
        after=asked.after, prune=True, confirmed=True, take_over=asked.take_over, by=author,
        patterns=(EVERYTHING,) if caller.is_admin else caller.patterns(Role.AUTHOR),
        barred=caller.barred,
    )  # fmt: skip
    if not asked.dry_run:
        await record_file_changes(backend, (workflow for workflow, _ in restored))
    outcome = await propose_deployment(backend, deployment, asked.dry_run)
    if refusals := [*outcome.refusals, *(x for x in outcome.members if isinstance(x, str))]:
        raise Refused("\n".join([*refusals, "nothing was rolled back"]))
    plan, items = Plan(backend, uploads.rights.visible, name, asked.dry_run), []
    for (workflow, each), result in zip(restored, outcome.members, strict=True):
        assert isinstance(result, Published)
        items.append(await plan.describe(workflow, each.file, result))
        if note := await backend.reads.query(describe_package_changes, workflow.name, each.version):
            items[-1].notes.append(note)
    items += map(describe_other, outcome.others)
    await plan.add_old_names(items, (workflow for workflow, _ in restored))
    return DeploymentRollbackAnswer(
        source=name, dry_run=asked.dry_run, items=items,
        refusals=[], commit=earlier.commit, notes=_notes(earlier, caller),
    )  # fmt: skip


async def _read_version(
    backend: Backend, uploads: Uploads, files: BundleFiles, name: str, version: int
) -> Workflow:
    view = await backend.reads.query(RunQueries.workflow, name, version)
    if view is None or ((code := view.definition.bundle) and not await files.is_stored(code)):
        raise Refused(f"version {version} of {name} is no longer stored: {_FROM_GIT}")
    await check_rights(backend, uploads, view.definition)
    return view.definition


def _member(at: int, workflow: Workflow, packed: bytes, each: EarlierMember, by: str) -> Member:
    needs = required_apply_version(workflow)
    if workflow.service is None:
        return ApplyWorkflow2(at, workflow.name, needs, packed)
    return ApplyService(at, workflow.name, needs, packed, each.replicas, by)


def _notes(earlier: Earlier, caller: Caller) -> list[str]:
    notes = ["the next deployment replaces this one: to keep it, revert the change in git too"]
    if deleted := [name for name in earlier.deleted if caller.may(Role.VIEWER, name)]:
        notes.append(f"these were deleted by hand, and don't come back: {', '.join(deleted)}")
    if earlier.settings:
        notes.append(f"these settings aren't rolled back: {', '.join(earlier.settings)}")
    return notes
