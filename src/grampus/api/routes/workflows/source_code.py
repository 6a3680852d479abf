"""Routes for the code of a version, and for the differences between versions.

Rule: only authors read code. It can contain the passwords that definitions hide from viewers, and
the bundle of a folder has the files of other workflows.
"""

from __future__ import annotations

import asyncio
from typing import Annotated, Literal

from fastapi import Query

from grampus.api.backend import Backend
from grampus.api.definitions.code import TEXT_LIMIT, Code, read_code
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.deployments.differences import CodeComparison, definition_diff, definition_text
from grampus.api.problems import responses
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import no_workflow
from grampus.api.routes.workflows.workflows import Name, Version
from grampus.api.schemas.workflows.sources import (
    DefinitionText,
    DiffAnswer,
    FileDiff,
    SourceFileAnswer,
    SourceFileInfo,
    SourceFileList,
)
from grampus.domain.access.roles import Role
from grampus.domain.workflow import Python, Workflow
from grampus.errors import NotFound
from grampus.ledger.deployments.queries import read_origin, version_before
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import WorkflowView

router = new_router("/api/v1", wait_until_current, tags=["workflows"])


async def find_version(
    backend: Backend, rights: Rights, name: str, version: int | None
) -> WorkflowView:
    """Raises NotFound, also for a version that is private to others."""
    view = await backend.reads.query(RunQueries.workflow, name, version, rights.visible)
    if view is None:
        raise no_workflow(name, version)
    return view


@router.get(
    "/workflows/{name}/definition",
    operation_id="getDefinitionText",
    summary="Show the definition of a workflow as YAML",
    responses=responses("not-found"),
)
@may_be_heavy
async def get_definition(
    backend: TheBackend, rights: TheRights, name: Name, version: Version = None
) -> DefinitionText:
    view = await find_version(backend, rights, name, version)
    return DefinitionText.of(view, yaml=await asyncio.to_thread(definition_text, view.definition))


@router.get(
    "/workflows/{name}/files",
    operation_id="listSourceFiles",
    summary="List the files that were published with a workflow",
    responses=responses("not-found"),
)
@may_be_heavy
async def list_files(
    backend: TheBackend, rights: TheRights, name: Name, version: Version = None
) -> SourceFileList:
    view = await find_version(backend, rights, name, version)
    code = await read_code(backend, view.definition.bundle)
    if code is None:
        return SourceFileList.of(view, stored=False, main=None, files=[])
    origin = await backend.reads.query(read_origin, name, view.version)
    main = _main_file(code, view.definition, origin.file if origin else "")
    files = [SourceFileInfo(path=path, size=each.file_size) for path, each in code.files.items()]
    return SourceFileList.of(view, stored=True, main=main, files=files)


def _main_file(code: Code, workflow: Workflow, declared_in: str) -> str | None:
    actions = (task.action for task in workflow.tasks)
    modules = (each.call.partition(":")[0] for each in actions if isinstance(each, Python))
    likely = (
        declared_in,
        declared_in.rpartition("/")[2],
        *(f"{workflow.name}{suffix}" for suffix in (".py", ".yaml", ".yml")),
        *(f"{module.replace('.', '/')}.py" for module in modules),
        *code.files,
    )
    return next((path for path in likely if path in code.files), None)


@router.get(
    "/workflows/{name}/file",
    operation_id="getSourceFile",
    summary="Read a file that was published with a workflow",
    description=f"The response has at most the first {TEXT_LIMIT} bytes of the file.",
    responses=responses("not-found"),
)
@may_be_heavy
async def get_file(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    path: Annotated[str, Query(max_length=4096, description="As in the list of files.")],
    version: Version = None,
) -> SourceFileAnswer:
    view = await find_version(backend, rights, name, version)
    code = await read_code(backend, view.definition.bundle)
    if code is None:
        raise NotFound(f"the files of version {view.version} of {name} were deleted")
    if path not in code.files:
        raise NotFound(f"version {view.version} of {name} has no file {path[:200]!r}")
    size, text = code.files[path].file_size, await asyncio.to_thread(code.text, path)
    return SourceFileAnswer(path=path, size=size, text=text, truncated=size > TEXT_LIMIT)


@router.get(
    "/workflows/{name}/diff",
    operation_id="getDiff",
    summary="Compare two versions of a workflow, in definition and code",
    responses=responses("not-found"),
)
@may_be_heavy
async def get_diff(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    first: Annotated[
        int | None,
        Query(alias="from", ge=1, le=2**31, description="Default: the version before `to`."),
    ] = None,
    to: Version = None,
) -> DiffAnswer:
    view = await find_version(backend, rights, name, to)
    first = first or await backend.reads.query(version_before, name, view.version)
    old = None if first is None else (await find_version(backend, rights, name, first)).definition
    bundles = None if old is None else old.bundle, view.definition.bundle
    code: Literal["shown", "forbidden", "deleted"] = "forbidden"
    files: list[FileDiff] | None = None
    if bundles[0] == bundles[1] or rights.caller.may(Role.AUTHOR, name):
        files = await CodeComparison(backend).files(*bundles)
        code = "deleted" if files is None else "shown"
    definition = await asyncio.to_thread(definition_diff, old, view.definition)
    return DiffAnswer(
        name=name, from_version=first, to_version=view.version, definition=definition, code=code,
        files=files or [],
    )  # fmt: skip
