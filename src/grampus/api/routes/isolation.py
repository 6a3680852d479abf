"""Routes that show and change whether workers isolate teams."""

from __future__ import annotations

from typing import Annotated

from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.bodies import json_body
from grampus.api.router import may_be_heavy
from grampus.api.schemas.isolation import IsolationAnswer, IsolationRequest
from grampus.ledger.isolation.commands import SetIsolation
from grampus.ledger.isolation.queries import read_isolation

router = new_router("/api/v1/cluster/isolation", wait_until_current, tags=["cluster"])


@router.get("", operation_id="getIsolation", summary="Show whether workers isolate teams")
@may_be_heavy
async def get_isolation(backend: TheBackend) -> IsolationAnswer:
    view = await backend.reads.query(read_isolation)
    return IsolationAnswer(**view._asdict())


@router.put(
    "",
    operation_id="setIsolation",
    summary="Turn isolation on or off",
    responses=responses(*WRITES, "conflict"),
)
async def set_isolation(
    backend: TheBackend, asked: Annotated[IsolationRequest, json_body()]
) -> None:
    command = SetIsolation(backend.clock.now(), asked.mode)
    unwrap_answer(await backend.propose(command))
