"""Route for the grid of a workflow: the states of its tasks in the newest runs."""

from __future__ import annotations

import asyncio
from typing import Annotated, Literal

from fastapi import Query, Response

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.requests.ledger_tag import NOT_MODIFIED, TheTag
from grampus.api.reruns.outdated_views import describe_runs
from grampus.api.responses import local_text, respond, run_answers, run_brief
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.workflows.workflows import Name
from grampus.api.schemas.workflows.grid import GridAnswer, SkippedColumn
from grampus.domain.access.visible import Visible
from grampus.errors import NotFound
from grampus.ledger.runs.queries.overview.grid import LETTERS, MAX_CELLS, MAX_RUNS
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import GridView
from grampus.system.allowance import extend_allowance

router = new_router("/api/v1", wait_until_current, tags=["workflows"])

_LEGEND = {letter: state for state, letter in LETTERS.items()}
#: What the details of 60 runs may cost.
_DETAILS_ALLOWANCE = 20_000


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
    by: Annotated[
        Literal["run", "tick"],
        Query(description="With `tick`, you get the current run of each of the newest ticks."),
    ] = "run",
) -> Response:
    if by == "tick":
        view, more = await _read_by_tick(backend, name, runs, rights.visible)
    else:
        view, more = await backend.reads.query(RunQueries.grid, name, runs, rights.visible), {}
    if view is None:
        raise NotFound(f"there is no workflow {name}")
    ids = [run.id for run in view.runs]
    outdated = await backend.reads.query(describe_runs, name, ids, rights.visible)
    return await asyncio.to_thread(
        lambda: respond(grid_answer(view, outdated).model_copy(update=more), headers=tag.headers)
    )


async def _read_by_tick(
    backend: Backend, name: str, limit: int, visible: Visible
) -> tuple[GridView | None, dict[str, object]]:
    """Also returns the fields that only this form of the response has."""
    from grampus.ledger.runs.queries.tick_grid import read_tick_grid

    extend_allowance(_DETAILS_ALLOWANCE)
    if (found := await backend.reads.query(read_tick_grid, name, limit, visible)) is None:
        return None, {}
    return found.grid, {
        "details": await run_answers(backend, found.details),
        "earlier": {run: list(map(run_brief, others)) for run, others in found.earlier.items()},
        "skipped": [
            SkippedColumn.of(each, local=local_text(each.tick, each.tz)) for each in found.skipped
        ],
    }


def grid_answer(view: GridView, outdated: dict[str, str] | None = None) -> GridAnswer:
    return GridAnswer(
        tasks=list(view.tasks),
        runs=[run_brief(run) for run in view.runs],
        cells=list(view.cells),
        legend=_LEGEND,
        outdated=outdated or {},
    )
