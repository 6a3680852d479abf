"""Routes that cancel or delete all runs that match the filters of `GET /runs`.

Rule: a request handles one page of runs, with the same commands as for a single run. It proposes a
few at a time, so that other writes get their turn. The newest runs come first, or cancelling a
running one would start the next one in the queue.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Annotated, Any

from fastapi import Query
from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses
from grampus.api.requests import paging
from grampus.api.requests.author import author_name
from grampus.api.requests.run_filter import PARAM_DOC, TheFilter
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.router import may_be_heavy
from grampus.api.schemas.runs.runs import RunsChanged
from grampus.domain.access.visible import Visible
from grampus.domain.run import FINAL_RUN, RunState
from grampus.errors import InvalidInput, Problem
from grampus.ledger.runs.commands import CancelRun, DeleteRun, Refusal
from grampus.ledger.runs.element_deletion import trim_run
from grampus.ledger.runs.flow_commands import EndCleanup
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.run_list import RunFilter, SelectedRun
from grampus.ledger.runs.queries.work.elements import has_elements

router = new_router("/api/v1", wait_until_current, tags=["runs"])

#: How many runs one request changes, and how many it counts in a dry run.
RUNS_PER_PAGE, COUNTED_PER_PAGE = 200, 2_000
#: At most this many runs share a log entry, and only if they have no more tasks than this.
RUNS_PER_SLICE, TASKS_PER_SLICE = 20, 200
_PAGES = (
    " Each request handles one page, newest first: repeat it with `cursor` until `next` is null. At"
    " least one filter is required."
)
_ROUTE: dict[str, Any] = {
    "responses": responses(*WRITES, "not-found"),
    "openapi_extra": {"parameters": [PARAM_DOC]},
}
DryRun = Annotated[bool, Query(description="Only count the runs.")]
Change = CancelRun | EndCleanup | DeleteRun


@router.post(
    "/runs:cancel",
    operation_id="cancelRuns",
    summary="Cancel the runs that match filters",
    description=f"Leaves out finished runs, and those that you may not cancel.{_PAGES}",
    **_ROUTE,
)
@may_be_heavy
async def cancel_runs(
    backend: TheBackend,
    rights: TheRights,
    wanted: TheFilter,
    now: Annotated[bool, Query(description="End the tasks that clean up, too.")] = False,
    dry_run: DryRun = False,
    cursor: paging.Cursor = None,
) -> RunsChanged:
    states = [each for each in RunState if each not in FINAL_RUN]
    if not now:
        states.remove(RunState.CANCELLING)
    wanted = _narrow(wanted, rights, states, "cancelled")
    kind, by = EndCleanup if now else CancelRun, author_name()
    runs, page = await _read_page(backend, wanted, cursor, dry_run)
    return await _change(backend, page, runs, lambda at, run: kind(at, run, by))


@router.post(
    "/runs:delete",
    operation_id="deleteRuns",
    summary="Delete the finished runs that match filters",
    description=f"Leaves out unfinished runs, and those that you may not delete.{_PAGES}",
    **_ROUTE,
)
@may_be_heavy
async def delete_runs(
    backend: TheBackend,
    rights: TheRights,
    wanted: TheFilter,
    dry_run: DryRun = False,
    cursor: paging.Cursor = None,
) -> RunsChanged:
    wanted = _narrow(wanted, rights, sorted(FINAL_RUN), "deleted")
    runs, page = await _read_page(backend, wanted, cursor, dry_run)
    for run in await backend.reads.query(_with_elements, runs):
        await trim_run(backend.propose, backend.clock.now, run)
    return await _change(backend, page, runs, DeleteRun)


def _narrow(wanted: RunFilter, rights: Rights, states: Collection[str], done: str) -> RunFilter:
    """Returns the filter for the runs that are in `states`, and that the caller may
    change. Raises InvalidInput, Forbidden and NotFound."""
    if wanted == RunFilter(visible=wanted.visible, is_current=wanted.is_current):
        text = f"name the runs that are to be {done} with a filter, such as `workflow` or `state`"
        raise InvalidInput([Problem(text, field="query")])
    if wanted.workflow is not None:
        rights.require_visible("workflow", wanted.workflow)
    chosen = tuple(str(each) for each in states if each in (wanted.states or states))
    if not chosen:
        text, found = f"runs in this state can't be {done}", ", ".join(wanted.states)
        raise InvalidInput([Problem(text, field="state", found=found, allowed=", ".join(states))])
    return replace(wanted, states=chosen, visible=Visible.to(rights.caller, rights.role))


async def _read_page(
    backend: Backend, wanted: RunFilter, cursor: str | None, dry_run: bool
) -> tuple[list[SelectedRun], RunsChanged]:
    """Returns the runs to change, and the answer if none of them is refused."""
    limit = COUNTED_PER_PAGE if dry_run else RUNS_PER_PAGE
    before = paging.read_seq(cursor)
    found = await backend.reads.query(RunQueries.select_runs, limit + 1, before, wanted)
    runs = found[:limit]
    return [] if dry_run else runs, RunsChanged(
        count=len(runs),
        workflows=sorted({each.workflow for each in runs}),
        skipped=0,
        reason="",
        first=paging.of_seq(runs[0].seq + 1) if runs else None,
        next=paging.of_seq(runs[-1].seq) if len(found) > limit else None,
    )


def _with_elements(queries: RunQueries, runs: Sequence[SelectedRun]) -> list[str]:
    return [each.id for each in runs if has_elements(queries, each.id)]


async def _change(
    backend: Backend,
    page: RunsChanged,
    runs: Sequence[SelectedRun],
    command: Callable[[int, str], Change],
) -> RunsChanged:
    reasons = []
    for ids in _slices(runs):
        at = backend.clock.now()
        answers = await backend.propose(*(command(at, run) for run in ids))
        reasons += [each.reason for each in answers if isinstance(each, Refusal)]
    counts = {"count": page.count - len(reasons), "skipped": len(reasons)}
    return page.model_copy(update={**counts, "reason": reasons[0] if reasons else ""})


def _slices(runs: Sequence[SelectedRun]) -> Iterator[list[str]]:
    ids, tasks = list[str](), 0
    for run in runs:
        if ids and (len(ids) == RUNS_PER_SLICE or tasks + run.tasks > TASKS_PER_SLICE):
            yield ids
            ids, tasks = [], 0
        ids.append(run.id)
        tasks += run.tasks
    if ids:
        yield ids
