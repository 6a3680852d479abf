"""Routes for the versions of a workflow and their graphs. Both also exist for deleted workflows,
whose finished runs are kept."""

from __future__ import annotations

import asyncio
from typing import Annotated

from fastapi import Query, Response

from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.requests import paging
from grampus.api.responses import origin_answer, respond
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.runs.runs import no_workflow
from grampus.api.routes.workflows.workflows import Name, Version
from grampus.api.schemas.base import PAGE, PAGE_LIMIT
from grampus.api.schemas.workflows.workflows import (
    GraphAnswer,
    GraphDataset,
    GraphTask,
    VersionAnswer,
    VersionPage,
)
from grampus.domain.airflow.tasks import operator_of
from grampus.domain.datasets.options import has_datasets
from grampus.domain.flow.dataset_nodes import find_dataset_nodes
from grampus.domain.flow.rules import FlowRules
from grampus.domain.graph import rules_of, upstream_of
from grampus.ledger.access.queries import version_authors
from grampus.ledger.deployments.queries import read_origins
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import WorkflowView

router = new_router("/api/v1", wait_until_current, tags=["workflows"])


@router.get(
    "/workflows/{name}/graph",
    operation_id="getGraph",
    summary="Show the tasks of a workflow with their dependencies",
    response_model=GraphAnswer,
    responses=responses("not-found"),
)
@may_be_heavy
async def get_graph(
    backend: TheBackend, rights: TheRights, name: Name, version: Version = None
) -> Response:
    view = await backend.reads.query(RunQueries.workflow, name, version, rights.visible)
    if view is None:
        raise no_workflow(name, version)
    # On a thread, because a workflow can have thousands of tasks.
    return await asyncio.to_thread(lambda: respond(graph_answer(view)))


def graph_answer(view: WorkflowView) -> GraphAnswer:
    tasks = view.definition.tasks
    index = {task.name: position for position, task in enumerate(tasks)}
    order = FlowRules(tasks).order() if has_datasets(view.definition) else ()
    return GraphAnswer(
        name=view.name,
        version=view.version,
        tasks=[
            GraphTask(
                name=task.name,
                kind=str(task.action.__struct_config__.tag),
                task_group=task.task_group,
                operator=operator_of(task),
                after=[index[name] for name in upstream_of(task, index)],
                rules=list(rules_of(task)),
            )
            for task in tasks
        ],
        datasets=[GraphDataset(**node._asdict()) for node in find_dataset_nodes(tasks, order)],
    )


@router.get(
    "/workflows/{name}/versions",
    operation_id="listVersions",
    summary="List the versions of a workflow, newest first",
    responses=responses("not-found"),
)
@may_be_heavy
async def list_versions(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")] = PAGE,
    cursor: paging.Cursor = None,
    before: Annotated[
        int | None, Query(ge=2, le=2**31, description="Only versions below this one.")
    ] = None,
) -> VersionPage:
    before = before if cursor is None else paging.read_seq(cursor)
    views = await backend.reads.query(RunQueries.versions, name, limit + 1, before, rights.visible)
    if not views and cursor is None:
        raise no_workflow(name)
    span = (views[-1].version, views[0].version) if views else (0, 0)
    authors = await backend.reads.query(version_authors, name, *span)
    origins = await backend.reads.query(read_origins, name, *span)
    items = [
        VersionAnswer.of(
            v, author=authors.get(v.version), origin=origin_answer(origins.get(v.version))
        )
        for v in views[:limit]
    ]
    more = paging.of_seq(items[-1].version) if len(views) > limit else None
    return VersionPage(items=items, next=more)
