"""Routes for workers, and for health and metrics of this server."""

from __future__ import annotations

import asyncio
from typing import Annotated, Literal

from fastapi import Depends, Path, Query, Request, Response

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, TheState, new_router, wait_until_current
from grampus.api.identity.authentication import MAX_UNHEARD_MS
from grampus.api.metrics.cluster_metrics import render_conditions, render_server
from grampus.api.metrics.expiry_metrics import render_expiry
from grampus.api.metrics.gpu_metrics import render_gpus
from grampus.api.metrics.run_metrics import (
    render_dates,
    render_demand,
    render_failing,
    render_runs,
)
from grampus.api.metrics.usage_metrics import render_usage
from grampus.api.offloading.offload import offload_scrape
from grampus.api.problems import WRITES, HttpProblem, responses, unwrap_answer
from grampus.api.requests.author import author_name
from grampus.api.responses import respond, worker_answer
from grampus.api.rights.rights import TheRights
from grampus.api.room_answers import RoomAnswers
from grampus.api.router import may_be_heavy
from grampus.api.schemas.workers import (
    DemandAnswer,
    Health,
    LiveAttemptAnswer,
    LiveAttemptList,
    Readiness,
    WorkerAnswer,
    WorkerAttemptsAnswer,
    WorkerList,
)
from grampus.domain.definition.groups import GROUP_NAME
from grampus.domain.health.audience import public_alarms
from grampus.domain.resources.demand import Demand
from grampus.domain.resources.room import Room
from grampus.errors import NotFound
from grampus.ledger.date_states.summary import count_by_workflow
from grampus.ledger.elastic.demand import read_demand
from grampus.ledger.expiry.queries import read_snapshot_rule
from grampus.ledger.health.usage import read_usage
from grampus.ledger.isolation.queries import is_isolation_on
from grampus.ledger.runs.commands import DrainWorker
from grampus.ledger.runs.queries.measures import read_measures
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import WorkerAttemptsView

router = new_router("")


@router.get(
    "/api/v1/workers",
    operation_id="listWorkers",
    summary="List workers",
    dependencies=[Depends(wait_until_current)],
    tags=["workers"],
)
@may_be_heavy
async def list_workers(backend: TheBackend, rights: TheRights) -> WorkerList:
    views = await backend.reads.query(RunQueries.workers)
    present = await backend.connected_workers()
    if present is None:  # The leader does not answer, so it is not asked again.
        room = RoomAnswers(Room(), {})
    else:
        room = await RoomAnswers.read(backend, rights.visible)
    is_on = await backend.reads.query(is_isolation_on)
    items = [worker_answer(view, present, room.resources(view.session), is_on) for view in views]
    return WorkerList(items=items, queue=room.queue(), waiting=room.waiting)


@router.get(
    "/api/v1/attempts",
    operation_id="listLiveAttempts",
    summary="Show what each worker runs",
    description="Attempts that have not ended, by worker. Some of them can still wait for a slot.",
    dependencies=[Depends(wait_until_current)],
    tags=["workers"],
)
@may_be_heavy
async def list_live_attempts(backend: TheBackend, rights: TheRights) -> LiveAttemptList:
    views = await backend.reads.query(RunQueries.live_attempts, rights.visible)
    return LiveAttemptList(items=[_attempts_answer(view) for view in views])


def _attempts_answer(view: WorkerAttemptsView) -> WorkerAttemptsAnswer:
    return WorkerAttemptsAnswer.of(
        view, attempts=[LiveAttemptAnswer.of(each) for each in view.attempts]
    )


@router.get(
    "/api/v1/demand/{group}",
    operation_id="getDemand",
    summary="Show how many workers a group needs",
    description="For autoscalers. A group that has no work gets zeros, even if it is unknown.",
    dependencies=[Depends(wait_until_current)],
    tags=["workers"],
)
@may_be_heavy
async def get_demand(
    backend: TheBackend,
    group: Annotated[str, Path(pattern=f"^{GROUP_NAME}$", description="Name of the group.")],
) -> DemandAnswer:
    demand = await backend.reads.query(read_demand, backend.clock.now())
    return DemandAnswer.of(demand.get(group, Demand()), group=group)


_DRAINS = responses("not-found", *WRITES)
WorkerName = Annotated[str, Path(max_length=64, description="Name of the worker.")]


@router.post(
    "/api/v1/workers/{name}/drain",
    operation_id="drainWorker",
    summary="Give a worker no new attempts",
    description="Its running attempts continue, unless they are preemptible."
    " The worker stays drained after a restart.",
    response_model=WorkerAnswer,
    responses=_DRAINS,
    tags=["workers"],
)
async def drain_worker(backend: TheBackend, name: WorkerName) -> Response:
    return await _drain(backend, name, True)


@router.post(
    "/api/v1/workers/{name}/undrain",
    operation_id="undrainWorker",
    summary="Give a drained worker new attempts again",
    response_model=WorkerAnswer,
    responses=_DRAINS,
    tags=["workers"],
)
async def undrain_worker(backend: TheBackend, name: WorkerName) -> Response:
    return await _drain(backend, name, False)


@router.delete(
    "/api/v1/workers/{name}",
    operation_id="removeWorker",
    summary="Remove a worker and revoke its key",
    description="The worker gets no new attempts, is disconnected within seconds, and needs a new "
    "join token to return. Its tasks start again on other workers when their leases end.",
    responses=responses("not-found", "conflict", "no-quorum", *WRITES),
    tags=["workers"],
)
async def remove_worker(backend: TheBackend, name: WorkerName) -> None:
    await backend.cluster.revoke("worker", name)


async def _drain(backend: Backend, name: str, draining: bool) -> Response:
    unwrap_answer(
        await backend.propose(DrainWorker(backend.clock.now(), name, draining, author_name()))
    )
    found = [view for view in await backend.reads.query(RunQueries.workers) if view.name == name]
    if not found:
        raise NotFound(f"there is no worker {name}")
    return respond(worker_answer(found[0], await backend.connected_workers()))


@router.get(
    "/healthz",
    operation_id="isAlive",
    summary="Check whether the server is alive",
    description="Needs no token.",
    tags=["node"],
)
async def is_alive() -> Health:
    return Health(status="ok")


@router.get(
    "/readyz",
    operation_id="isReady",
    summary="Check whether the server accepts work",
    description="Needs no token. `alarms` lists problems that a person has to solve. A leader"
    " accepts "
    "work when a worker is connected; with `for=keys`, it is ready without one.",
    responses=responses("not-ready"),
    tags=["node"],
)
async def is_ready(
    backend: TheBackend,
    purpose: Annotated[
        Literal["work", "keys", "voting"],
        Query(
            alias="for",
            description="What the server is needed for. `keys` includes locks and sessions."
            " With `voting`, it must also be a voter that has caught up.",
        ),
    ] = "work",
) -> Readiness:
    status = backend.status
    alarms = public_alarms(backend.conditions())
    if purpose == "voting":
        not_ready_reason = status.not_voting_reason()
    elif purpose == "keys":
        not_ready_reason = status.keys_not_ready_reason()
    else:
        not_ready_reason = status.not_ready_reason()
    if not_ready_reason:
        reasons = "; ".join([not_ready_reason, *alarms])
        raise HttpProblem("not-ready", reasons, {"Retry-After": "1"})
    return Readiness(status="ok", alarms=alarms)


@router.get(
    "/metrics",
    operation_id="getMetrics",
    summary="Metrics for Prometheus",
    response_class=Response,
    responses={
        200: {"content": {"text/plain": {"schema": {"type": "string"}}}},
        **responses(),
    },
    tags=["node"],
)
async def get_metrics(shared: TheState, request: Request, rights: TheRights) -> Response:
    backend, run_counts = shared.backend, shared.backend.run_counts
    text = render_server(await backend.cluster.view())
    if rights.caller.token and backend.unheard() > MAX_UNHEARD_MS:
        # The token may have been revoked meanwhile, so it gets nothing about anybody's work.
        return Response(text, media_type=shared.metrics.media_type)
    text += render_conditions(backend.conditions())
    now = backend.clock.now()
    counts = await backend.reads.query(RunQueries.counts)
    measures = await offload_scrape(request, read_measures, now, *run_counts.questions())
    run_counts.answer(measures)
    text += shared.metrics.render(
        counts,
        backend.status,
        shared.notifier.streams,
        backend.traffic(),
        await asyncio.to_thread(backend.log_bytes),
    )
    text += render_runs(run_counts, measures, now).encode()
    text += render_dates(run_counts, await offload_scrape(request, count_by_workflow)).encode()
    failing = await offload_scrape(request, RunQueries.failing_workflows)
    text += render_failing(run_counts, failing).encode()
    text += render_demand(await offload_scrape(request, read_demand, now)).encode()
    last_snapshot = (await backend.reads.query(read_snapshot_rule)).last
    text += render_expiry(await backend.expiries.list(), last_snapshot).encode()
    usages = [*await backend.reads.query(read_usage), shared.watches.usage()]
    text += render_usage(usages).encode()
    # Only the leader has workers. Others don't ask it, so that they respond while it is down.
    if backend.status.connected():
        views = await backend.reads.query(RunQueries.workers)
        names = {view.session: view.name for view in views}
        text += render_gpus(await backend.read_room(()), names).encode()
    return Response(text, media_type=shared.metrics.media_type)
