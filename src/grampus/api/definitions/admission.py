"""Checks and completes every definition that enters the cluster.

Rule: routes call `admit`. Batches and rollbacks call its parts, and all of them pass through
`check_rights` and `packed_for_log`, so a new check belongs in one of those two.
"""

from __future__ import annotations

import asyncio
import re
from typing import Any, Literal

import msgspec

from grampus.api.backend import Backend
from grampus.api.definitions.approvers import check_approvers
from grampus.api.definitions.atomic import find_blocking_waits
from grampus.api.definitions.bundle_files import BundleFiles
from grampus.api.definitions.databases import check_databases
from grampus.api.definitions.datasets import check_hidden_edits, check_reserved_datasets
from grampus.api.definitions.dated_reads import check_dated_reads
from grampus.api.definitions.followed_workflows import with_followed_zones
from grampus.api.definitions.named_rights import check_named
from grampus.api.definitions.notebook_folders import with_notebook_folders
from grampus.api.definitions.partial_waits import with_whole_waits
from grampus.api.definitions.secrets import check_channels, hidden_problems, with_passwords
from grampus.api.definitions.served_models import check_served_model
from grampus.api.notes.note_access import check_named_notes
from grampus.api.problems import (
    HttpProblem,
    convert_msgspec_error,
)
from grampus.api.rights.uploads import Uploads
from grampus.domain import workflow as model
from grampus.domain.access.roles import Role
from grampus.domain.previous_release import with_marks, without_marks
from grampus.domain.validation.notify import MAX_RULES, too_many_rules
from grampus.domain.validation.size import TASKS_LIMIT, too_many_tasks
from grampus.domain.validation.workflow import finish
from grampus.errors import InvalidInput, Problem
from grampus.ids import is_name
from grampus.ledger.apply_versions import CONVERTED_VERSION
from grampus.ledger.runs.commands import (
    COMMAND_LIMIT,
    pack_definition,
)
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.system.allowance import spend

#: Maximum size of a packed definition in bytes. The other fields of its command need the remaining
#: 1024 bytes.
DEFINITION_LIMIT = COMMAND_LIMIT - 1024
#: The microseconds that checking takes. Routes that admit definitions must be `may_be_heavy`.
_DEFINITION_COST, _TASK_COST = 300, 100
_STRUCTS = (
    *(model.Workflow, model.Task, model.Param, model.Schema, model.Retry, model.Schedule),
    *(model.Shell, model.Python, model.Http, model.Sql, model.Sleep, model.Notebook, model.Score),
    *(model.StartWorkflow, model.Wait, model.Approve),
    *(model.Service, model.Endpoint, model.HealthCheck, model.Resources),
)
_FIELDS = sorted({name for struct in _STRUCTS for name in struct.__struct_fields__})

#: With "try", the definition is a trial's or a job's. What a job calls counts as published,
#: because it writes the real datasets.
Purpose = Literal["publish", "try"]

_TASK = re.compile(r"tasks\[(\d+)\](.*)\Z", re.DOTALL)


async def admit(
    backend: Backend, uploads: Uploads, definition: dict[str, Any], purpose: Purpose = "publish"
) -> tuple[model.Workflow, bytes]:
    """Returns a client's definition with all defaults, and its packed form for a command. Raises
    InvalidInput, Forbidden or HttpProblem."""
    workflow = await receive_definition(backend, uploads, definition, purpose)
    workflow = await with_whole_waits(backend, await with_followed_zones(backend, workflow), {})
    if purpose == "publish":
        if refused := await check_dated_reads(backend, [workflow], uploads.rights.visible):
            raise InvalidInput(refused[workflow.name])
    files = BundleFiles(backend)
    packed = await packed_for_log(backend, workflow, files)
    if purpose == "publish":
        await check_hidden_edits(backend, workflow, files)
    return workflow, packed


def read_definition(definition: dict[str, Any]) -> model.Workflow:
    """Parses and checks the definition of a client. Raises InvalidInput with all errors."""
    _count_entries(definition)
    try:
        workflow, problems = finish(msgspec.convert(without_marks(definition), model.Workflow))
    except msgspec.ValidationError as error:
        raise InvalidInput(
            [_with_task_name(convert_msgspec_error(error, _FIELDS), definition)]
        ) from error
    if problems := problems or _hidden_problems(definition):
        raise InvalidInput(problems)
    return workflow


async def receive_definition(
    backend: Backend, uploads: Uploads, definition: dict[str, Any], purpose: Purpose = "publish"
) -> model.Workflow:
    """Like `read_definition`, with the passwords that answers of this cluster hide.
    Raises Forbidden unless the caller may apply it."""
    if isinstance(name := definition.get("name"), str):
        uploads.rights.require(name, Role.AUTHOR)
    _count_entries(definition)
    tasks = definition.get("tasks")
    spend(_DEFINITION_COST + _TASK_COST * (len(tasks) if isinstance(tasks, list) else 0))
    workflow = await asyncio.to_thread(read_definition, await with_passwords(backend, definition))
    await check_rights(backend, uploads, workflow, purpose)
    if workflow.bundle is not None and await uploads.foreign([workflow.bundle]):
        raise _missing_bundle(workflow.bundle)
    return with_notebook_folders(workflow)


async def check_rights(
    backend: Backend, uploads: Uploads, workflow: model.Workflow, purpose: Purpose = "publish"
) -> None:
    """Raises Forbidden if the caller may not use what a definition names, and InvalidInput if its
    approvers can't answer."""
    if workflow.is_job and purpose == "publish":
        text = "a job can't be published or called: start it with `grampus submit`"
        raise InvalidInput([Problem(text, field="is_job")])
    check_named(uploads.rights, workflow, is_private=purpose == "try" and not workflow.is_job)
    await check_reserved_datasets(backend, workflow)
    if workflow.atomic and (blocking := await backend.reads.query(find_blocking_waits, workflow)):
        raise InvalidInput(blocking)
    if any(isinstance(task.action, model.Approve) for task in workflow.tasks):
        if problems := await backend.reads.query(check_approvers, workflow):
            raise InvalidInput(problems)
    caller, is_shared = uploads.rights.caller, purpose == "publish"
    await check_named_notes(backend, uploads.directory, caller, workflow, is_shared=is_shared)


def _missing_bundle(hash: str) -> HttpProblem:
    text = f"bundle {hash} is not stored here: PUT it to /api/v1/bundles first"
    return HttpProblem("missing-bundle", text)


def _count_entries(definition: dict[str, Any]) -> None:
    if isinstance(tasks := definition.get("tasks"), list) and len(tasks) > TASKS_LIMIT:
        raise InvalidInput([too_many_tasks(len(tasks))])
    if isinstance(rules := definition.get("notify"), list) and len(rules) > MAX_RULES:
        raise InvalidInput([too_many_rules(len(rules))])


def _hidden_problems(definition: dict[str, Any]) -> list[Problem]:
    return [_with_task_name(each, definition) for each in hidden_problems(definition)]


def _with_task_name(problem: Problem, definition: dict[str, Any]) -> Problem:
    """Replaces the index of a task in the field by its name: `tasks.load.retry`."""
    if match := _TASK.match(problem.field or ""):
        task = definition["tasks"][int(match[1])]
        name = task.get("name") if isinstance(task, dict) else None
        if isinstance(name, str) and is_name(name):
            field = f"tasks.{name}{match[2]}"
            return Problem(problem.message, field=field, found=problem.found)
    return problem


async def packed_for_log(
    backend: Backend, workflow: model.Workflow, files: BundleFiles | None = None
) -> bytes:
    """Returns the packed definition for a command. Raises HttpProblem if it is too large or if its
    bundle is not stored, and InvalidInput if the bundle lacks a file or a database URL is wrong."""
    await check_databases(backend, workflow)
    await check_channels(backend, workflow)
    await check_served_model(backend, workflow)
    is_converted = await backend.reads.query(RunQueries.has_version, CONVERTED_VERSION)
    packed = pack_definition(workflow.content() if is_converted else with_marks(workflow.content()))
    if len(packed) > DEFINITION_LIMIT:
        raise HttpProblem(
            "too-large",
            f"the definition has {len(packed)} bytes when compressed, and the limit is "
            f"{DEFINITION_LIMIT}: use fewer tasks, or move text into files of the bundle",
        )
    files = files or BundleFiles(backend)
    if workflow.bundle is not None and not await files.is_stored(workflow.bundle):
        raise _missing_bundle(workflow.bundle)
    await files.check(workflow)
    return packed
