"""Route that publishes several workflows and services at once.

Rule: one command decides on all of them, so all are published or none. The answer to a refused
request has the problems of every item, with fields that begin with `items.N.definition`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Annotated

import msgspec
from fastapi import Request, Response
from msgspec import Meta, Raw, Struct

from grampus.api.backend import Backend
from grampus.api.definitions.admission import packed_for_log, receive_definition
from grampus.api.definitions.bundle_files import BundleFiles
from grampus.api.definitions.datasets import check_hidden_edits
from grampus.api.definitions.dated_reads import check_dated_reads
from grampus.api.definitions.file_changes import record_file_changes
from grampus.api.definitions.followed_workflows import with_zones_together
from grampus.api.definitions.old_names import check_renames
from grampus.api.definitions.partial_waits import with_whole_waits
from grampus.api.definitions.project_files import Located, StartedFrom, with_project
from grampus.api.definitions.remarks import remarks_on
from grampus.api.dependencies import new_router, wait_until_current
from grampus.api.problems import (
    WRITES,
    HttpProblem,
    address,
    convert_msgspec_error,
    problem,
    responses,
)
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import (
    BODY_BYTE,
    JSON_LIMIT,
    WORKFLOW_LIMIT,
    decode_body,
    json_body_doc,
    read_json,
)
from grampus.api.responses import respond
from grampus.api.rights.uploads import TheUploads, Uploads
from grampus.api.router import offload_response
from grampus.api.schemas.workflows.workflows import (
    MAX_DEFINITIONS,
    WorkflowApplied,
    WorkflowBatchApplied,
    WorkflowBatchRequest,
)
from grampus.domain.definition.origin import SOURCE_NAME
from grampus.domain.required_version import required_apply_version
from grampus.domain.scalars.suggestions import few_suggestions
from grampus.domain.workflow import Workflow
from grampus.errors import MAX_PROBLEMS, InvalidInput, Overloaded, Problem
from grampus.ledger.publishing.commands import Member, publish_commands
from grampus.ledger.runs.commands import ApplyWorkflow2, Refusal
from grampus.ledger.services.apply import MAX_REPLICAS
from grampus.ledger.services.commands import ApplyService
from grampus.system.allowance import spend

router = new_router("/api/v1", wait_until_current, tags=["workflows"])

#: Maximum size of a request in bytes.
BATCH_LIMIT = 32 * 1024 * 1024
#: Matches a reason of the ledger that begins with the path of a field.
_WITH_FIELD = re.compile(r"(tasks\.[\w.]+): (.*)", re.DOTALL)


class Item(Struct, forbid_unknown_fields=True, gc=False):
    #: Decoded one at a time, which limits the memory of a large request.
    definition: Raw
    replicas: Annotated[int, Meta(ge=0, le=MAX_REPLICAS)] | None = None
    file: Annotated[str, Meta(max_length=1024)] = ""


class _BatchItem(Item, forbid_unknown_fields=True, gc=False):
    project: Annotated[str, Meta(pattern=SOURCE_NAME)] | None = None


class _Batch(Struct, forbid_unknown_fields=True):
    """`WorkflowBatchRequest`, as it is read."""

    items: Annotated[list[_BatchItem], Meta(min_length=1, max_length=MAX_DEFINITIONS)]
    dry_run: bool = False


class Problems:
    """The problems of the items of one request."""

    def __init__(self) -> None:
        self.found: list[tuple[int, Problem]] = []
        #: `conflict` as long as every definition is valid in itself.
        self.kind = "conflict"

    def add(self, index: int, error: InvalidInput | HttpProblem) -> None:
        if not isinstance(error, HttpProblem) or error.kind != "missing-bundle":
            self.kind = "invalid-input"
        listed = error.problems if isinstance(error, InvalidInput) else [Problem(str(error))]
        self.found += [(index, each) for each in listed]

    def add_refusal(self, index: int, reason: str) -> None:
        found = _WITH_FIELD.fullmatch(reason)
        self.found.append((index, Problem(found[2], field=found[1]) if found else Problem(reason)))

    def answer(self, request: Request) -> Response:
        error = InvalidInput(
            [
                replace(each, field=f"items.{index}.definition.{each.field or ''}".rstrip("."))
                for index, each in sorted(self.found, key=lambda pair: pair[0])
            ]
        )
        text = f"{error}\nnothing was published"
        return problem(self.kind, text, address(request.scope), error.problems)


@router.post(
    "/workflows:batch",
    operation_id="applyWorkflows",
    summary="Publish several workflows and services: all or none",
    description="If one definition is refused, none is published, and `problems` has the errors of"
    " all of them, up to the first faulty one of more than 1 MiB."
    " They may refer to each other in any order. Store their bundles first. The"
    f" request has at most {BATCH_LIMIT} bytes.",
    response_model=WorkflowBatchApplied,
    responses=responses(
        *WRITES, "malformed", "request-timeout", "conflict", "too-large", "unsupported-media-type"
    ),
    openapi_extra=json_body_doc(WorkflowBatchRequest),
)
async def apply_workflows(
    uploads: TheUploads, author: TheAuthor, request: Request, started_from: StartedFrom = None
) -> Response:
    data = await read_json(request, BATCH_LIMIT)
    return await offload_response(
        request, partial(_publish, uploads, author, request, data, started_from)
    )


async def _publish(
    uploads: Uploads, author: str, request: Request, data: bytes, started_from: str | None
) -> Response:
    backend, batch = uploads.backend, _read_batch(data)
    problems = Problems()
    workflows, members = await read_members(backend, uploads, batch.items, author, problems)
    if not (batch.dry_run or problems.found):
        await record_file_changes(backend, workflows.values())
    located = {
        at: await with_project(
            backend, member, batch.items[at].project, batch.items[at].file, started_from
        )
        for at, member in members.items()
    }
    # Even if the request is refused already, the ledger says what else is wrong.
    answers = await _propose(backend, located, batch.dry_run or bool(problems.found))
    items = []
    for index, answer in answers.items():
        if isinstance(answer, str):
            problems.add_refusal(index, answer)
        else:
            items.append((workflows[index], *answer))
    if problems.found:
        return problems.answer(request)
    visible, now = uploads.rights.visible, backend.clock.now()
    applied = []
    for workflow, version, created in items:
        note = "" if batch.dry_run else await remarks_on(backend, workflow, created, visible, now)
        applied.append(
            WorkflowApplied(name=workflow.name, version=version, created=created, note=note)
        )
    return respond(WorkflowBatchApplied(items=applied))


async def read_members(
    backend: Backend, uploads: Uploads, items: Sequence[Item], author: str, problems: Problems
) -> tuple[dict[int, Workflow], dict[int, Member]]:
    """Returns the valid definitions and their commands, by their position."""
    with few_suggestions():
        workflows = await _read_items(backend, uploads, items, problems)
    for index, found in check_renames(workflows):
        problems.add(index, InvalidInput([found]))
    by_name = await with_zones_together(backend, workflows.values())
    by_name = {name: await with_whole_waits(backend, x, by_name) for name, x in by_name.items()}
    refused = await check_dated_reads(backend, list(by_name.values()), uploads.rights.visible)
    members, files, at = dict[int, Member](), BundleFiles(backend), backend.clock.now()
    for index, workflow in workflows.items():
        try:
            workflows[index] = complete = by_name[workflow.name]
            if workflow.name in refused:
                raise InvalidInput(refused[workflow.name])
            members[index] = await _member(backend, complete, items[index], author, files, at)
        except (InvalidInput, HttpProblem) as error:
            problems.add(index, error)
    return workflows, members


def check_count(data: bytes) -> None:
    """Raises HttpProblem if a body has far too many definitions, and TooHeavy."""
    spend(BODY_BYTE * len(data))
    # msgspec decodes all items before it counts them. Arguments of tasks can have this name too.
    if data.count(b'"definition"') > 100 * MAX_DEFINITIONS:
        raise HttpProblem("too-large", f"a request has at most {MAX_DEFINITIONS} definitions")


def _read_batch(data: bytes) -> _Batch:
    check_count(data)
    try:
        return msgspec.json.decode(data, type=_Batch)
    except msgspec.ValidationError as error:
        fields = (*_Batch.__struct_fields__, *_BatchItem.__struct_fields__)
        raise InvalidInput([convert_msgspec_error(error, fields)]) from None
    except (msgspec.DecodeError, RecursionError) as error:
        raise HttpProblem("malformed", f"the body is not valid JSON: {error}") from None


async def _read_items(
    backend: Backend, uploads: Uploads, items: Sequence[Item], problems: Problems
) -> dict[int, Workflow]:
    """Returns the definitions that are valid, by their position."""
    workflows, first = dict[int, Workflow](), dict[str, int]()
    for index, item in enumerate(items):
        try:
            workflow = await _read_item(backend, uploads, item)
            if (other := first.setdefault(workflow.name, index)) != index:
                raise InvalidInput([Problem(f"item {other} has the same name", field="name")])
            workflows[index] = workflow
        except (InvalidInput, HttpProblem) as error:
            problems.add(index, error)
            if len(item.definition) > JSON_LIMIT:
                break  # Further definitions of this size would delay the answer by seconds.
        if len(problems.found) >= MAX_PROBLEMS:
            break
    return workflows


async def _read_item(backend: Backend, uploads: Uploads, item: Item) -> Workflow:
    if len(item.definition) > WORKFLOW_LIMIT:
        raise InvalidInput([Problem("is too large", allowed=f"{WORKFLOW_LIMIT} bytes")])
    definition = decode_body(bytes(item.definition))
    if not isinstance(definition, dict):
        raise InvalidInput([Problem("has to be an object")])
    workflow = await receive_definition(backend, uploads, definition)
    if workflow.service is None and item.replicas is not None:
        raise InvalidInput([Problem("is a workflow, and only a service has `replicas`")])
    return workflow


async def _member(
    backend: Backend, workflow: Workflow, item: Item, author: str, files: BundleFiles, at: int
) -> Member:
    """Returns the command that would publish the definition alone."""
    packed = await packed_for_log(backend, workflow, files)
    await check_hidden_edits(backend, workflow, files)
    needs = required_apply_version(workflow)
    if workflow.service is None:
        return ApplyWorkflow2(at, workflow.name, needs, packed)
    return ApplyService(at, workflow.name, needs, packed, item.replicas, author)


async def _propose(
    backend: Backend, members: Mapping[int, Located], dry_run: bool
) -> dict[int, tuple[int, bool] | str]:
    """Returns for each member its version and whether it is new, or why it is refused."""
    if not members:
        return {}
    id, listed = backend.entropy(8).hex(), list(members.values())
    commands = publish_commands(backend.clock.now(), id, listed, dry_run=dry_run)
    answers = await backend.propose(*commands)
    if isinstance(answers[-1], Refusal):
        first = next(answer for answer in answers if isinstance(answer, Refusal))
        raise Overloaded(f"{first.reason}; nothing was published: try again")
    results = msgspec.convert(answers[-1], list[tuple[int, bool] | str])
    return dict(zip(members, results, strict=True))
