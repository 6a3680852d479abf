"""Routes for users and their grants."""

from __future__ import annotations

from typing import Annotated

from fastapi import Path, Query, Request

from grampus.api.dependencies import AppState, TheState, new_router, wait_until_current
from grampus.api.problems import WRITES, responses
from grampus.api.requests.bodies import json_body
from grampus.api.router import may_be_heavy
from grampus.api.routes.access import notices
from grampus.api.routes.access.common import (
    change,
    check_pattern,
    find_person,
    grant_answers,
    invalid,
    read_grant,
)
from grampus.api.schemas.access import (
    AddedUser,
    GrantRequest,
    GrantsAnswer,
    GroupAnswer,
    OwnedAnswer,
    RoleName,
    UserAnswer,
    UserList,
    UserRequest,
)
from grampus.domain.access.people import GROUP, Person, TokenKind, check_user_name, is_group
from grampus.domain.access.roles import Grant, Role
from grampus.domain.access.table import AccessTable
from grampus.ledger.access.commands import AddPerson, DisablePerson, GrantRole, RevokeRole
from grampus.ledger.access.owners import list_owned
from grampus.system.allowance import ITEM, spend

router = new_router("/api/v1", wait_until_current, tags=["users"])

Name = Annotated[str, Path(max_length=200, description="Name of the user.", examples=["anna"])]
_CHANGES = responses(*WRITES, "not-found", "conflict")


def _invited(state: AppState, table: AccessTable) -> set[str]:
    now = state.backend.clock.now()
    invitations = (each for each in table.tokens.values() if each.kind is TokenKind.INVITATION)
    return {each.person for each in invitations if table.state_of(each, now) == "valid"}


def _answer(person: Person, grants: tuple[Grant, ...], is_invited: bool) -> UserAnswer:
    login = "invited" if is_invited else "not-invited" if person.can_login else "none"
    login = "oidc" if person.issuer else "password" if person.has_password else login
    return UserAnswer.of(
        person,
        grants=grant_answers(grants),
        groups=list(person.groups),
        login=login,
        owned=[],
        ended=[],
    )


async def user_answer(state: AppState, table: AccessTable, name: str) -> UserAnswer:
    """Raises NotFound."""
    person = find_person(table, name)
    answer = _answer(person, table.grants.get(name, ()), name in _invited(state, table))
    owned = await state.backend.reads.query(list_owned, name, state.backend.clock.now())
    return answer.model_copy(update={"owned": [OwnedAnswer.of(each) for each in owned]})


async def _first_notices(state: AppState, table: AccessTable, request: Request) -> list[str]:
    if table.has_users:
        return []
    return await notices.first_user_notices(state.backend, request.url.scheme == "https")


@router.get("/users", operation_id="listUsers", summary="List users and groups with their grants")
@may_be_heavy
async def list_users(state: TheState) -> UserList:
    table = await state.access.table()
    invited, grants = _invited(state, table), table.grants
    spend(ITEM * len(table.people) + ITEM / 4 * sum(map(len, grants.values())))
    return UserList(
        items=[
            _answer(p, grants.get(name, ()), name in invited) for name, p in table.people.items()
        ],
        groups=[
            GroupAnswer(name=who, grants=grant_answers(held))
            for who, held in grants.items()
            if who.startswith(GROUP)
        ],
        warnings=await notices.list_warnings(state.backend) if table.has_users else [],
    )


@router.post(
    "/users",
    operation_id="addUser",
    summary="Add a user",
    description="The first user turns on logins and roles for the whole cluster, which cannot be"
    " undone. Send `dry_run` first to read what changes.",
    responses=_CHANGES,
)
async def add_user(
    state: TheState, request: Request, asked: Annotated[UserRequest, json_body()]
) -> AddedUser:
    if problem := check_user_name(asked.name):
        raise invalid("name", problem, asked.name)
    grants = tuple(
        read_grant(each.role, each.pattern, f"grants.{n}.pattern")
        for n, each in enumerate(asked.grants)
    )
    roles: dict[str, Role] = {}
    for grant in grants:
        if roles.setdefault(grant.pattern, grant.role) is not grant.role:
            raise invalid("grants", "has two roles for one pattern: choose one", grant.pattern)
    if bool(asked.issuer) != bool(asked.subject) or (asked.issuer and not asked.login):
        text = "an identity of the provider needs `issuer`, `subject` and `login`"
        raise invalid("subject", text, asked.subject)
    table, now = await state.access.table(), state.backend.clock.now()
    said = await _first_notices(state, table, request)
    if asked.name not in table.people:
        said += await notices.home_notices(state.backend, asked.name)
    if asked.dry_run:
        person = Person(asked.name, 0, now, asked.login, issuer=asked.issuer)
        return AddedUser(user=_answer(person, grants, False), notices=said)
    said += await notices.team_notices(state.backend, grants)
    command = AddPerson(now, asked.name, grants, asked.login, asked.issuer, asked.subject)
    return AddedUser(
        user=await user_answer(state, await change(state, command), asked.name), notices=said
    )


@router.get(
    "/users/{name}", operation_id="getUser", summary="Show a user", responses=responses("not-found")
)
async def get_user(state: TheState, name: Name) -> UserAnswer:
    return await user_answer(state, await state.access.table(), name)


@router.post(
    "/users/{name}/disable",
    operation_id="disableUser",
    summary="Disable a user, and revoke all their tokens and logins",
    description="Also ends their jobs, trials and open invitations. `owned` lists the webhooks and"
    " tokens for others that keep working. Workflows that they applied keep running, and their name"
    " stays taken.",
    responses=_CHANGES,
)
async def disable_user(state: TheState, name: Name) -> UserAnswer:
    before = await user_answer(state, await state.access.table(), name)
    after = await _set_disabled(state, name, True)
    ended = [each for each in before.owned if each.kind in ("job", "invitation")]
    # A cancelled job stays active until its worker has stopped it.
    left = [each for each in after.owned if each.kind != "job"]
    return after.model_copy(update={"owned": left, "ended": ended})


@router.post(
    "/users/{name}/enable",
    operation_id="enableUser",
    summary="Enable a user again",
    description="They get their grants back, but not their tokens.",
    responses=_CHANGES,
)
async def enable_user(state: TheState, name: Name) -> UserAnswer:
    return await _set_disabled(state, name, False)


async def _set_disabled(state: AppState, name: str, disabled: bool) -> UserAnswer:
    find_person(await state.access.table(), name)
    command = DisablePerson(state.backend.clock.now(), name, disabled)
    return await user_answer(state, await change(state, command), name)


def _check_holder(table: AccessTable, who: str) -> None:
    """Raises InvalidInput or NotFound unless `who` is a group or an existing user."""
    if not who.startswith(GROUP):
        find_person(table, who)
    elif not is_group(who):
        raise invalid("who", "not the name of a group", who, "group:NAME, such as group:/data/etl")


@router.post(
    "/grants",
    operation_id="grantRole",
    summary="Give a user or group a role on a pattern",
    description="It replaces their previous role on the same pattern. Like the first user, the"
    " first group turns on logins and roles for the whole cluster.",
    responses=_CHANGES,
)
async def grant_role(
    state: TheState, request: Request, asked: Annotated[GrantRequest, json_body()]
) -> GrantsAnswer:
    grant, table = read_grant(asked.role, asked.pattern), await state.access.table()
    _check_holder(table, asked.who)
    said = await _first_notices(state, table, request)
    if not asked.dry_run:
        said += await notices.team_notices(state.backend, [grant])
        table = await change(state, GrantRole(state.backend.clock.now(), asked.who, grant))
    grants = grant_answers(table.grants.get(asked.who, ()))
    return GrantsAnswer(who=asked.who, grants=grants, notices=said)


@router.delete(
    "/grants",
    operation_id="revokeRole",
    summary="Remove grants of a user or group",
    description="It removes the grants that have both `role` and `pattern`. Without either, it"
    " removes all.",
    responses=_CHANGES,
)
async def revoke_role(
    state: TheState,
    who: Annotated[str, Query(max_length=300, description="A user, or `group:NAME`.")],
    role: Annotated[RoleName | None, Query(description="Only grants of this role.")] = None,
    pattern: Annotated[
        str | None, Query(max_length=201, description="Only the grant on exactly this pattern.")
    ] = None,
) -> GrantsAnswer:
    if pattern is not None:
        check_pattern(pattern, "query.pattern")
    _check_holder(await state.access.table(), who)
    command = RevokeRole(state.backend.clock.now(), who, role and Role(role), pattern)
    grants = (await change(state, command)).grants.get(who, ())
    return GrantsAnswer(who=who, grants=grant_answers(grants), notices=[])
