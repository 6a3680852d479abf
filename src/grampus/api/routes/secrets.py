"""Routes for secrets and connections, and for the key that opens them in backups.

Rule: clients can store values, but no answer contains one. Values are encrypted before they are
proposed (`backend.Vault`).
"""

from __future__ import annotations

from collections.abc import Awaitable, Sequence
from typing import Annotated, Any

from fastapi import Path, Query, Response
from pydantic.json_schema import SkipJsonSchema

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, HttpProblem, responses, unwrap_answer
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import json_body
from grampus.api.requests.recording import record
from grampus.api.responses import respond
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.schemas.base import time_text
from grampus.api.schemas.secrets import (
    IF_LOCKED,
    IF_REVISION,
    AllowRequest,
    BackupKeyAnswer,
    BackupKeyRequest,
    ConnectionAnswer,
    ConnectionList,
    ConnectionRequest,
    IfRevision,
    SecretAnswer,
    SecretList,
    SecretRequest,
    SecretSaved,
    UnlockAnswer,
)
from grampus.domain.access.roles import Role
from grampus.domain.access.visible import Visible
from grampus.domain.airflow.variables import SECTIONS
from grampus.domain.definition.workflow_pattern import (
    FOR_NOTES,
    PATTERN_FORMAT,
    is_workflow_pattern,
)
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.secrets.connection import (
    CHANNEL_KINDS,
    CLUSTER_KINDS,
    TASK_KINDS,
    ConnectionKind,
    read_kind,
    with_kept,
)
from grampus.domain.secrets.secret import CONNECTIONS, NAME_FORMAT, SECRETS, is_secret_name
from grampus.errors import (
    ConditionFailed,
    InvalidInput,
    NotFound,
    Problem,
    Refused,
)
from grampus.ledger.commands import Command
from grampus.ledger.vault.commands import DeleteItem, RecordKeyBackup
from grampus.ledger.vault.queries import ItemView, list_items

router = new_router("/api/v1", wait_until_current, tags=["secrets"])

Name = Annotated[str, Path(description="Its name.", max_length=64, examples=["crm_token"])]
Workflows = Annotated[
    str,
    Query(
        description="Pattern of the workflows that may read it: a name, `etl_*`, or `*`. Of several"
        " items with the same name, the longest pattern that fits counts.",
        max_length=202,
        examples=["etl_*"],
    ),
]
Choice = Annotated[
    str | SkipJsonSchema[None],
    Query(
        description="Pattern of the workflows that may read it: a name, `etl_*`, or `*` for all."
        " Without it, the value for `*` is replaced, and reaches the same names as before. With"
        " users, a new credential needs it.",
        max_length=202,
        examples=["etl_*"],
    ),
]
IfLocked = Annotated[bool, Query(description=IF_LOCKED)]
_NO_STORE = {"Cache-Control": "no-store"}
_SECTIONS = {
    "secret": SECRETS, "connection": CONNECTIONS,
    "variable": SECTIONS["variable"], "airflow-connection": SECTIONS["connection"],
}  # fmt: skip
_PUT_PROBLEMS = (*WRITES, "conflict", "precondition-failed")


def _check(name: str, workflows: str | None) -> None:
    """Raises InvalidInput if no item can have this name and pattern."""
    problems = []
    if not is_secret_name(name):
        problems.append(
            Problem("this cannot be a name", field="name", found=name, allowed=NAME_FORMAT)
        )
    if problems := problems + _check_pattern(workflows):
        raise InvalidInput(problems)


def _check_pattern(workflows: str | None) -> list[Problem]:
    if workflows is None or workflows == FOR_NOTES or is_workflow_pattern(workflows):
        return []
    allowed = f"{PATTERN_FORMAT}; {FOR_NOTES} for the cells of notes"
    text = "this is not a pattern for workflows"
    return [Problem(text, field="workflows", found=workflows, allowed=allowed)]


def item_fields(view: ItemView, locked: Sequence[str]) -> dict[str, Any]:
    return {
        "name": view.name.partition(".")[2], "workflows": view.scope, "revision": view.stamp,
        "changed": time_text(view.changed), "author": view.author, "locked": view.key in locked,
        "limited": view.is_limited,
    }  # fmt: skip


def _secret(view: ItemView, locked: Sequence[str]) -> SecretAnswer:
    return SecretAnswer(**item_fields(view, locked))


def _connection(view: ItemView, locked: Sequence[str]) -> ConnectionAnswer:
    return ConnectionAnswer(**item_fields(view, locked), kind=view.kind, fields=view.fields)


async def _list(backend: Backend, visible: Visible, *which: str) -> list[ItemView]:
    """Returns the items that workflows of the caller can get. `which` is as for `list_items`."""
    found = await backend.reads.query(list_items, *which)
    return [each for each in found if visible.is_affected_by(each.scope)]


async def _check_kind(backend: Backend, rights: Rights, name: str, kind: str | None = None) -> None:
    """Raises Forbidden if servers call a connection of this name or kind, and the caller is no
    admin. Another pattern is no way around that: servers find a connection by its name alone."""
    if not rights.caller.is_admin:
        known = await backend.reads.query(list_items, CONNECTIONS, CONNECTIONS + name)
        for found in (kind, *(each.kind for each in known)):
            if found is not None and found not in TASK_KINDS:
                why = f"{name} is a connection of the kind {found}, which servers call"
                rights.require(None, Role.ADMIN, why=why)


async def _find(backend: Backend, visible: Visible, section: str, name: str) -> list[ItemView]:
    found = await _list(backend, visible, section, section + name)
    if not found:
        raise NotFound(f"there is no {section[:-2]} {name[:64]}")
    return found


async def _unwrap(answer: Awaitable[object]) -> Any:
    """Returns the answer to a command of the vault. Raises HttpProblem if a condition does not
    hold."""
    try:
        return unwrap_answer([await answer])
    except ConditionFailed as error:
        raise HttpProblem("precondition-failed", str(error)) from error


async def _propose(backend: Backend, command: Command) -> object:
    (answer,) = await backend.propose(command)
    return answer


@router.get(
    "/secrets",
    operation_id="listSecrets",
    summary="List secrets by name, without their values",
)
async def list_secrets(backend: TheBackend, rights: TheRights) -> SecretList:
    found = await _list(backend, rights.visible, SECRETS)
    locked = backend.vault.locked()
    return SecretList(items=[_secret(each, locked) for each in found])


@router.get(
    "/secrets/{name}",
    operation_id="getSecret",
    summary="Show for which workflows there is a secret with this name",
    responses=responses("not-found"),
)
async def get_secret(backend: TheBackend, rights: TheRights, name: Name) -> SecretList:
    found = await _find(backend, rights.visible, SECRETS, name)
    locked = backend.vault.locked()
    return SecretList(items=[_secret(each, locked) for each in found])


@router.put(
    "/secrets/{name}",
    operation_id="putSecret",
    summary="Store a secret, in place of that with the same name and pattern",
    description="It is encrypted before it is written anywhere, and no request reads it back.",
    responses=responses(*_PUT_PROBLEMS),
)
async def put_secret(
    backend: TheBackend,
    name: Name,
    author: TheAuthor,
    asked: Annotated[SecretRequest, json_body()],
    workflows: Choice = None,
) -> SecretSaved:
    _check(name, workflows)
    stored = backend.vault.put_secret(
        name, asked.value, scope=workflows, if_stamp=asked.if_revision, by=author
    )
    created = await _unwrap(stored)
    return SecretSaved(name=name, workflows=workflows or "*", created=created)


@router.delete(
    "/secrets/{name}",
    operation_id="deleteSecret",
    summary="Delete a secret",
    status_code=204,
    response_class=Response,
    responses=responses(*WRITES, "not-found", "conflict", "precondition-failed"),
)
async def delete_secret(
    backend: TheBackend,
    name: Name,
    author: TheAuthor,
    workflows: Workflows = "*",
    if_revision: Annotated[IfRevision, Query(description=IF_REVISION)] = None,
    if_locked: IfLocked = False,
) -> Response:
    return await delete_item(backend, SECRETS + name, workflows, if_revision, if_locked, author)


async def delete_item(
    backend: Backend,
    name: str,
    scope: str,
    if_revision: int | None,
    if_locked: bool,
    author: str,
) -> Response:
    if if_locked:
        for each in await backend.reads.query(list_items, "", name):
            if each.scope == scope:
                backend.vault.check_lost(each.key)
    command = DeleteItem(backend.clock.now(), name, scope, if_revision, author)
    await _unwrap(_propose(backend, command))
    return Response(status_code=204)


@router.get(
    "/connections",
    operation_id="listConnections",
    summary="List connections by name, without their secrets",
)
async def list_connections(backend: TheBackend, rights: TheRights) -> ConnectionList:
    found = await _list(backend, rights.visible, CONNECTIONS)
    locked = backend.vault.locked()
    return ConnectionList(items=[_connection(each, locked) for each in found])


@router.get(
    "/connections/{name}",
    operation_id="getConnection",
    summary="Show the connections with this name, without their secrets",
    responses=responses("not-found"),
)
async def get_connection(backend: TheBackend, rights: TheRights, name: Name) -> ConnectionList:
    found = await _find(backend, rights.visible, CONNECTIONS, name)
    locked = backend.vault.locked()
    return ConnectionList(items=[_connection(each, locked) for each in found])


@router.put(
    "/connections/{name}",
    operation_id="putConnection",
    summary="Store a connection, in place of that with the same name and pattern",
    description="URL and header are encrypted before they are written anywhere. Responses show the"
    " URL without its password.",
    responses=responses(*_PUT_PROBLEMS),
)
async def put_connection(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    author: TheAuthor,
    asked: Annotated[ConnectionRequest, json_body()],
    workflows: Choice = None,
) -> SecretSaved:
    _check(name, workflows)
    kind = read_kind(asked.kind)
    if kind is None:
        allowed = [each.value for each in ConnectionKind]
        text = f"there is no such kind of connection{did_you_mean(asked.kind, allowed)}"
        raise InvalidInput([Problem(text, field="kind", allowed=", ".join(allowed))])
    await _check_kind(backend, rights, name, kind)
    fields = asked.fields
    if asked.keep:
        before = backend.vault.read_connection(name, workflows or "*", kind)
        fields = with_kept(fields, before, asked.keep)
    stored = backend.vault.put_connection(
        name, kind, fields, scope=workflows, if_stamp=asked.if_revision, by=author
    )
    created = await _unwrap(stored)
    return SecretSaved(name=name, workflows=workflows or "*", created=created)


@router.delete(
    "/connections/{name}",
    operation_id="deleteConnection",
    summary="Delete a connection",
    status_code=204,
    response_class=Response,
    responses=responses(*WRITES, "not-found", "conflict", "precondition-failed"),
)
async def delete_connection(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    author: TheAuthor,
    workflows: Workflows = "*",
    if_revision: Annotated[IfRevision, Query(description=IF_REVISION)] = None,
    if_locked: IfLocked = False,
) -> Response:
    await _check_kind(backend, rights, name)
    return await delete_item(backend, CONNECTIONS + name, workflows, if_revision, if_locked, author)


@router.post(
    "/secrets:allow",
    operation_id="allowSecret",
    summary="Choose the workflows of a secret, connection or variable, without sending its value",
    description="Its value for `*`, or its only value, is stored for each of the patterns instead.",
    responses=responses(*_PUT_PROBLEMS, "not-found"),
)
async def allow_secret(
    backend: TheBackend, author: TheAuthor, asked: Annotated[AllowRequest, json_body()]
) -> None:
    name, patterns = _SECTIONS[asked.kind] + asked.name, list(dict.fromkeys(asked.workflows))
    stored = {each.scope: each for each in await backend.reads.query(list_items, "", name)}
    source = _choose_source(asked, stored)
    # The source is changed last, so after a failure, everybody still has the value.
    for pattern in sorted(patterns, key=lambda each: each == source.scope):
        await _unwrap(backend.vault.copy(name, source.scope, pattern, author))
    if source.scope not in patterns:
        await delete_item(backend, name, source.scope, source.stamp, False, author)


def _choose_source(asked: AllowRequest, stored: dict[str, ItemView]) -> ItemView:
    """Returns the item whose value gets the patterns. Raises unless it can get all of them."""
    if problems := [each for pattern in asked.workflows for each in _check_pattern(pattern)]:
        raise InvalidInput(problems)
    what = f"{asked.kind} {asked.name}"
    if not stored:
        raise NotFound(f"there is no {what}")
    if "*" not in stored and len(stored) > 1:
        raise Refused(
            f"the {what} has a value for each of {', '.join(stored)}: use `put` with --for to add"
            " another"
        )
    source = stored.get("*") or next(iter(stored.values()))
    if taken := [each for each in asked.workflows if each in stored and each != source.scope]:
        raise Refused(f"the {what} has its own value for {taken[0]}: leave that out, or delete it")
    if source.kind in CLUSTER_KINDS:
        raise Refused(f"the {what} serves the whole cluster, so there are no workflows to choose")
    after = (stored.keys() - {source.scope}) | set(asked.workflows)
    if source.kind in CHANNEL_KINDS and len(after) > 1 and "*" not in after:
        raise Refused(f"the {what} receives alerts, so it can have only one pattern, or `*`")
    return source


@router.get(
    "/cluster/backup-key",
    operation_id="getBackupKey",
    summary="Read the key that opens the secrets in snapshots",
    description="After it is stored safely, say so with `recordBackupKey`: until then the cluster"
    " advises to do it.",
    response_model=BackupKeyAnswer,
    responses=responses("conflict"),
)
async def get_backup_key(backend: TheBackend) -> Response:
    await record(backend, "cluster")
    return respond(BackupKeyAnswer(keys=backend.vault.backup_key()), headers=_NO_STORE)


@router.post(
    "/cluster/backup-key/stored",
    operation_id="recordBackupKey",
    summary="Say that the backup key is stored",
    responses=responses(*WRITES, "conflict"),
)
async def record_backup_key(backend: TheBackend, author: TheAuthor) -> None:
    if ids := backend.vault.key_ids():
        command = RecordKeyBackup(backend.clock.now(), tuple(ids), author)
        await _unwrap(_propose(backend, command))


@router.post(
    "/cluster/backup-key/unlock",
    operation_id="unlockSecrets",
    summary="Open the secrets of a restored cluster with its backup key",
    responses=responses(*WRITES, "conflict"),
)
async def unlock_secrets(
    backend: TheBackend, author: TheAuthor, asked: Annotated[BackupKeyRequest, json_body()]
) -> UnlockAnswer:
    return UnlockAnswer(opened=await backend.vault.unlock(asked.keys, author))
