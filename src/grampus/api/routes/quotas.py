"""Routes for quotas, which limit the slots, GPUs and priority of a team."""

from __future__ import annotations

from typing import Annotated

from fastapi import Path, Query

from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.bodies import json_body
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.schemas.quotas import QuotaAnswer, QuotaList, QuotaRequest, QuotaUsageAnswer
from grampus.domain.access.roles import EVERYTHING
from grampus.domain.access.visible import Visible
from grampus.domain.definition.workflow_pattern import is_workflow_pattern
from grampus.domain.resources.booking import WHOLE_GPU
from grampus.errors import InvalidInput, NotFound, Problem
from grampus.ledger.quotas.commands import DeleteQuota, SetQuota
from grampus.ledger.quotas.queries import list_quotas
from grampus.ledger.quotas.usage import Usage, read_usage

router = new_router("/api/v1", wait_until_current, tags=["quotas"])

Pattern = Annotated[str, Path(description="The team's names.", max_length=201, examples=["ml_*"])]


@router.get("/quotas", operation_id="listQuotas", summary="List the quotas of teams")
@may_be_heavy
async def get_quotas(
    backend: TheBackend,
    rights: TheRights,
    usage: Annotated[bool, Query(description="Also what each team is using.")] = False,
) -> QuotaList:
    found, visible = await backend.reads.query(list_quotas), rights.visible
    used = await backend.reads.query(read_usage, backend.clock.now()) if usage else {}
    return QuotaList(
        items=[QuotaAnswer.of(q) for q in found if visible.is_affected_by(q.pattern)],
        usage={
            pattern: _usage(each, visible)
            for pattern, each in used.items()
            if visible.is_affected_by(pattern)
        },
    )


def _usage(usage: Usage, visible: Visible) -> QuotaUsageAnswer:
    waiting = {name: count for name, count in usage.waiting.most_common() if visible.has(name)}
    return QuotaUsageAnswer(slots=usage.slots, gpus=usage.gpus / WHOLE_GPU, waiting=waiting)


@router.put(
    "/quotas/{pattern}",
    operation_id="setQuota",
    summary="Create the quota of a team, or change some of its limits",
    description="Running attempts continue, even if they use more than the new quota.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def put_quota(
    backend: TheBackend, pattern: Pattern, asked: Annotated[QuotaRequest, json_body()]
) -> QuotaAnswer:
    if pattern == EVERYTHING or not is_workflow_pattern(pattern):
        allowed = "a prefix such as ml_*, or the name of one workflow"
        problem = Problem("not a team", field="pattern", found=repr(pattern), allowed=allowed)
        raise InvalidInput([problem])
    command = SetQuota(backend.clock.now(), pattern, asked.slots, asked.gpus, asked.priority)
    unwrap_answer(await backend.propose(command))
    for quota in await backend.reads.query(list_quotas):
        if quota.pattern == pattern:
            return QuotaAnswer.of(quota)
    raise NotFound(f"somebody has just deleted the quota of {pattern}")


@router.delete(
    "/quotas/{pattern}",
    operation_id="deleteQuota",
    summary="Lift all limits of a team",
    responses=responses(*WRITES, "not-found"),
)
async def delete_quota(backend: TheBackend, pattern: Pattern) -> None:
    unwrap_answer(await backend.propose(DeleteQuota(backend.clock.now(), pattern)))
