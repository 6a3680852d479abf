"""Routes that change several keys: transactions, and deleting by prefix."""

from __future__ import annotations

from typing import Annotated

from fastapi import Query, Request, Response

from grampus.api.dependencies import TheBackend, new_router
from grampus.api.identity.on_behalf import TARGET
from grampus.api.problems import responses
from grampus.api.requests.bodies import json_body
from grampus.api.responses import respond
from grampus.api.rights.keys import check_break, check_end, check_session, check_txn, check_write
from grampus.api.rights.rights import TheRights
from grampus.api.routes.keys.kv import KEY_WRITES, SEEN, revision_headers
from grampus.api.schemas.keys.keys import (
    NUMBER,
    CompareBody,
    DeleteBody,
    GetBody,
    KeyDeleted,
    OpAnswer,
    OpBody,
    TxnAnswer,
    TxnRequest,
    key_answer,
    key_bytes,
    value_bytes,
)
from grampus.errors import InvalidInput, Problem, Refused
from grampus.ledger.keys.commands import (
    Compare,
    Deleted,
    DeleteOp,
    GetDone,
    GetOp,
    Op,
    Origin,
    PutOp,
    Target,
    TxnDone,
    Written,
)
from grampus.ledger.keys.limits import check_key, check_prefix, end_of_prefix

router = new_router("/api/v1", tags=["keys"])

#: Fields of a comparison, with their names in the ledger.
_TARGETS: dict[str, Target] = {
    "create_revision": "created",
    "mod_revision": "modified",
    "version": "version",
    "session": "session",
}


@router.post(
    "/kv:txn",
    operation_id="changeKeys",
    summary="Compare and change several keys",
    description="Does `then` if all comparisons hold, else `else`, in one revision. Each key can"
    " be "
    "written once. A read sees the effects of the operations before it. At most 128 KiB can be"
    " read "
    "in total.",
    response_model=TxnAnswer,
    response_model_exclude_none=True,
    responses=responses(*KEY_WRITES, "session-unknown"),
)
async def change_keys(
    backend: TheBackend, rights: TheRights, body: Annotated[TxnRequest, json_body()]
) -> Response:
    compare = [_compare(each, f"compare.{n}") for n, each in enumerate(body.compare)]
    then = [_op(each, f"then.{n}") for n, each in enumerate(body.then)]
    orelse = [_op(each, f"else.{n}") for n, each in enumerate(body.orelse)]
    check_txn(rights, compare, (*then, *orelse))
    for op in (*then, *orelse):
        if isinstance(op, PutOp):
            await check_break(rights, backend.keys, op.key)
        elif isinstance(op, DeleteOp):
            await check_break(rights, backend.keys, op.start, op.end)
    origin = _origin(body, (*then, *orelse))
    await check_session(rights, backend.keys, body.session)
    if origin is not None and origin.seq:
        # A number makes the session's lower ones invalid, so it takes the right to end the session.
        await check_end(rights, backend.keys, origin.session)
    done = await backend.keys.txn(compare, then, orelse, origin=origin)
    if body.sequence is not None and any(isinstance(each, GetDone) for each in done.results):
        raise Refused(f"sequence {body.sequence} was used by another request: use a higher one")
    answer = txn_answer(done).model_dump_json(exclude_none=True)
    headers = {SEEN: f"{backend.keys.history}:{done.revision}"}
    return Response(answer, headers=headers, media_type="application/json")


@router.delete(
    "/kv",
    operation_id="deleteKeys",
    summary="Delete keys by prefix",
    description="Deletes any number of keys, in a revision for every 128. If the request fails,"
    " some may be deleted already: repeat it.",
    response_model=KeyDeleted,
    responses=responses(*KEY_WRITES),
)
async def delete_keys(
    backend: TheBackend,
    rights: TheRights,
    request: Request,
    prefix: Annotated[str, Query(description="The beginning of the keys. It can't be empty.")],
    limit: Annotated[
        int | None, Query(ge=1, le=NUMBER, description="Stop after so many keys. Default: all.")
    ] = None,
) -> Response:
    start = key_bytes(prefix, "query.prefix")
    check_key(start, "prefix")
    check_write(rights, start, is_prefix=True)
    await check_break(rights, backend.keys, start, end_of_prefix(start))
    request.scope[TARGET] = f"{prefix}*"
    deleted = await backend.keys.delete_in_steps(start, limit)
    answer = KeyDeleted(revision=deleted.revision, deleted=deleted.count)
    return respond(answer, headers=revision_headers(backend.keys, deleted.revision))


def _origin(body: TxnRequest, operations: tuple[Op, ...]) -> Origin | None:
    if body.sequence is None:
        return None if body.session is None else Origin(body.session)
    if body.session is None:
        raise InvalidInput([Problem("needs a session", field="sequence")])
    if any(isinstance(each, GetOp) for each in operations):
        # Whoever repeats the number gets the stored response, whatever they may read.
        raise InvalidInput(
            [Problem("is only for writes: read in another request", field="sequence")]
        )
    return Origin(body.session, body.sequence, acked=body.sequence - 1)


def txn_answer(done: TxnDone) -> TxnAnswer:
    results: list[OpAnswer] = []
    for result in done.results:
        match result:
            case Written():
                results.append(OpAnswer(type="put"))
            case Deleted():
                results.append(OpAnswer(type="delete", deleted=result.count))
            case _:
                items = [key_answer(item) for item in result.items]
                results.append(OpAnswer(type="get", items=items, more=result.more))
    return TxnAnswer(revision=done.revision, succeeded=done.succeeded, results=results)


def _compare(body: CompareBody, field: str) -> Compare:
    key = key_bytes(body.key, f"{field}.key")
    given = {name: getattr(body, name) for name in ("value", *_TARGETS)}
    named = [name for name, value in given.items() if value is not None]
    if len(named) != 1:
        allowed = ", ".join(given)
        message = "a comparison needs exactly one of these fields"
        raise InvalidInput([Problem(message, field=field, found=", ".join(named) or "none",
                                    allowed=allowed)])  # fmt: skip
    (name,) = named
    if name == "value":
        return Compare(key, "value", body.op, value_bytes(given[name], f"{field}.value"))
    return Compare(key, _TARGETS[name], body.op, given[name])


def _op(body: OpBody, field: str) -> Op:
    given = [op for op in (body.put, body.delete, body.get) if op is not None]
    if len(given) != 1:
        message = "an operation needs exactly one of put, delete, get"
        raise InvalidInput([Problem(message, field=field)])
    if body.put is not None:
        value = value_bytes(body.put.value, f"{field}.put.value")
        key = key_bytes(body.put.key, f"{field}.put.key")
        return PutOp(key, value, body.put.ephemeral)
    if body.delete is not None:
        return DeleteOp(*_span(body.delete, f"{field}.delete"))
    assert body.get is not None
    return GetOp(*_span(body.get, f"{field}.get"), body.get.limit)


def _span(body: DeleteBody | GetBody, field: str) -> tuple[bytes, bytes]:
    """Returns start and end of the range of keys; the end is empty for a single key."""
    if (body.key is None) is (body.prefix is None):
        raise InvalidInput([Problem("needs either key or prefix", field=field)])
    if body.key is not None:
        key = key_bytes(body.key, f"{field}.key")
        check_key(key)
        return key, b""
    prefix = key_bytes(body.prefix or "", f"{field}.prefix")
    if isinstance(body, DeleteBody):
        check_key(prefix, "prefix")
    check_prefix(prefix)
    return prefix, end_of_prefix(prefix)
