"""Commands that log people in and set their passwords, with their handlers.

The proposer has checked the secret: a password, a code, an invitation or an ID token. A handler
checks that this still counts, so of two servers that get the same code only one makes a login.
A user logs in either by password or at the provider, and only an invitation changes which.
The answer for a stored login is the list of its user and its expiry.
"""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from grampus.domain.access.people import (
    GROUP,
    PROVIDER_GRACE_MS,
    PROVIDER_LOGIN_MS,
    ApiToken,
    TokenKind,
    check_user_name,
)
from grampus.ledger.access import audit, rows
from grampus.ledger.access.commands import AddPerson
from grampus.ledger.access.people import add_person, raise_stamp
from grampus.ledger.access.tokens import end_token, refuse_held, store_token
from grampus.ledger.commands import Command, Refusal
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.queries.queries import RunQueries

#: Codes of refusals: the secret has been used or has ended; the person has no role; a new user
#: cannot have the name that the provider gives them.
ENDED, NO_ROLE, NO_NAME = "ended", "no-role", "no-name"
Stored = list[str | int]


class _Command(Command, frozen=True):
    at: int


class LogIn(_Command, frozen=True, tag="log-in"):
    """Stores a login that was made with a password or with the node's token. Answer: the login."""

    login: ApiToken
    #: The encrypted hash with which the password was compared; empty for the node's token.
    password: bytes = b""
    #: For the node's token: how often it had been renewed when it was compared.
    node_token: int = 0


class UseCode(_Command, frozen=True, tag="use-code"):
    """Uses up a code, and stores a login that doesn't outlast the one that made the code. Answer:
    the login."""

    code: str
    login: ApiToken


class SetPassword(_Command, frozen=True, tag="set-password"):
    """Stores the encrypted hash of a password, and ends the user's other logins. Answer: the login,
    or "set" without one."""

    name: str
    password: bytes
    #: ID of the vault key that opens `password`.
    key: str
    #: What allows it: the ID of an invitation, or the hash of the present password.
    invitation: str = ""
    before: bytes = b""
    login: ApiToken | None = None


class LogInByProvider(_Command, frozen=True, tag="log-in-by-provider"):
    """Replaces the groups of an identity of the provider, and stores a login for its user. An
    unknown identity becomes the invited user, or else the new user `login.person`.

    Answer: the login, or NO_ROLE if a known user has lost their last role."""

    issuer: str
    subject: str
    groups: tuple[str, ...]
    login: ApiToken
    invitation: str = ""


def log_in(tx: RunTransaction, command: LogIn) -> Stored | Refusal:
    at, login = command.at, command.login
    if command.password and _password_of(tx, login.person) != command.password:
        return Refusal(ENDED, "the password has just been changed")
    if not command.password and rows.node_token_number(tx.db) != command.node_token:
        return Refusal(ENDED, "the node's token has just been renewed: use the new one")
    if rows.find_token(tx.db, login.id) is not None:
        return _USED_CODE
    if refusal := store_token(tx, at, login):
        return refusal
    return _note_login(tx, at, login, "password" if command.password else "node token")


def use_code(tx: RunTransaction, command: UseCode) -> Stored | Refusal:
    at, code = command.at, _find_valid(tx, command.at, command.code, TokenKind.CODE)
    if code is None:
        return _USED_CODE
    # The label of a code is the ID of the login that made it, or "" for the node's token.
    maker, person = rows.find_token(tx.db, code.label), rows.find_person(tx.db, code.person)
    if code.label and (maker is None or maker.ended is not None):
        return Refusal(ENDED, "the login that made this code has ended: log in again")
    # Without a limit, two logins could renew each other forever.
    end = command.login.expires if maker is None else maker.expires
    if person is not None and person.issuer:
        end = (person.last_login or person.created) + PROVIDER_GRACE_MS
        if command.login.kind is TokenKind.BROWSER:
            end = min(end, at + PROVIDER_LOGIN_MS)
    login = replace(command.login, person=code.person, expires=min(command.login.expires, end))
    if refusal := store_token(tx, at, login):
        return refusal
    end_token(tx, at, code.id, code.person)
    audit.write_row(tx.db, at, login.person, login.id, "login", f"{login.kind} by code")
    return [login.person, login.expires]


def set_password(tx: RunTransaction, command: SetPassword) -> Stored | str | Refusal:
    at, name, login = command.at, command.name, command.login
    if command.invitation:
        invitation = _find_valid(tx, at, command.invitation, TokenKind.INVITATION)
        if invitation is None or invitation.person != name:
            return _USED_INVITATION
    elif _password_of(tx, name) != command.before:
        return Refusal("conflict", "the password has just been changed")
    if login is not None and (refusal := store_token(tx, at, login)):
        return refusal
    tx.db.execute(
        "UPDATE person SET password = ?, password_key = ?, issuer = '', subject = '', groups = '[]'"
        " WHERE name = ?",
        (command.password, command.key, name),
    )
    raise_stamp(tx, at, name)
    _end_logins(tx, at, name, but=login.id if login else tx.actor.token if tx.actor else "")
    if login is None:
        return "set"
    audit.write_row(tx.db, at, name, login.id, "acceptInvitation", name, of_rights=True)
    return _note_login(tx, at, login, "invitation")


def log_in_by_provider(tx: RunTransaction, command: LogInByProvider) -> Stored | str | Refusal:
    at, identity = command.at, (command.issuer, command.subject)
    sql = "SELECT name FROM person WHERE issuer = ? AND subject = ? AND issuer <> ''"
    known = tx.db.one(sql, identity)
    granted = [GROUP + group for group in command.groups if rows.own_grants(tx.db, GROUP + group)]
    if command.invitation:
        invitation = _find_valid(tx, at, command.invitation, TokenKind.INVITATION)
        if invitation is None:
            return _USED_INVITATION
        name = invitation.person
        if known is not None and known[0] != name:
            text = f"your account at the provider belongs to the user {known[0]}, not to {name}"
            return Refusal("conflict", text)
    elif known is not None:
        name = known[0]
    else:
        name = command.login.person
        if not granted:
            return Refusal(NO_ROLE, "")
        # They may have been added after a restored snapshot, and then disabled.
        for group in granted:
            if refusal := refuse_held(tx, group):
                return refusal
        if not name or check_user_name(name) or rows.find_person(tx.db, name) is not None:
            return Refusal(NO_NAME, "")
        if isinstance(added := add_person(tx, AddPerson(at, name, (), True, *identity)), Refusal):
            return added
        audit.write_row(tx.db, at, name, "", "addUser", f"{name} by single sign-on", of_rights=True)
    login = replace(command.login, person=name)
    is_allowed = bool(granted or command.invitation or rows.own_grants(tx.db, name))
    if is_allowed and (refusal := store_token(tx, at, login)):
        return refusal
    if command.invitation:
        tx.db.execute(
            "UPDATE person SET password = NULL, password_key = NULL, issuer = ?, subject = ?"
            " WHERE name = ?",
            (*identity, name),
        )
        _end_logins(tx, at, name, but=login.id)
        audit.write_row(tx.db, at, name, login.id, "acceptInvitation", name, of_rights=True)
    # Also without a login: the groups that the person has left must not stay with their tokens.
    groups = msgspec.json.encode(command.groups).decode()
    tx.db.execute("UPDATE person SET groups = ?1 WHERE name = ?2 AND groups <> ?1", (groups, name))
    if tx.db.changes():
        raise_stamp(tx, at, name)
        audit.write_row(tx.db, at, name, "", "changeGroups", name, of_rights=True)
    return _note_login(tx, at, login, "single sign-on") if is_allowed else NO_ROLE


def read_password(queries: RunQueries, name: str) -> tuple[str, bytes] | None:
    """Returns the ID of the vault key and the encrypted hash; None if `name` has no password."""
    sql = "SELECT password_key, password FROM person WHERE name = ? AND password IS NOT NULL"
    row = queries.database.one(sql, (name,))
    return None if row is None else (row[0], row[1])


def _password_of(tx: RunTransaction, name: str) -> bytes | None:
    row = tx.db.one("SELECT password FROM person WHERE name = ?", (name,))
    return None if row is None else row[0]


def _find_valid(tx: RunTransaction, at: int, id: str, kind: TokenKind) -> ApiToken | None:
    found = rows.find_token(tx.db, id)
    return (
        found if found and found.kind is kind and not found.ended and at < found.expires else None
    )


def _end_logins(tx: RunTransaction, at: int, name: str, but: str) -> None:
    """Ends the logins, codes and invitations of a user, except for one."""
    for (id,) in tx.db.query(
        "SELECT id FROM api_token WHERE person = ? AND kind <> 'token' AND ended IS NULL"
        " AND id <> ? ORDER BY created, id",
        (name, but),
    ):
        end_token(tx, at, id, name)


def _note_login(tx: RunTransaction, at: int, login: ApiToken, way: str) -> Stored:
    tx.db.execute("UPDATE person SET last_login = ? WHERE name = ?", (at, login.person))
    audit.write_row(tx.db, at, login.person, login.id, "login", f"{login.kind} by {way}")
    return [login.person, login.expires]


_USED_CODE = Refusal(ENDED, "the code has already been used, or has expired: get a new one")
_USED_INVITATION = Refusal(
    ENDED, "the invitation has been used, replaced or has expired: ask an admin for a new one"
)
