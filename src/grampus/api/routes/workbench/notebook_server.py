"""Route that starts the notebook server. Its service belongs to Grampus, so users do not apply
it."""

from __future__ import annotations

import asyncio

import msgspec
from fastapi import Response

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.notes.kernels import list_kernels
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import author_name
from grampus.api.responses import respond
from grampus.api.schemas.workflows.workflows import WorkflowApplied
from grampus.domain.access.reservations import WORKBENCH_GROUP
from grampus.domain.required_version import required_apply_version
from grampus.domain.service import WORKBENCH
from grampus.domain.workbench import definitions_number, notebook_server
from grampus.domain.workflow import DEFAULT_GROUP, Workflow
from grampus.errors import Refused
from grampus.ledger.reservations.queries import list_reservations
from grampus.ledger.runs.commands import pack_definition
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.commands import ApplyService, RestartService
from grampus.ledger.services.queries.services import read_service

NO_JUPYTER = (
    "no worker has JupyterLab. Install the workbench extra on a worker of group {}"
    " and restart that worker. To get the command, run `grampus doctor` there; in the sources of"
    " Grampus it is: pip install '.[workbench]'"
)
WRONG_GROUP = (
    "the notebook server runs in the group {group}, but JupyterLab is only in: {others}. Start"
    " another worker with `--group {group}` and the workbench extra, for example on the same"
    " machine. Kernels can still run in any group"
)
#: How long a worker counts as new; how often, and at which interval, its kernels are looked for.
NEW_WORKER_MS, KERNEL_CHECKS, KERNEL_CHECK_S = 3_000, 30, 0.1
router = new_router("/api/v1", wait_until_current, tags=["interpreters"])


@router.post(
    "/workbench",
    operation_id="startWorkbench",
    summary="Start the notebook server",
    description="Has no effect while it runs. Its state is that of the service `grampus.workbench`."
    " A newer release of Grampus replaces the notebook server of an older one.",
    response_model=WorkflowApplied,
    responses=responses(*WRITES, "conflict"),
)
async def start_workbench(backend: TheBackend) -> Response:
    group = await _find_group(backend)
    if not await _has_kernels(backend, group):
        if others := {each.group for each in await list_kernels(backend.keys)} - {group}:
            raise Refused(WRONG_GROUP.format(group=group, others=", ".join(sorted(others))))
        raise Refused(NO_JUPYTER.format(group))
    workflow = notebook_server(group)
    service = await backend.reads.query(read_service, workflow.name)
    if service is not None:
        applied = await backend.reads.query(RunQueries.workflow, workflow.name, service.version)
        if (
            applied
            and applied.definition.tasks[0].group == group
            and definitions_number(applied.definition) >= definitions_number(workflow)
        ):
            if service.stopped or (service.scaling and not service.replicas):
                command = RestartService(backend.clock.now(), workflow.name, author_name())
                unwrap_answer(await backend.propose(command))
            return _answer(service.version, False)
    return _answer(*await _apply(backend, workflow))


async def move_notebook_server(backend: Backend) -> None:
    """Moves a running notebook server after the reservation of its group has begun or ended."""
    service = await backend.reads.query(read_service, WORKBENCH)
    if service is not None and not service.stopped:
        applied = await backend.reads.query(RunQueries.workflow, WORKBENCH, service.version)
        group = await _find_group(backend)
        if applied and applied.definition.tasks[0].group != group:
            await _apply(backend, notebook_server(group))


async def _has_kernels(backend: Backend, group: str) -> bool:
    """Waits briefly for a new worker, which publishes its kernels a moment after it is ready."""
    for _ in range(KERNEL_CHECKS):
        if any(each.group == group for each in await list_kernels(backend.keys)):
            return True
        workers, now = await backend.reads.query(RunQueries.workers), backend.clock.now()
        if not any(w.group == group and 0 <= now - w.since < NEW_WORKER_MS for w in workers):
            break
        await asyncio.sleep(KERNEL_CHECK_S)
    return False


async def _find_group(backend: Backend) -> str:
    reserved = await backend.reads.query(list_reservations)
    return WORKBENCH_GROUP if any(each.pattern == WORKBENCH for each in reserved) else DEFAULT_GROUP


def _answer(version: int, created: bool) -> Response:
    return respond(
        WorkflowApplied(name=notebook_server().name, version=version, created=created, note="")
    )


async def _apply(backend: Backend, workflow: Workflow) -> tuple[int, bool]:
    command = ApplyService(
        backend.clock.now(), workflow.name, required_apply_version(workflow),
        pack_definition(workflow.content()), None, author_name(),
    )  # fmt: skip
    answer = unwrap_answer(await backend.propose(command))
    version, created = msgspec.convert(answer, tuple[int, bool])
    return version, created
