"""Routes for pools, which limit how many tasks use something at once."""

from __future__ import annotations

from typing import Annotated

from fastapi import Path

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import json_body
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.schemas.pools import PoolAnswer, PoolHolder, PoolList, PoolRequest
from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.errors import InvalidInput, NotFound, Problem
from grampus.ids import is_name
from grampus.ledger.pools.commands import DeletePool, SetPool, SetPoolRate
from grampus.ledger.pools.queries import PoolView, list_pools

router = new_router("/api/v1", wait_until_current, tags=["pools"])

Name = Annotated[str, Path(description="Name of the pool.", max_length=64, examples=["warehouse"])]


def _answer(view: PoolView) -> PoolAnswer:
    return PoolAnswer.of(view, holders=[PoolHolder.of(each) for each in view.holders])


async def _find(backend: Backend, name: str, visible: Visible = ALL_NAMES) -> PoolAnswer:
    """Raises NotFound."""
    for view in await backend.reads.query(list_pools, backend.clock.now(), visible):
        if view.name == name:
            return _answer(view)
    raise NotFound(f"there is no pool {name}; to create it: grampus pool set {name} 3")


@router.get(
    "/pools",
    operation_id="listPools",
    summary="List pools by name",
)
@may_be_heavy
async def get_pools(backend: TheBackend, rights: TheRights) -> PoolList:
    found = await backend.reads.query(list_pools, backend.clock.now(), rights.visible)
    return PoolList(items=[_answer(view) for view in found])


@router.get(
    "/pools/{name}",
    operation_id="getPool",
    summary="Show which tasks use a pool, and how many are waiting",
    responses=responses("not-found"),
)
@may_be_heavy
async def get_pool(backend: TheBackend, rights: TheRights, name: Name) -> PoolAnswer:
    return await _find(backend, name, rights.visible)


@router.put(
    "/pools/{name}",
    operation_id="setPool",
    summary="Create a pool, or change its places or its rate",
    description="Attempts that run go on, also when there are more of them than places.",
    responses=responses(*WRITES, "conflict"),
)
async def put_pool(
    backend: TheBackend, name: Name, author: TheAuthor, asked: Annotated[PoolRequest, json_body()]
) -> PoolAnswer:
    if not is_name(name):
        allowed = "letters, digits and _, not a digit first, at most 64"
        raise InvalidInput([Problem("not a valid name of a pool", field="name", found=repr(name),
                                    allowed=allowed)])  # fmt: skip
    fields = backend.clock.now(), name, asked.places, author
    if asked.rate is None:
        unwrap_answer(await backend.propose(SetPool(*fields)))
    else:
        unwrap_answer(await backend.propose(SetPoolRate(*fields, asked.rate)))
    return await _find(backend, name)


@router.delete(
    "/pools/{name}",
    operation_id="deletePool",
    summary="Delete a pool that no task uses",
    description="Refused while the newest version of a workflow or an unfinished run has tasks in"
    " the pool.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def delete_pool(backend: TheBackend, name: Name, author: TheAuthor) -> None:
    unwrap_answer(await backend.propose(DeletePool(backend.clock.now(), name, author)))
