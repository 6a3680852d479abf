"""Routes about the requests to a service: their counts and latencies, which the leader adds up for
all gateways, and an example of one."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from typing import Annotated, Literal

import msgspec
from fastapi import Query
from pydantic import ValidationError

from grampus.api.dependencies import TheState, new_router, wait_until_current
from grampus.api.problems import responses
from grampus.api.routes.services.services import Name, missing
from grampus.api.schemas.base import time_text
from grampus.api.schemas.services.services import (
    ServiceExampleAnswer,
    ServiceTrafficAnswer,
    TrafficHistoryAnswer,
    TrafficPointAnswer,
    VersionTrafficAnswer,
)
from grampus.api.service_calls import ServiceCall
from grampus.auth.endpoints import service_token
from grampus.domain.cluster.latency import quantile
from grampus.domain.service import service_path
from grampus.errors import NoQuorum, ServerUnreachable
from grampus.ledger.services.queries.services import read_service
from grampus.ledger.services.queries.wording import model_names
from grampus.protocol import VersionTraffic
from grampus.protocol.traffic import TrafficHistory

router = new_router("/api/v1", wait_until_current, tags=["services"])

#: The values of `history` in ms.
_SPANS: dict[str | None, int] = {"15m": 900_000, "3h": 10_800_000, "24h": 86_400_000}
_COUNTS = [each.name for each in msgspec.structs.fields(VersionTraffic) if each.default == 0]


@router.get(
    "/services/{name}/traffic",
    operation_id="getServiceTraffic",
    summary="Show how requests to a service go",
    description="Counts of all gateways by version, for the last minutes. They are kept in the"
    " memory of the leader, so they begin anew with each leader.",
    responses=responses("not-found", "no-quorum"),
)
async def get_traffic(
    state: TheState,
    name: Name,
    history: Annotated[
        Literal["15m", "3h", "24h"] | None,
        Query(description="Also the requests over this time, for charts."),
    ] = None,
) -> ServiceTrafficAnswer:
    if await state.backend.reads.query(read_service, name) is None:
        raise await missing(state, name)
    found = await state.backend.service_traffic(name, _SPANS.get(history, 0))
    if found is None:
        raise NoQuorum("the leader has the counts, and does not respond: try again in a moment")
    versions = {each.version for each in (*found.recent, *found.step)}
    models = await state.backend.reads.query(model_names, name, versions)
    now = state.backend.clock.now()
    return ServiceTrafficAnswer(
        seconds=found.window // 1000,
        versions=[_traffic(each, models[each.version]) for each in found.recent],
        total=_traffic(_total(name, found.recent), ""),
        step=[_traffic(each, models[each.version]) for each in found.step],
        history=None if found.history is None else _history(found.history, now),
    )


@router.get(
    "/services/{name}/example",
    operation_id="getServiceExample",
    summary="Show an example request for a model service",
    description="A replica makes it up from the inputs of its model. A server does not know those"
    " of a pickle, because it never opens one.",
    responses=responses("not-found"),
)
async def get_example(state: TheState, name: Name) -> ServiceExampleAnswer:
    view = await state.backend.reads.query(read_service, name)
    if view is None:
        raise await missing(state, name)
    answer = ServiceExampleAnswer(inputs=[])
    if view.live_model and view.ready:
        token = service_token(state.endpoint_key, name, view.token_number)
        call = ServiceCall(f"{service_path(name)}/example", {"Authorization": f"Bearer {token}"})
        with suppress(ServerUnreachable, ValidationError):
            if (reply := await state.backend.ask_service(call)).status == 200:
                answer = ServiceExampleAnswer.model_validate_json(reply.body)
    return answer


def _traffic(counted: VersionTraffic, model: str) -> VersionTrafficAnswer:
    return VersionTrafficAnswer.of(
        counted,
        p50_ms=_milliseconds(counted, 0.5),
        p99_ms=_milliseconds(counted, 0.99),
        p95_ms=_milliseconds(counted, 0.95),
        model=model,
    )


def _total(service: str, versions: list[VersionTraffic]) -> VersionTraffic:
    latency = Counter[int]()
    for each in versions:
        latency.update(each.latency)
    counts = {name: sum(getattr(each, name) for each in versions) for name in _COUNTS}
    return VersionTraffic(service, 0, latency=latency, **counts)


def _history(found: TrafficHistory, now: int) -> TrafficHistoryAnswer:
    points = [
        TrafficPointAnswer.of(
            each,
            at=time_text(now - each.age),
            seconds=each.length / 1000,
            p50_ms=_rounded(each.p50),
            p95_ms=_rounded(each.p95),
        )
        for each in found.points
    ]
    return TrafficHistoryAnswer(
        interval=found.interval // 1000, since=time_text(now - found.age), points=points
    )


def _milliseconds(counted: VersionTraffic, share: float) -> float | None:
    return _rounded(quantile(counted.latency, share))


def _rounded(value: float | None) -> float | None:
    return None if value is None else float(f"{value:.3g}")
