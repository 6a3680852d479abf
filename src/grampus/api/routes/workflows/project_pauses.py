"""Routes that pause and resume all schedules of a project."""

from __future__ import annotations

from typing import Annotated, cast

from fastapi import Path

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import author_name
from grampus.api.requests.pauses import Until, read_end
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.schemas.workflows.schedules import ProjectPaused
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.errors import Forbidden, NotFound
from grampus.ledger.pauses.commands import PauseProject
from grampus.ledger.pauses.queries import schedules_of_project

router = new_router("/api/v1", wait_until_current, tags=["schedules"])

Name = Annotated[str, Path(description="Name of the project.", max_length=64)]


@router.post(
    "/sources/{name}/pause",
    operation_id="pauseProject",
    summary="Pause the schedules of a project: all of them, or none",
    description="A schedule that has a pause of its own keeps it, at least until this one ends.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def pause_project(
    backend: TheBackend, rights: TheRights, name: Name, until: Until = None
) -> ProjectPaused:
    end = None if until is None else read_end(until, backend.clock.now())
    return await _set_paused(backend, rights, name, end, paused=True)


@router.post(
    "/sources/{name}/resume",
    operation_id="resumeProject",
    summary="Resume the schedules that were paused with their project",
    description="A schedule that has a pause of its own stays paused.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def resume_project(backend: TheBackend, rights: TheRights, name: Name) -> ProjectPaused:
    return await _set_paused(backend, rights, name, None, paused=False)


async def _set_paused(
    backend: Backend, rights: Rights, project: str, until: int | None, *, paused: bool
) -> ProjectPaused:
    await backend.barrier()
    names = await backend.reads.query(schedules_of_project, project)
    workflows = set(map(workflow_of, names))
    if not any(map(rights.visible.has, workflows)):
        advice = "`grampus workflow show NAME` names the project of a workflow"
        raise NotFound(f"there is no project {project} with schedules: {advice}")
    if not all(rights.caller.may(rights.role, each) for each in workflows):
        text = f"{project} has scheduled workflows on which you lack the role operator"
        raise Forbidden(f"{text}, so nothing has changed. Name each of your schedules instead")
    command = PauseProject(backend.clock.now(), project, names, paused, until, author_name())
    others = set(cast(list[str], unwrap_answer(await backend.propose(command))))
    schedules = [name for name in names if name not in others]
    return ProjectPaused.of(command, schedules=schedules, others=sorted(others))
