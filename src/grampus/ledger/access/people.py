"""Adds and disables users, and changes grants."""

from __future__ import annotations

from grampus.domain.access.people import (
    GROUP,
    MAX_GRANTS,
    MAX_GROUPS,
    MAX_USERS,
    RESERVED_NAMES,
    TokenKind,
)
from grampus.ledger import meta_rows
from grampus.ledger.access.changes import actor_name, announce
from grampus.ledger.access.commands import AddPerson, DisablePerson, GrantRole, RevokeRole
from grampus.ledger.access.rows import find_person, own_grants
from grampus.ledger.access.tokens import end_tokens_of
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.transaction import RunTransaction

_PUT_GRANT = "INSERT OR REPLACE INTO access (who, pattern, role) VALUES (?, ?, ?)"


def add_person(tx: RunTransaction, command: AddPerson) -> str | Refusal:
    name = command.name
    if name in RESERVED_NAMES:
        return Refusal("conflict", f"the name {name} is reserved: choose another one")
    if (known := find_person(tx.db, name)) is not None:
        fix = f"enable {name}" if known.disabled else f"grant {name} --role ROLE --for PATTERN"
        return Refusal("conflict", f"the user {name} exists already: use grampus user {fix}")
    sql = "SELECT name FROM person WHERE issuer = ? AND subject = ? AND issuer <> ''"
    if (twin := tx.db.one(sql, (command.issuer, command.subject))) is not None:
        return Refusal("conflict", f"this identity of the provider is the user {twin[0]} already")
    if tx.db.value("SELECT count(*) FROM person WHERE NOT disabled") >= MAX_USERS:
        return _too_many_users()
    if len(command.grants) > MAX_GRANTS:
        return _too_many_grants(name)
    tx.db.execute(
        "INSERT INTO person (name, stamp, created, can_login, issuer, subject)"
        " VALUES (?, 0, ?, ?, ?, ?)",
        (name, command.at, command.can_login, command.issuer, command.subject),
    )
    tx.db.executemany(_PUT_GRANT, [(name, g.pattern, g.role.value) for g in command.grants])
    meta_rows.set_default(tx.db, "has_users", 1)
    raise_stamp(tx, command.at, name)
    return "added"


def hide_data_by_default(tx: RunTransaction) -> None:
    """Turns on `hide_data`, with the first user or group. Nodes that had users before the setting
    existed don't get this mark, because their tasks may rely on the node's token."""
    meta_rows.set_value(tx.db, "hides_data", 1)


def disable_person(tx: RunTransaction, command: DisablePerson) -> int | Refusal:
    name = command.name
    if (person := find_person(tx.db, name)) is None:
        return _no_user(name)
    if person.disabled == command.disabled:
        return 0
    active = "SELECT count(*) FROM person WHERE NOT disabled"
    if not command.disabled and tx.db.value(active) >= MAX_USERS:
        return _too_many_users()
    tx.db.execute("UPDATE person SET disabled = ? WHERE name = ?", (command.disabled, name))
    raise_stamp(tx, command.at, name)
    if not command.disabled:
        return 0
    return end_tokens_of(tx, command.at, name, tuple(TokenKind), actor_name(tx))


def grant_role(tx: RunTransaction, command: GrantRole) -> str | Refusal:
    who, grant = command.who, command.grant
    held = {each.pattern: each.role for each in own_grants(tx.db, who)}
    if not who.startswith(GROUP):
        if find_person(tx.db, who) is None:
            return _no_user(who)
    elif not held and _count_groups(tx) >= MAX_GROUPS:
        return Refusal("too-many", f"{MAX_GROUPS} groups have roles, which is the limit")
    before = held.get(grant.pattern)
    if before is None and len(held) >= MAX_GRANTS:
        return _too_many_grants(who)
    if before is not grant.role:
        tx.db.execute(_PUT_GRANT, (who, grant.pattern, grant.role.value))
        meta_rows.set_default(tx.db, "has_users", 1)
        raise_stamp(tx, command.at, who)
    return "" if before is None else before.value


def revoke_role(tx: RunTransaction, command: RevokeRole) -> int | Refusal:
    who = command.who
    if not who.startswith(GROUP) and find_person(tx.db, who) is None:
        return _no_user(who)
    held = own_grants(tx.db, who)
    found = [
        (who, each.pattern)
        for each in held
        if command.role in (None, each.role) and command.pattern in (None, each.pattern)
    ]
    if not found:
        has = f"has only {', '.join(map(str, held))}" if held else "has no role"
        return Refusal("not-found", f"there is no such grant: {who} {has}")
    tx.db.executemany("DELETE FROM access WHERE who = ? AND pattern = ?", found)
    raise_stamp(tx, command.at, who)
    return len(found)


def raise_stamp(tx: RunTransaction, at: int, who: str) -> None:
    """Gives a user, or all members of `group:NAME`, a new stamp. Requests that were checked before
    are then checked again."""
    stamp = announce(tx, at, who)
    if who.startswith(GROUP):
        tx.db.execute(
            "UPDATE person SET stamp = ?"
            " WHERE EXISTS (SELECT 1 FROM json_each(person.groups) WHERE value = ?)",
            (stamp, who.removeprefix(GROUP)),
        )
    else:
        tx.db.execute("UPDATE person SET stamp = ? WHERE name = ?", (stamp, who))


def _count_groups(tx: RunTransaction) -> int:
    return int(tx.db.value("SELECT count(DISTINCT who) FROM access WHERE who GLOB 'group:*'"))


def _no_user(name: str) -> Refusal:
    return Refusal("not-found", f"there is no user {name}; to add them: grampus user add {name}")


def _too_many_users() -> Refusal:
    text = f"there are {MAX_USERS} users, which is the limit: disable those who have left"
    return Refusal("too-many", text)


def _too_many_grants(who: str) -> Refusal:
    text = f"{who} can have {MAX_GRANTS} grants at most: use wider patterns, such as etl_*"
    return Refusal("too-many", text)
