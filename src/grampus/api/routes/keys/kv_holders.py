"""Routes that show who holds locks, sessions and registrations, and the one that breaks a lock."""

from __future__ import annotations

from functools import cache, partial
from typing import Annotated

from fastapi import Query

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router
from grampus.api.problems import responses
from grampus.api.requests.bodies import json_body
from grampus.api.rights.keys import check_end, check_read, may_read, may_use_sessions_of
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.keys.kv import KEY_WRITES
from grampus.api.routes.keys.kv_sessions import LockName
from grampus.api.schemas.base import PAGE, PAGE_LIMIT
from grampus.api.schemas.keys.holders import (
    BreakLockRequest,
    ListedLock,
    ListedRegistration,
    ListedSession,
    LockPage,
    LockPlace,
    RegistrationPage,
    SessionHolder,
    SessionPage,
)
from grampus.api.schemas.keys.keys import NUMBER
from grampus.cluster.locks import place_key, queue_prefix
from grampus.domain.cluster.key_names import MEMBERS
from grampus.errors import NotFound, Refused
from grampus.ledger.access.session_owners import read_owner
from grampus.ledger.keys import holders
from grampus.ledger.keys.commands import Compare, DeleteOp
from grampus.ledger.keys.holders import Claim, LockView
from grampus.ledger.keys.limits import KEY_LIMIT, check_name
from grampus.ledger.keys.queries import KeyQueries
from grampus.ledger.keys.values import SessionInfo

router = new_router("/api/v1", tags=["sessions"])

MAX_LISTED_KEYS = 20
_READS = ("no-quorum", "stopped")
_CURSOR = "`next` of the page before."
Limit = Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")]
Cursor = Annotated[str, Query(max_length=KEY_LIMIT, description=_CURSOR)]


@router.get(
    "/sessions",
    operation_id="listSessions",
    summary="List sessions with their keys",
    responses=responses(*_READS),
)
@may_be_heavy
async def list_sessions(
    backend: TheBackend,
    rights: TheRights,
    limit: Limit = PAGE,
    cursor: Annotated[int, Query(ge=0, le=NUMBER, description=_CURSOR)] = 0,
) -> SessionPage:
    def read(keys: KeyQueries) -> list[tuple[SessionInfo, list[bytes]]]:
        is_open = cache(lambda account: may_use_sessions_of(rights, read_owner(keys, account)))
        return holders.list_sessions(keys, cursor, limit + 1, partial(may_read, rights), is_open)

    found = await backend.keys.query(read)
    items = []
    for session, owned in found[:limit]:
        shown = [key.decode() for key in owned]
        items.append(ListedSession.of(session, key_count=len(shown), keys=shown[:MAX_LISTED_KEYS]))
    return SessionPage(items=items, next=str(items[-1].id) if len(found) > limit else None)


@router.get(
    "/registrations",
    operation_id="listRegistrations",
    summary="List registrations with their holders",
    responses=responses(*_READS),
)
@may_be_heavy
async def list_registrations(
    backend: TheBackend, rights: TheRights, limit: Limit = PAGE, cursor: Cursor = ""
) -> RegistrationPage:
    is_shown = partial(may_read, rights)
    found = await backend.keys.query(
        lambda keys: holders.list_registrations(keys, cursor.encode(), limit + 1, is_shown)
    )
    return RegistrationPage(
        items=[_registration(each) for each in found[:limit]],
        next=found[limit - 1].key.decode() if len(found) > limit else None,
    )


@router.get(
    "/locks",
    operation_id="listLocks",
    summary="List locks with their holders and waiters",
    responses=responses(*_READS),
)
@may_be_heavy
async def list_locks(
    backend: TheBackend, rights: TheRights, limit: Limit = PAGE, cursor: Cursor = ""
) -> LockPage:
    is_shown = partial(may_read, rights)
    found = await backend.keys.query(
        lambda keys: holders.list_locks(keys, cursor, limit + 1, is_shown)
    )
    items = [_lock(each) for each in found[:limit]]
    return LockPage(items=items, next=items[-1].name if len(found) > limit else None)


@router.get(
    "/locks/{name:path}",
    operation_id="getLock",
    summary="Show who holds a lock, and who waits",
    responses=responses(*_READS, "not-found"),
)
async def get_lock(backend: TheBackend, rights: TheRights, name: LockName) -> ListedLock:
    return _lock(await _find_lock(backend, rights, name))


@router.post(
    "/locks:break",
    operation_id="breakLock",
    summary="Take a lock away from its holder",
    description="From now on, the holder's keep-alives are answered with `session-unknown`. The"
    " next in line gets the lock when that session is closed, or its time to live has run out. The"
    " response doesn't wait for that.",
    responses=responses(*KEY_WRITES, "not-found"),
)
async def break_lock(
    backend: TheBackend, rights: TheRights, asked: Annotated[BreakLockRequest, json_body()]
) -> None:
    holder = (await _find_lock(backend, rights, asked.name)).holder
    if holder.created != asked.token:
        raise Refused(
            f"the holder of lock {asked.name} has token {holder.created}, not {asked.token}:"
            " nothing was changed"
        )
    if (session := holder.session) is not None:
        if session.revoked:
            return
        if holder.key != place_key(asked.name, session.id):
            raise Refused(
                f"{holder.key.decode()} was put by hand, so its holder wouldn't notice: stop that"
                " program, or delete the key"
            )
        await check_end(rights, backend.keys, session.id)
    is_same = Compare(holder.key, "created", "=", holder.created)
    await backend.keys.txn((is_same,), (DeleteOp(holder.key),))


async def _find_lock(backend: Backend, rights: Rights, name: str) -> LockView:
    check_name(name, "lock")
    check_read(rights, queue_prefix(name))
    found = await backend.keys.query(lambda keys: holders.read_lock(keys, queue_prefix(name)))
    if found is None:
        raise NotFound(f"nobody holds lock {name}; to list locks: grampus kv locks")
    return found


def _lock(view: LockView) -> ListedLock:
    waiters = [_place(each) for each in view.waiters]
    return ListedLock.of(view, holder=_place(view.holder), waiters=waiters)


def _place(claim: Claim) -> LockPlace:
    return LockPlace(
        key=claim.key.decode(), token=claim.created, value=_text(claim), session=_session(claim)
    )


def _registration(claim: Claim) -> ListedRegistration:
    name, _, id = claim.key.removeprefix(MEMBERS).decode().partition("/")
    return ListedRegistration(name=name, id=id, address=_text(claim), session=_session(claim))


def _text(claim: Claim) -> str:
    return claim.value.decode(errors="backslashreplace")


def _session(claim: Claim) -> SessionHolder | None:
    return None if claim.session is None else SessionHolder.of(claim.session)
