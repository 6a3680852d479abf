"""The handlers that change users and their roles, with all their consequences."""

from __future__ import annotations

from grampus.ledger.access import logins, people, tokens
from grampus.ledger.access.commands import AddPerson, CreateApiToken, GrantRole, RevokeRole
from grampus.ledger.access.former_authors import remember_lost_roles
from grampus.ledger.access.owners import store_creator
from grampus.ledger.commands import Refusal
from grampus.ledger.isolation import handlers as isolation
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.team_rows import has_users
from grampus.ledger.vault.choices import mark_earlier


def add_person(tx: RunTransaction, command: AddPerson) -> object:
    had_users = has_users(tx.db)
    answer = people.add_person(tx, command)
    if has_users(tx.db) and not had_users:
        _prepare_for_users(tx)
    return answer


def grant_role(tx: RunTransaction, command: GrantRole) -> object:
    had_users = has_users(tx.db)
    with remember_lost_roles(tx, command):
        answer = people.grant_role(tx, command)
    if has_users(tx.db) and not had_users:
        _prepare_for_users(tx)
    return answer


def _prepare_for_users(tx: RunTransaction) -> None:
    """The first user or group has arrived. Earlier versions stay without a team."""
    people.hide_data_by_default(tx)
    isolation.turn_on(tx)
    mark_earlier(tx)


def revoke_role(tx: RunTransaction, command: RevokeRole) -> object:
    with remember_lost_roles(tx, command):
        return people.revoke_role(tx, command)


def set_password(tx: RunTransaction, command: logins.SetPassword) -> object:
    with remember_lost_roles(tx, command):
        return logins.set_password(tx, command)


def log_in_by_provider(tx: RunTransaction, command: logins.LogInByProvider) -> object:
    had_users = has_users(tx.db)
    with remember_lost_roles(tx, command):
        answer = logins.log_in_by_provider(tx, command)
    if has_users(tx.db) and not had_users:
        mark_earlier(tx)
    return answer


def create_token(tx: RunTransaction, command: CreateApiToken) -> object:
    answer = tokens.create_token(tx, command)
    if not isinstance(answer, Refusal):
        store_creator(tx, command)
    return answer
