"""Routes that show and refresh the pinned packages of workflows, services and jobs."""

from __future__ import annotations

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import TheAuthor
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import TheRun, no_workflow
from grampus.api.routes.workflows.workflows import Name
from grampus.api.schemas.workflows.packages import (
    PackageList,
    PackageRefreshAnswer,
    PackageResolution,
    PackagesAnswer,
    PinnedPackage,
)
from grampus.errors import NotFound
from grampus.ledger.packages.commands import RefreshPackages
from grampus.ledger.packages.queries import ResolutionView, list_resolutions, newest_version
from grampus.ledger.runs.queries.queries import RunQueries

router = new_router("/api/v1", wait_until_current, tags=["workflows"])


@router.get(
    "/workflows/{name}/packages",
    operation_id="getPackages",
    summary="Show the package versions that new runs of a workflow, service or job get",
    responses=responses("not-found", "version-mismatch"),
)
@may_be_heavy
async def get_packages(backend: TheBackend, rights: TheRights, name: Name) -> PackagesAnswer:
    version = await backend.reads.query(newest_version, name, rights.visible)
    if version is None:
        raise no_workflow(name, None)
    return await _answer(backend, name, version, None)


@router.get(
    "/runs/{id}/packages",
    operation_id="getRunPackages",
    summary="Show the package versions of a run",
    responses=responses("not-found", "version-mismatch"),
)
@may_be_heavy
async def get_run_packages(backend: TheBackend, run: TheRun) -> PackagesAnswer:
    view = await backend.reads.query(RunQueries.run, run)
    if view is None:
        raise NotFound(f"there is no run {run}")
    return await _answer(backend, view.workflow, view.version, run)


@router.post(
    "/workflows/{name}/packages/refresh",
    operation_id="refreshPackages",
    summary="Resolve the packages of a workflow, service or job again for new runs",
    description="Existing runs keep their versions. A running service replaces its replicas.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def refresh_packages(
    backend: TheBackend, name: Name, author: TheAuthor
) -> PackageRefreshAnswer:
    command = RefreshPackages(backend.clock.now(), name, author)
    restarted = unwrap_answer(await backend.propose(command))
    return PackageRefreshAnswer(workflow=name, restarted=bool(restarted))


async def _answer(backend: Backend, name: str, version: int, run: str | None) -> PackagesAnswer:
    lists = [
        PackageList(tasks=each.tasks, resolutions=list(map(_resolution, each.resolutions)))
        for each in await backend.reads.query(list_resolutions, name, version, run)
    ]
    return PackagesAnswer(workflow=name, version=version, lists=lists)


def _resolution(view: ResolutionView) -> PackageResolution:
    packages = [PinnedPackage.of(pin, hashes=[h.hex() for h in pin.hashes]) for pin in view.pins]
    return PackageResolution.of(view, packages=packages)
