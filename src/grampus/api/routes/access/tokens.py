"""Routes for the caller's identity, users' tokens, and the node's token.

Rule: users manage their own tokens, admins those of everybody. A token creates no tokens, or its
expiry and its limits would mean nothing.
"""

from __future__ import annotations

import re
from typing import Annotated, Any

from fastapi import Path, Query, Request

from grampus.api.dependencies import TheCaller, TheState, new_router, wait_until_current
from grampus.api.identity.on_behalf import TARGET
from grampus.api.offloading.offload import offload
from grampus.api.problems import WRITES, responses
from grampus.api.requests.bodies import json_body
from grampus.api.router import may_be_heavy
from grampus.api.routes.access.common import (
    change,
    check_operations,
    check_pattern,
    find_person,
    grant_answers,
    invalid,
)
from grampus.api.routes.access.notices import renewal_notices
from grampus.api.schemas.access import (
    ApiTokenAnswer,
    ApiTokenList,
    ApiTokenRequest,
    MeAnswer,
    NewApiToken,
    RenewalAnswer,
    RenewalRequest,
)
from grampus.auth.tokens import PREFIX, RANDOM_BYTES, make_secret
from grampus.domain.access.caller import NODE_USER, Caller, CallerKind, explain_refusal
from grampus.domain.access.people import FOR_EDITORS, ApiToken, TokenKind
from grampus.domain.access.roles import Role, narrow
from grampus.domain.access.table import AccessTable
from grampus.errors import Forbidden, InvalidInput, NotFound, Problem, Refused
from grampus.ledger.access.commands import CreateApiToken, RenewNodeToken, RevokeApiToken
from grampus.system.allowance import ITEM, spend

router = new_router("/api/v1", wait_until_current, tags=["users"])

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")
_PEOPLE = (CallerKind.NODE, CallerKind.BROWSER, CallerKind.CLI)
_CHANGES = responses(*WRITES, "forbidden", "not-found", "conflict")
User = Annotated[
    str | None, Query(max_length=200, description="Only those of this user. For admins.")
]


@router.get("/me", operation_id="getMe", summary="Show who you are, and what you may do")
async def get_me(state: TheState, caller: TheCaller) -> MeAnswer:
    table = await state.access.table()
    person, token = table.people.get(caller.user), table.tokens.get(caller.token)
    return MeAnswer.of(
        caller, kind=caller.kind.value, has_users=table.has_users,
        grants=grant_answers(caller.grants), groups=list(caller.groups),
        operations=sorted(caller.operations), token_name=token.label if token else "",
        has_password=bool(person and person.has_password), issuer=person.issuer if person else "",
    )  # fmt: skip


def _fields(table: AccessTable, token: ApiToken, now: int) -> dict[str, Any]:
    """Returns the computed fields of an ApiTokenAnswer."""
    return {
        "name": token.label, "user": token.person, "kind": token.kind.value,
        "state": table.state_of(token, now), "role": token.role and token.role.value,
        "operations": list(token.operations),
        "grants": grant_answers(narrow(table.grants_of(token.person), token.role, token.pattern)),
    }  # fmt: skip


def _visible(table: AccessTable, caller: Caller, user: str | None) -> list[ApiToken]:
    """Returns the tokens and logins that the caller manages. Raises Forbidden and NotFound."""
    if not caller.is_admin and user not in (None, caller.user):
        raise Forbidden("the tokens of other users need the role admin")
    if user not in (None, NODE_USER):
        find_person(table, str(user))
    found = [each for each in table.tokens.values() if each.kind is not TokenKind.CODE]
    if caller.is_admin:
        return [each for each in found if user in (None, each.person)]
    if caller.kind in _PEOPLE:
        return [each for each in found if each.person == caller.user]
    return [each for each in found if each.id == caller.token]


@router.get(
    "/tokens",
    operation_id="listApiTokens",
    summary="List tokens, logins and invitations",
    description="Admins get those of all users, others their own, and a token only itself.",
    responses=responses("forbidden", "not-found"),
)
@may_be_heavy
async def list_tokens(
    state: TheState,
    caller: TheCaller,
    user: User = None,
    all: Annotated[bool, Query(description="Also those that have ended recently.")] = False,
) -> ApiTokenList:
    table, now = await state.access.table(), state.backend.clock.now()
    found = sorted(_visible(table, caller, user), key=lambda each: (each.person, -each.created))
    spend(ITEM * sum(1 + len(table.grants.get(each.person, ())) for each in found))
    return ApiTokenList(
        items=[
            ApiTokenAnswer.of(each, **_fields(table, each, now))
            for each in found
            if all or table.state_of(each, now) in ("valid", "resting", "held")
        ]
    )


@router.post(
    "/tokens",
    operation_id="createApiToken",
    summary="Create a token for a program",
    description="It may do what its user may do at the time of each request, within `role`,"
    " `pattern` and `operations`. This needs a login or the node's token.",
    status_code=201,
    responses=_CHANGES,
)
async def create_token(
    state: TheState,
    caller: TheCaller,
    request: Request,
    asked: Annotated[ApiTokenRequest, json_body()],
) -> NewApiToken:
    table, now = await state.access.table(), state.backend.clock.now()
    user = _choose_user(table, caller, asked)
    if not _NAME.fullmatch(asked.name):
        allowed = "up to 64 letters, digits and the characters _ . -"
        raise invalid("name", "not a valid name of a token", asked.name, allowed)
    role = asked.role and Role(asked.role)
    pattern = None if asked.pattern is None else check_pattern(asked.pattern)
    operations = tuple(sorted(set(asked.operations)))
    if FOR_EDITORS not in operations:
        _check_limits(table, user, role, pattern)
        check_operations(request, operations, "operations")
    elif role or pattern or len(operations) > 1:
        text = "cells run with your rights, so this can't be combined with other limits"
        raise invalid("operations", text, FOR_EDITORS)
    secret = make_secret(state.backend.entropy(RANDOM_BYTES))
    token = ApiToken(
        secret.id, user, TokenKind.TOKEN, secret.hash, now, now + asked.expires_in * 1000,
        role=role, pattern=pattern, operations=operations, label=asked.name,
    )  # fmt: skip
    request.scope[TARGET] = _target(token)
    table = await change(state, CreateApiToken(now, token))
    return NewApiToken.of(token, token=secret.text, **_fields(table, token, now))


def _choose_user(table: AccessTable, caller: Caller, asked: ApiTokenRequest) -> str:
    """Returns the user of a new token. Raises if the caller must not create one for them."""
    login = table.tokens.get(caller.token)
    if caller.kind not in _PEOPLE or (login and (login.role or login.pattern or login.operations)):
        text = f"a {caller.kind} cannot create tokens: use `grampus login`, or ask an admin"
        raise Forbidden(text)
    own = caller.user or NODE_USER
    user = asked.user or own
    if FOR_EDITORS in asked.operations:
        if user != own:
            raise Forbidden(f"only {user} can create a token for their Workbench")
        if not caller.may(Role.AUTHOR, None):
            raise Forbidden(explain_refusal(caller, Role.AUTHOR, None))
        return user
    if user == NODE_USER:
        text = (
            "a token belongs to a user: name one with --user. To add one for a program:"
            " grampus user add ci --role author --no-login"
        )
        raise InvalidInput([Problem(text, field="user")])
    if user != caller.user and not caller.is_admin:
        raise Forbidden("a token for another user needs the role admin")
    return find_person(table, user).name


def _check_limits(table: AccessTable, user: str, role: Role | None, pattern: str | None) -> None:
    """Raises Refused if the token would not have the role or the pattern that was asked for."""
    grants = table.grants_of(user)
    left = narrow(grants, role, pattern)
    if table.people[user].disabled or (role is None and pattern is None):
        return
    if not any(role in (None, each.role) for each in left):
        wanted = f"{role or 'any role'} for {pattern or 'any name'}"
        has = ", ".join(map(str, grants)) or "no role"
        raise Refused(f"a token has no more rights than its user: {user} has {has}, not {wanted}")


def _target(token: ApiToken) -> str:
    return " ".join(filter(None, (token.person, token.kind, token.label, token.id)))


@router.delete(
    "/tokens/{token}",
    operation_id="revokeApiToken",
    summary="Revoke a token, login or invitation",
    description="Once this request succeeds, no server accepts a write with it.",
    responses=_CHANGES,
)
async def revoke_token(
    state: TheState,
    caller: TheCaller,
    request: Request,
    token: Annotated[str, Path(max_length=200, description="Its ID, or the name of a token.")],
    user: User = None,
) -> ApiTokenAnswer:
    now = state.backend.clock.now()
    found = _find(await state.access.table(), caller, token, user, now)
    request.scope[TARGET] = _target(found)
    table = await change(state, RevokeApiToken(now, found.id))
    return ApiTokenAnswer.of(found, **_fields(table, found, now) | {"state": "revoked"})


def _find(table: AccessTable, caller: Caller, text: str, user: str | None, now: int) -> ApiToken:
    """Returns the token with this ID or name. Raises NotFound, and Refused if there are several."""
    visible = _visible(table, caller, user)
    named = [each for each in visible if each.kind is TokenKind.TOKEN and each.label == text]
    found = [each for each in visible if each.id == text]
    found = found or [each for each in named if each.ended is None and each.expires > now]
    if len(found) > 1:
        users = ", ".join(sorted(each.person for each in found))
        raise Refused(f"several users have a token named {text} ({users}): choose with --user")
    if not found and not named:
        shown = "with this secret" if text.startswith(PREFIX) else text
        raise NotFound(f"there is no token {shown}: grampus token list shows IDs and names")
    return found[0] if found else max(named, key=lambda each: each.created)


@router.post(
    "/cluster/token/renew",
    operation_id="renewNodeToken",
    summary="Replace the node's token",
    description="Each server writes the new token to the file `token` in its data folder. The"
    " tokens of services change with it.",
    responses=_CHANGES,
)
async def renew_node_token(
    state: TheState, request: Request, asked: Annotated[RenewalRequest, json_body()]
) -> RenewalAnswer:
    table = await state.access.table()
    if not state.node_token.can_renew:
        raise Refused("the token of this server is fixed")
    notices = await offload(state.backend, renewal_notices, state.backend)
    if not asked.dry_run:
        request.scope[TARGET] = "node token"
        table = await change(state, RenewNodeToken(state.backend.clock.now(), table.node_token + 1))
    return RenewalAnswer(number=table.node_token, notices=notices)
