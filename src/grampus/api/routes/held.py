"""Routes for the runs, backfills, users and webhooks that are held after a restore."""

from __future__ import annotations

from shlex import quote
from typing import Annotated, Literal

from fastapi import Path

from grampus.api.dependencies import AppState, TheState, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import json_body
from grampus.api.router import may_be_heavy
from grampus.api.schemas.base import time_text
from grampus.api.schemas.upkeep import HeldLine, HeldList, HeldRequest
from grampus.domain.schedules.event_schedule import HOOK_TOPICS
from grampus.errors import InvalidInput, NotFound, Problem, Refused
from grampus.ledger.restores.commands import DecideHeld, EndHold
from grampus.ledger.restores.queries import Held, list_held, list_held_users
from grampus.ledger.topics.queries import list_hooks

router = new_router("/api/v1", wait_until_current, tags=["cluster"])

#: Number of decisions in one log entry.
BATCH = 50
#: By kind, the command to use instead of `cancel`.
_KEEP_OUT = {"user": "user disable", "group": "user revoke", "webhook": "webhook delete"}


def _line(held: Held) -> HeldLine:
    return HeldLine.of(held, tick=None if held.tick is None else time_text(held.tick))


async def _read_held(state: AppState) -> list[Held]:
    hooks = await state.backend.reads.query(list_hooks)
    users = list_held_users(await state.access.table(), hooks, state.backend.clock.now())
    return [*await state.backend.reads.query(list_held), *users]


@router.get("/cluster/held", operation_id="listHeld", summary="List what is held after a restore")
@may_be_heavy
async def get_held(state: TheState) -> HeldList:
    return HeldList(items=[_line(each) for each in await _read_held(state)])


@router.post(
    "/cluster/held/{action}",
    operation_id="decideHeld",
    summary="Release or cancel what is held after a restore",
    description="Returns what it has changed. `cancel` also skips cleanup tasks.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def decide_held(
    state: TheState,
    author: TheAuthor,
    action: Annotated[Literal["release", "cancel"], Path(description="The decision.")],
    asked: Annotated[HeldRequest, json_body()],
) -> HeldList:
    if asked.all == bool(asked.ids):
        raise InvalidInput([Problem("pass either `ids` or `all`", field="ids")])
    backend, release = state.backend, action == "release"
    if asked.all and release:
        ending = EndHold(backend.clock.now())
        unwrap_answer(await backend.propose(ending))
        await backend.barrier()
    held = {each.id: each for each in await _read_held(state)}
    if unknown := [id for id in asked.ids if id not in held]:
        raise NotFound(
            f"{unknown[0]:.100} isn't held, so nothing was changed: grampus cluster held"
        )
    chosen = [each for each in held.values() if asked.all or each.id in asked.ids]
    if not release and (users := [held[id] for id in asked.ids if held[id].access]):
        name, kind = users[0].id, users[0].kind
        raise Refused(
            f"{name} is a {kind}, so nothing was changed. To end their access:"
            f" grampus {_KEEP_OUT[kind]} {quote(name.removeprefix(HOOK_TOPICS))}"
        )
    changed: list[HeldLine] = []
    for start in range(0, len(chosen), BATCH):
        batch, now = chosen[start : start + BATCH], backend.clock.now()
        answers = await backend.propose(*(DecideHeld(now, e.id, release, author) for e in batch))
        changed += (
            _line(each)
            for each, answer in zip(batch, answers, strict=True)
            if unwrap_answer([answer])
        )
    return HeldList(items=changed)
