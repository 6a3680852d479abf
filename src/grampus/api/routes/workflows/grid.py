"""Route for the grid of a workflow: the states of its tasks in the newest runs."""

from __future__ import annotations

import asyncio
from typing import Annotated

from fastapi import Query, Response

from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.requests.ledger_tag import NOT_MODIFIED, TheTag
from grampus.api.reruns.outdated_views import describe_runs
from grampus.api.responses import respond, run_brief
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.workflows.workflows import Name
from grampus.api.schemas.workflows.grid import GridAnswer
from grampus.errors import NotFound
from grampus.ledger.runs.queries.overview.grid import LETTERS, MAX_CELLS, MAX_RUNS
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import GridView

router = new_router("/api/v1", wait_until_current, tags=["workflows"])

_LEGEND = {letter: state for state, letter in LETTERS.items()}


@router.get(
    "/workflows/{name}/grid",
    operation_id="getGrid",
    summary="Show the states of all tasks in the newest runs",
    description=f"The response has at most {MAX_CELLS} letters, so fewer runs of a workflow with"
    " many tasks, but at least one. It also exists for a deleted workflow that still has runs."
    " A rerun takes the place of the run that it repairs.",
    response_model=GridAnswer,
    responses={**NOT_MODIFIED, **responses("not-found")},
)
@may_be_heavy
async def get_grid(
    backend: TheBackend,
    rights: TheRights,
    tag: TheTag,
    name: Name,
    runs: Annotated[int, Query(ge=1, le=MAX_RUNS, description="Maximum number of runs.")] = 60,
) -> Response:
    view = await backend.reads.query(RunQueries.grid, name, runs)
    if view is None:
        raise NotFound(f"there is no workflow {name}")
    ids = [run.id for run in view.runs]
    outdated = await backend.reads.query(describe_runs, name, ids, rights.visible)
    return await asyncio.to_thread(
        lambda: respond(grid_answer(view, outdated), headers=tag.headers)
    )


def grid_answer(view: GridView, outdated: dict[str, str] | None = None) -> GridAnswer:
    return GridAnswer(
        tasks=list(view.tasks),
        runs=[run_brief(run) for run in view.runs],
        cells=list(view.cells),
        legend=_LEGEND,
        outdated=outdated or {},
    )
