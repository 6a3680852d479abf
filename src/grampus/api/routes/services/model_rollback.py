"""Route that moves an alias of a model back, together with the services that follow it."""

from __future__ import annotations

from typing import Annotated

import msgspec

from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, HttpProblem, responses, unwrap_answer
from grampus.api.requests.bodies import json_body
from grampus.api.rights.rights import TheRights
from grampus.api.routes.services.models import Alias, Name, TheActor, actor_name, visible_users
from grampus.api.schemas.services.models import ModelRollbackRequest, ModelRolledBack
from grampus.errors import ConditionFailed
from grampus.ledger.models.commands import RollBackModelAlias

router = new_router("/api/v1", wait_until_current, tags=["models"])


@router.post(
    "/models/{model}/aliases/{alias}/rollback",
    operation_id="rollBackModelAlias",
    summary="Roll an alias back",
    description="Services that follow the alias go back with it, without steps.",
    responses=responses(*WRITES, "not-found", "conflict", "precondition-failed"),
)
async def roll_back_alias(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    alias: Alias,
    actor: TheActor,
    body: Annotated[ModelRollbackRequest, json_body()],
) -> ModelRolledBack:
    command = RollBackModelAlias(
        backend.clock.now(), name, alias, body.version, body.if_version, actor_name(actor)
    )
    try:
        answer = unwrap_answer(await backend.propose(command))
    except ConditionFailed as error:
        raise HttpProblem("precondition-failed", str(error)) from error
    before, version = msgspec.convert(answer, tuple[int, int])
    users = await visible_users(backend, rights.visible)
    services = [user.service for user in users if (user.model, user.alias) == (name, alias)]
    return ModelRolledBack(
        model=name, alias=alias, version=version, before=before, services=services
    )
