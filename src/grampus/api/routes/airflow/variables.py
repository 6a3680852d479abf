"""Routes for Airflow's variables and connections. No answer here contains a secret."""

from __future__ import annotations

from typing import Annotated

from fastapi import Path, Query, Response

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, HttpProblem, responses, unwrap_answer
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import json_body
from grampus.api.rights.rights import TheRights
from grampus.api.routes.secrets import Choice, IfLocked, Workflows, delete_item, item_fields
from grampus.api.schemas.secrets import (
    IF_REVISION,
    IfRevision,
    SecretSaved,
    VariableAnswer,
    VariableList,
    VariableRequest,
    VariableValue,
)
from grampus.domain.airflow.requests import Item, ItemKind
from grampus.domain.airflow.variables import MAX_NAME, SECTIONS, secrets_in, stored_value
from grampus.domain.definition.workflow_pattern import PATTERN_FORMAT, is_workflow_pattern
from grampus.domain.secrets.choice import missing_choice
from grampus.errors import (
    ConditionFailed,
    InvalidInput,
    NotFound,
    Problem,
    Refused,
    UsageError,
    VaultLocked,
)
from grampus.ledger.access.queries import has_users
from grampus.ledger.vault.queries import list_items, sealed_items

router = new_router("/api/v1", wait_until_current, tags=["secrets"])

Name = Annotated[str, Path(description="Its name.", max_length=MAX_NAME, examples=["region"])]
Kind = Annotated[ItemKind, Query(description="Whether it is a variable or an Airflow connection.")]
#: The kind in the vault of a variable that a user has marked as secret.
_SECRET = "secret variable"


async def find_scopes(backend: Backend, kind: ItemKind, name: str) -> dict[str, bool]:
    """Returns the patterns for which an item is stored, and whether it is marked as secret."""
    items = await backend.reads.query(sealed_items, SECTIONS[kind] + name)
    return {each.scope: each.kind == _SECRET for each in items}


async def read_item(backend: Backend, kind: ItemKind, name: str, scope: str) -> Item | None:
    value = backend.vault.read_variable(SECTIONS[kind] + name, scope)
    is_secret = (await find_scopes(backend, kind, name)).get(scope, True)
    return None if value is None else Item(value, secrets_in(kind, name, value, is_secret))


async def is_limited(backend: Backend, kind: ItemKind, name: str) -> bool:
    """Returns True if the item for `*` reaches only earlier names. Plain variables reach all."""
    items = await backend.reads.query(sealed_items, SECTIONS[kind] + name)
    return any(each.is_limited for each in items) and await _is_credential(backend, kind, name)


async def _is_credential(backend: Backend, kind: ItemKind, name: str) -> bool:
    """Returns True if there is a connection or a variable with a secret for `*`."""
    try:
        item = await read_item(backend, kind, name, "*")
    except VaultLocked:
        return True
    return item is not None and (kind == "connection" or bool(item.secrets))


async def needs_choice(backend: Backend, kind: ItemKind, name: str) -> bool:
    """Returns True if a credential for `*` would be new, and nobody has chosen that pattern."""
    if not await backend.reads.query(has_users):
        return False
    items = await backend.reads.query(sealed_items, SECTIONS[kind] + name)
    is_open = any(each.scope == "*" and not each.is_limited for each in items)
    return not (is_open or await _is_credential(backend, kind, name))


async def store_item(
    backend: Backend,
    kind: ItemKind,
    name: str,
    scope: str | None,
    value: str,
    by: str,
    secret: bool = False,
    if_revision: int | None = None,
) -> bool:
    """Returns True if the item is new. One that was marked as secret stays so."""
    try:
        value = stored_value(kind, name, value)
    except UsageError as error:
        raise InvalidInput([Problem(str(error))]) from None
    secret = secret or (await find_scopes(backend, kind, name)).get(scope or "*", False)
    answer = await backend.vault.put_variable(
        SECTIONS[kind] + name, scope, _SECRET if secret else kind, value, by, if_revision
    )
    return bool(unwrap_answer([answer]))


@router.get(
    "/variables",
    operation_id="listVariables",
    summary="List Airflow variables and connections, without their values",
)
async def list_variables(backend: TheBackend, rights: TheRights) -> VariableList:
    locked = backend.vault.locked()
    items = []
    for kind, section in SECTIONS.items():
        for each in await backend.reads.query(list_items, section):
            if rights.visible.is_affected_by(each.scope):
                fields = item_fields(each, locked)
                if each.is_limited:
                    fields["limited"] = await _is_credential(backend, kind, fields["name"])
                items.append(VariableAnswer(**fields, kind=kind))
    return VariableList(items=items)


@router.get(
    "/variables/{name:path}",
    operation_id="getVariable",
    summary="Read a variable that has no secret",
    responses=responses("not-found", "conflict"),
)
async def get_variable(
    backend: TheBackend, name: Name, workflows: Workflows = "*"
) -> VariableValue:
    item = await read_item(backend, "variable", name, workflows)
    if item is None:
        raise NotFound(f"there is no variable {name} for {workflows}")
    if item.secrets:
        raise Refused(f"the variable {name} contains a secret, so only tasks can read it")
    return VariableValue(value=item.value)


@router.put(
    "/variables/{name:path}",
    operation_id="putVariable",
    summary="Store an Airflow variable or connection",
    responses=responses(*WRITES, "conflict", "precondition-failed"),
)
async def put_variable(
    backend: TheBackend,
    name: Name,
    author: TheAuthor,
    asked: Annotated[VariableRequest, json_body()],
    workflows: Choice = None,
    kind: Kind = "variable",
) -> SecretSaved:
    if workflows is not None and not is_workflow_pattern(workflows):
        text = "this is not a pattern for workflows"
        raise InvalidInput([Problem(text, field="workflows", allowed=PATTERN_FORMAT)])
    secret = asked.secret and kind == "variable"
    is_credential = kind == "connection" or secrets_in(kind, name, asked.value, secret)
    if workflows is None and is_credential and await needs_choice(backend, kind, name):
        flags = ["--connection"] if kind == "connection" else ["--secret"] * secret
        raise missing_choice("variable", [name, *flags])
    try:
        created = await store_item(
            backend, kind, name, workflows, asked.value, author, secret, asked.if_revision
        )
    except ConditionFailed as error:
        raise HttpProblem("precondition-failed", str(error)) from error
    return SecretSaved(name=name, workflows=workflows or "*", created=created)


@router.delete(
    "/variables/{name:path}",
    operation_id="deleteVariable",
    summary="Delete an Airflow variable or connection",
    status_code=204,
    response_class=Response,
    responses=responses(*WRITES, "not-found", "conflict", "precondition-failed"),
)
async def delete_variable(
    backend: TheBackend,
    name: Name,
    author: TheAuthor,
    workflows: Workflows = "*",
    kind: Kind = "variable",
    if_revision: Annotated[IfRevision, Query(description=IF_REVISION)] = None,
    if_locked: IfLocked = False,
) -> Response:
    return await delete_item(
        backend, SECTIONS[kind] + name, workflows, if_revision, if_locked, author
    )
