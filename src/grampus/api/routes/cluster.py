"""Routes for cluster members, ledger checks, join tokens and snapshots.

Rule: any server answers, and forwards to the leader what only the leader can do. A snapshot comes
from the ledger of the server that answers.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from enum import StrEnum
from typing import Annotated, Literal

import msgspec
from fastapi import Depends, Path, Query, Request, Response
from starlette.responses import StreamingResponse

from grampus.api.backend import LedgerCheck
from grampus.api.dependencies import IgnoredStale, TheBackend, new_router, wait_until_current
from grampus.api.gateway_url import gateway_advice
from grampus.api.problems import WRITES, responses
from grampus.api.requests.recording import record
from grampus.api.responses import respond
from grampus.api.rights.rights import rights_of
from grampus.api.routes.health import condition_answers
from grampus.api.schemas.base import time_text
from grampus.api.schemas.cluster import (
    CheckAnswer,
    ClusterAnswer,
    FileCheckAnswer,
    LedgerLine,
    MissingFilesAnswer,
    TokenAnswer,
    TokenLine,
    TokenList,
    TokenRequest,
)
from grampus.api.stale_header import mark_stale_without_leader
from grampus.cluster.join_token import LONGEST_LIFE, REUSABLE_LIFE
from grampus.domain.cluster.expiry import find_notice
from grampus.errors import InvalidInput, Problem
from grampus.ledger.alerts.queries import list_troubled
from grampus.ledger.elastic.queries import list_reusable_tokens
from grampus.ledger.health.queries import read_bucket_problems
from grampus.ledger.heartbeat_calls.queries import list_failures
from grampus.ledger.keys.join_tokens import TokenRow
from grampus.ledger.reservations.queries import list_token_groups
from grampus.ledger.restores.queries import count_held_users, list_held

router = new_router("/api/v1", tags=["cluster"])

Name = Annotated[str, Path(min_length=1, max_length=63, description="Name of a server.")]


class Action(StrEnum):
    remove = "remove"
    give_up = "replace"
    transfer = "transfer"


WhichAction = Annotated[Action, Path(description="What to do with the server.")]


@router.get(
    "/cluster",
    operation_id="getCluster",
    summary="Show the servers, the leader, and what to do next",
    description="The response comes from the leader, or from this server if there is no leader.",
    response_model=ClusterAnswer,
)
async def get_cluster(
    backend: TheBackend, request: Request, stale: IgnoredStale = False
) -> Response:
    mark_stale_without_leader(request, backend)
    status = await backend.cluster.request("status", "")
    advice = gateway_advice(backend.gateway())
    if rights_of(request).caller.is_admin:
        advice += await _advice_for_admins(backend)
    return _status_response(backend, request, status, advice)


def _status_response(
    backend: TheBackend, request: Request, status: bytes, advice: Sequence[str] = ()
) -> Response:
    found = msgspec.json.decode(status)
    found["advice"] += advice
    found["needs_key_backup"] = rights_of(request).caller.is_admin and backend.vault.needs_backup()
    conditions = condition_answers(backend, rights_of(request))
    found["conditions"] = [each.model_dump() for each in conditions]
    taken = [x.backups.kept[-1].taken for x in backend.upkeep().values() if x and x.backups.kept]
    found["last_backup"] = time_text(max(taken, default=None))
    return Response(msgspec.json.encode(found), media_type="application/json")


async def _advice_for_admins(backend: TheBackend) -> list[str]:
    """This advice names connections, and only admins can follow it."""
    troubled = await backend.reads.query(list_troubled)
    advice = backend.vault.advice() + [
        f"alerts do not reach {channel}: {error}; after a repair: grampus alert test {channel}"
        for channel, error in troubled
    ]
    advice += [
        f"the heartbeat {name} fails since {time_text(since)[:19]}Z: {error}; to give it"
        f" another URL: grampus connection put {name} heartbeat"
        for name, since, error in await backend.reads.query(list_failures)
    ]
    if servers := await backend.reads.query(read_bucket_problems):
        names = ", ".join(sorted(servers))
        advice.append(f"the bucket has a problem on {names}: grampus cluster storage show")
    now = backend.clock.now()
    notices = (find_notice(item, now) for item in await backend.expiries.list())
    advice += [notice.text for notice in notices if notice is not None]
    if held := await backend.reads.query(list_held):
        advice.append(f"work is held after a restore ({len(held)}): grampus cluster held")
    if users := await backend.reads.query(count_held_users):
        advice.append(f"users or webhooks are held after a restore ({users}): grampus cluster held")
    return advice


@router.post(
    "/cluster/members/{name}/{action}",
    operation_id="changeMember",
    summary="Remove or replace a server, or make it the leader",
    description="`remove`: the server leaves the cluster for good, and its data folder cannot be"
    " used "
    "again. `replace`: its data folder is lost, and the next server that joins under its name"
    " takes "
    "its place. `transfer`: the server becomes the leader. `remove` and `replace` are refused"
    " while stored files depend on the server.",
    response_model=ClusterAnswer,
    responses=responses(*WRITES, "not-found", "conflict", "no-quorum", "not-leader"),
)
async def change_member(
    backend: TheBackend,
    request: Request,
    name: Name,
    action: WhichAction,
    accept_loss: Annotated[
        bool, Query(description="Go on even if the server has the last copy of some files.")
    ] = False,
) -> Response:
    await record(backend, f"{name} {action.value}{' accepting loss' if accept_loss else ''}")
    status = await backend.cluster.request(action.value, name, accept_loss)
    return _status_response(backend, request, status)


@router.get(
    "/cluster/files",
    operation_id="checkFiles",
    summary="Find stored files that no server has",
    description="It checks that the files exist. A scrub also reads them.",
    responses=responses("no-quorum"),
)
async def check_files(backend: TheBackend) -> FileCheckAnswer:
    found = await backend.cluster.check_files()
    lost, unreachable = (
        MissingFilesAnswer(count=each.count, owners=list(each.owners))
        for each in (found.lost, found.unreachable)
    )
    return FileCheckAnswer(lost=lost, unreachable=unreachable)


@router.post(
    "/cluster/checks",
    operation_id="beginCheck",
    summary="Compare the ledgers of the servers now",
    description="All servers compute a checksum of their ledger at the same log entry. Read the "
    "outcome from the same server, with the index of that entry. A server whose ledger differs"
    " from "
    "that of the majority stops for good. This check also runs every 10 minutes.",
    response_model=CheckAnswer,
    responses=responses(*WRITES, "conflict", "no-quorum"),
)
async def begin_check(backend: TheBackend) -> Response:
    return _check(backend.cluster.check(await backend.cluster.begin_check()))


@router.get(
    "/cluster/checks/{index}",
    operation_id="getCheck",
    summary="Show the outcome of a comparison",
    response_model=CheckAnswer,
    responses=responses("not-found", "conflict"),
)
async def get_check(
    backend: TheBackend, index: Annotated[int, Path(ge=1, description="Index of the log entry.")]
) -> Response:
    return _check(backend.cluster.check(index))


def _check(found: LedgerCheck) -> Response:
    rows = [LedgerLine.of(row) for row in found.servers]
    return respond(CheckAnswer(index=found.index, agreed=found.agreed, servers=rows))


@router.post(
    "/cluster/tokens",
    operation_id="makeToken",
    summary="Create a join token",
    description="One node can join with it, or any number of workers if it is reusable. Only this"
    " response contains the token.",
    status_code=201,
    response_model=TokenAnswer,
    responses=responses(*WRITES, "conflict", "no-quorum"),
)
async def make_token(backend: TheBackend, asked: TokenRequest) -> Response:
    if asked.group and asked.role != "worker":
        raise InvalidInput([Problem("only a token for a worker can name a group", field="group")])
    if asked.reusable and (asked.role != "worker" or asked.name):
        raise InvalidInput(
            [Problem("a reusable token is for workers, and cannot name one", field="reusable")]
        )
    if asked.life > LONGEST_LIFE and not asked.reusable:
        raise InvalidInput([Problem("a single-use token lives for at most 7 days", field="life")])
    life = REUSABLE_LIFE if asked.reusable and "life" not in asked.model_fields_set else asked.life
    text, expires = await backend.cluster.make_token(
        asked.role, asked.name, life, asked.group, asked.reusable
    )
    answer = TokenAnswer(token=text, role=asked.role, expires=time_text(expires))
    return respond(answer, 201, {"Cache-Control": "no-store"})


@router.get(
    "/cluster/tokens",
    operation_id="listTokens",
    summary="List join tokens",
    description="The list includes used and expired tokens, without their secrets.",
    responses=responses("no-quorum"),
)
async def list_tokens(backend: TheBackend) -> TokenList:
    rows = await backend.cluster.list_tokens()
    groups = await backend.reads.query(list_token_groups)
    reusable = await backend.reads.query(list_reusable_tokens)
    return TokenList(items=[_line(row, groups.get(row.id, ""), row.id in reusable) for row in rows])


def _line(row: TokenRow, group: str, reusable: bool) -> TokenLine:
    used = None if row.used is None else time_text(row.used)
    role: Literal["server", "worker"] = "server" if row.role == "server" else "worker"
    return TokenLine.of(row, role=role, used=used, group=group, reusable=reusable)


@router.delete(
    "/cluster/tokens/{id}",
    operation_id="revokeToken",
    summary="Revoke a join token",
    description="A node that already used it stays in the cluster.",
    responses=responses(*WRITES, "not-found", "conflict", "no-quorum"),
)
async def revoke_token(
    backend: TheBackend, id: Annotated[str, Path(max_length=64, description="ID of the token.")]
) -> None:
    await backend.cluster.revoke("token", id)


@router.get(
    "/cluster/snapshot",
    operation_id="getSnapshot",
    summary="Download a snapshot of the cluster",
    description="A tar archive for `grampus cluster restore`. It contains the ledger of this server"
    " at one moment, and the blobs to which it refers. Its file `missing` lists blobs that no"
    " server"
    " has.",
    response_class=Response,
    responses={
        200: {"content": {"application/x-tar": {"schema": {"type": "string"}}}},
        **responses("stopped", "no-quorum"),
    },
    dependencies=[Depends(wait_until_current)],
)
async def get_snapshot(backend: TheBackend) -> Response:
    await record(backend, "cluster")
    size, pieces = await backend.cluster.snapshot()
    headers = {"Content-Length": str(size)}
    pieces = _report_end(pieces, size, backend.expiries.on_snapshot)
    return StreamingResponse(pieces, media_type="application/x-tar", headers=headers)


async def _report_end(
    pieces: AsyncIterator[bytes], size: int, on_end: Callable[[], None]
) -> AsyncIterator[bytes]:
    """Calls `on_end` before the last piece, because the client may hang up right after it."""
    async for piece in pieces:
        size -= len(piece)
        if not size:
            on_end()
        yield piece
