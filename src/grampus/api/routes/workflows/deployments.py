"""Routes that deploy a project, or plan that.

Rule: one command does all of it or nothing, and the ledger decides what is pruned. A plan is an
operation of its own, so that a token can be limited to plans.
"""

from __future__ import annotations

import math
from contextlib import nullcontext
from functools import partial
from typing import Annotated, Any

import msgspec
from fastapi import Path, Request, Response
from msgspec import Meta, Raw
from pydantic import ValidationError

from grampus.api.backend import Backend
from grampus.api.definitions.file_changes import record_file_changes
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.deployments.datasets import list_datasets
from grampus.api.deployments.plans import Plan, describe_other, spend_on_plan
from grampus.api.problems import (
    WRITES,
    HttpProblem,
    convert_msgspec_error,
    convert_pydantic_error,
    responses,
)
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import JSON_LIMIT, decode_body, json_body_doc, read_json
from grampus.api.responses import respond
from grampus.api.rights.rights import TheRights
from grampus.api.rights.uploads import TheUploads, Uploads
from grampus.api.router import may_be_heavy, offload_response
from grampus.api.routes.alerts import rule_command
from grampus.api.routes.workflows.publishing import (
    BATCH_LIMIT,
    Item,
    Problems,
    check_count,
    read_members,
)
from grampus.api.schemas.workflows.deployments import (
    DeploymentAnswer,
    DeploymentOptions,
    DeploymentRequest,
    SourceAnswer,
    SourceMember,
)
from grampus.api.schemas.workflows.workflows import MAX_DEFINITIONS
from grampus.domain.access.roles import EVERYTHING, Role
from grampus.domain.definition.origin import Checkout, Repository
from grampus.domain.workflow import Workflow
from grampus.errors import InvalidInput, NotFound, Overloaded, Problem, Refused
from grampus.ledger.alerts.commands import AddAlertRule, AddLabeledAlertRule
from grampus.ledger.apply_versions import PRODUCTION_VERSION
from grampus.ledger.commands import Refusal
from grampus.ledger.deployments.commands import Deployment, Outcome, deploy_commands
from grampus.ledger.deployments.queries import read_source
from grampus.ledger.pools.commands import SetPool
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.system.allowance import allowing

router = new_router("/api/v1", wait_until_current, tags=["workflows"])

_ROUTE: dict[str, Any] = {
    "response_model": DeploymentAnswer,
    "responses": responses(
        *WRITES, "malformed", "request-timeout", "conflict", "too-large", "unsupported-media-type"
    ),
    "openapi_extra": json_body_doc(DeploymentRequest),
}


class _Items(msgspec.Struct):
    items: Annotated[list[Item], Meta(min_length=1, max_length=MAX_DEFINITIONS)]


@router.post(
    "/deployments",
    operation_id="deploy",
    summary="Deploy a project: all of it, or nothing",
    description="Publishes its workflows and services, sets its pools and alert rules, and prunes."
    " Store the bundles first. Only an admin can change pools and rules; others can deploy them if"
    " the cluster has them already.",
    **_ROUTE,
)
async def deploy(
    backend: TheBackend, uploads: TheUploads, author: TheAuthor, request: Request
) -> Response:
    data = await read_json(request, BATCH_LIMIT)
    work = partial(_deploy, backend, uploads, author, request, data, dry_run=False)
    return await offload_response(request, work)


@router.post(
    "/deployments:plan",
    operation_id="planDeployment",
    summary="Show what a deployment would change",
    description="Changes nothing. The response lists the differences in definitions and code.",
    **_ROUTE,
)
async def plan(
    backend: TheBackend, uploads: TheUploads, author: TheAuthor, request: Request
) -> Response:
    data = await read_json(request, BATCH_LIMIT)
    work = partial(_deploy, backend, uploads, author, request, data, dry_run=True)
    return await offload_response(request, work)


@router.get(
    "/sources/{name}",
    operation_id="getSource",
    summary="Show what a project has deployed",
    description="A source that was never deployed has no members.",
)
@may_be_heavy
async def get_source(
    backend: TheBackend,
    rights: TheRights,
    name: Annotated[str, Path(description="Name of the project.", max_length=64)],
) -> SourceAnswer:
    view = await backend.reads.query(read_source, name, rights.visible)
    return SourceAnswer.of(
        view,
        members=[SourceMember.of(each) for each in view.members],
        takes_ancestors=True,
        takes_repository=await _knows_repositories(backend),
    )


async def _deploy(
    backend: Backend, uploads: Uploads, author: str, request: Request, data: bytes, *, dry_run: bool
) -> Response:
    items, asked = _read(data)
    if asked.source is None and not dry_run:
        raise InvalidInput([Problem("a deployment needs the name of its project", field="source")])
    rates = {each.name: each.rate for each in asked.pools if each.rate}
    problems, caller, at = Problems(), uploads.rights.caller, backend.clock.now()
    workflows, members = await read_members(backend, uploads, items, author, problems)
    if not members:
        return problems.answer(request)
    skipped = tuple(asked.skipped or ())
    deployment = Deployment(
        source=asked.source or "",
        checkout=Checkout(**asked.checkout.model_dump()) if asked.checkout else Checkout(),
        members=list(members.values()),
        files=[items[index].file for index in members],
        pools=[SetPool(at, each.name, each.places, author) for each in asked.pools],
        rules=[] if problems.found else await _rules(backend, uploads, asked, author, workflows),
        after=asked.after, older=asked.older, prune=asked.prune, take_over=asked.take_over,
        confirmed=asked.confirmed, by=author, barred=caller.barred,
        ancestors=msgspec.UNSET if asked.ancestors is None else tuple(asked.ancestors),
        is_whole=asked.whole or msgspec.UNSET, rates=rates or msgspec.UNSET,
        skipped=skipped or msgspec.UNSET,
        repository=_repository_of(asked) if await _knows_repositories(backend) else msgspec.UNSET,
        patterns=(EVERYTHING,) if caller.is_admin else caller.patterns(Role.AUTHOR),
        is_admin=caller.is_admin and _may_configure(uploads, dry_run),
    )  # fmt: skip
    if not (dry_run or problems.found):
        await record_file_changes(backend, workflows.values())
    # Even if the request is refused already, the ledger says what else is wrong.
    outcome = await propose_deployment(backend, deployment, dry_run or bool(problems.found))
    results = dict(zip(members, outcome.members, strict=False))
    for index, result in results.items():
        if isinstance(result, str):
            problems.add_refusal(index, _with_both_remedies(result))
    if problems.found:
        return problems.answer(request)
    if outcome.refusals and not (dry_run and results):
        raise Refused("\n".join([*outcome.refusals, "nothing was published"]))
    described = Plan(backend, uploads.rights.visible, deployment.source, dry_run)
    changes = [
        await described.describe(workflows[index], items[index].file, result)
        for index, result in results.items()
        if not isinstance(result, str)
    ]
    changes += map(describe_other, outcome.others)
    await described.add_old_names(changes, workflows.values())
    replaced = [(workflows[at], x.before) for at, x in results.items() if not isinstance(x, str)]
    datasets = await list_datasets(backend, uploads.rights.visible, deployment.source, replaced)
    answer = DeploymentAnswer(
        source=deployment.source,
        dry_run=dry_run,
        items=changes,
        refusals=outcome.refusals,
        datasets=datasets,
    )
    return respond(answer)


async def _knows_repositories(backend: Backend) -> bool:
    return await backend.reads.query(RunQueries.has_version, PRODUCTION_VERSION)


def _repository_of(asked: DeploymentOptions) -> Repository:
    if (given := asked.repository) is None:
        return Repository()
    return Repository(first_commits=tuple(given.first_commits), folder=given.folder)


def _with_both_remedies(refusal: str) -> str:
    """The ledger's text is released, and only fits if the other project's workflow is the same."""
    return refusal.replace(
        ": to move it, add --take-over",
        ", and names are unique across projects. To keep both, rename this one. To try it, use"
        " `grampus run start FILE --trial`. To replace the other, add --take-over",
    )


def _may_configure(uploads: Uploads, dry_run: bool) -> bool:
    """An admin's token that is limited to some operations changes no more than those allow."""
    operations = uploads.rights.caller.operations
    return dry_run or not operations or {"setPool", "addAlertRule", "removeAlertRule"} <= operations


def _read(data: bytes) -> tuple[list[Item], DeploymentOptions]:
    """Reads a `DeploymentRequest`. Its definitions stay encoded, which limits the memory."""
    check_count(data)
    try:
        items = msgspec.json.decode(data, type=_Items).items
        fields = msgspec.json.decode(data, type=dict[str, Raw])
    except msgspec.ValidationError as error:
        raise InvalidInput([convert_msgspec_error(error, Item.__struct_fields__)]) from None
    except (msgspec.DecodeError, RecursionError) as error:
        raise HttpProblem("malformed", f"the body is not valid JSON: {error}") from None
    if len(data) - len(fields.pop("items")) > JSON_LIMIT:
        raise HttpProblem("too-large", f"the fields beside `items` have at most {JSON_LIMIT} bytes")
    try:
        return items, DeploymentOptions.model_validate(decode_body(msgspec.json.encode(fields)))
    except ValidationError as error:
        raise convert_pydantic_error(error, DeploymentOptions) from None


async def _rules(
    backend: Backend,
    uploads: Uploads,
    asked: DeploymentOptions,
    author: str,
    workflows: dict[int, Workflow],
) -> list[AddAlertRule | AddLabeledAlertRule]:
    """Raises InvalidInput with the problems of all rules."""
    rules, problems = [], []
    declared = {each.name: each for each in workflows.values()}
    for number, rule in enumerate(asked.alerts):
        if rule.run is not None:
            uploads.rights.require(rule.run, Role.VIEWER, why="an alert rule starts a workflow")
        try:
            rules.append(await rule_command(backend, rule, author, declared))
        except (InvalidInput, NotFound) as error:
            listed = error.problems if isinstance(error, InvalidInput) else [Problem(str(error))]
            field = f"alerts[{number}]"
            problems += [Problem(p.message, None, None, field, p.found, p.allowed) for p in listed]
    if problems:
        raise InvalidInput(problems)
    return rules


async def propose_deployment(backend: Backend, deployment: Deployment, dry_run: bool) -> Outcome:
    # After the proposal, the request can no longer move to a work process.
    await backend.reads.query(spend_on_plan, [each.name for each in deployment.members])
    at, id = backend.clock.now(), backend.entropy(8).hex()
    with allowing(math.inf) if dry_run else nullcontext():  # A plan can still start again.
        answers = await backend.propose(*deploy_commands(at, id, deployment, dry_run=dry_run))
    if isinstance(answers[-1], Refusal):
        first = next(answer for answer in answers if isinstance(answer, Refusal))
        raise Overloaded(f"{first.reason}; nothing was published: try again")
    return msgspec.convert(answers[-1], Outcome)
