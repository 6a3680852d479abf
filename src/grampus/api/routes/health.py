"""Route for the health conditions."""

from __future__ import annotations

from fastapi import Request

from grampus.api.backend import Backend
from grampus.api.dependencies import IgnoredStale, TheBackend, new_router
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.schemas.base import time_text
from grampus.api.schemas.health import ConditionAnswer, ConditionList
from grampus.api.schemas.user_actions import action_answer
from grampus.api.stale_header import mark_stale_without_leader
from grampus.domain.health.audience import visible_conditions
from grampus.domain.user_action import action_for

router = new_router("/api/v1", tags=["cluster"])


@router.get(
    "/health",
    operation_id="getHealth",
    summary="List what is wrong with the cluster, and what to do",
    description="Without a leader, a server returns the last list that it received, and what it"
    " can see by itself.",
)
async def get_health(
    backend: TheBackend, rights: TheRights, request: Request, stale: IgnoredStale = False
) -> ConditionList:
    mark_stale_without_leader(request, backend)
    return ConditionList(conditions=condition_answers(backend, rights))


def condition_answers(backend: Backend, rights: Rights) -> list[ConditionAnswer]:
    conditions = visible_conditions(backend.conditions(), rights.visible)
    return [
        ConditionAnswer.of(
            each, since=time_text(each.since), action=action_answer(action_for(each))
        )
        for each in conditions
    ]
