"""Remembers author roles that users have lost, so that workflows keep running the notes which they
saved with those roles."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from grampus.domain.access.people import GROUP
from grampus.domain.access.roles import Role, covers, patterns_for
from grampus.ledger.access.commands import GrantRole, RevokeRole
from grampus.ledger.access.logins import LogInByProvider, SetPassword
from grampus.ledger.access.rows import held_grants
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: The commands that can take away a role: directly, or by changing a user's groups.
RoleChange = GrantRole | RevokeRole | LogInByProvider | SetPassword


@contextmanager
def remember_lost_roles(tx: RunTransaction, command: RoleChange) -> Iterator[None]:
    db = tx.db
    before = {name: _patterns(db, name) for name in _affected_users(db, command)}
    yield
    lost = [(name, p) for name, had in before.items() for p in sorted(had - _patterns(db, name))]
    if lost:
        saves = dict(db.query("SELECT author, max(saved) FROM note_version GROUP BY author"))
        db.executemany(
            "INSERT OR REPLACE INTO former_author (person, pattern, last_save) VALUES (?, ?, ?)",
            [(name, pattern, saves[name]) for name, pattern in lost if name in saves],
        )


def saved_as_author(queries: RunQueries, workflow: str, path: str, version: int, hash: str) -> bool:
    """Returns True if a former author of the workflow saved this version before they lost that
    role."""
    rows = queries.database.query(
        "SELECT f.pattern FROM note n JOIN note_version v ON v.note = n.id"
        " JOIN former_author f ON f.person = v.author AND v.saved <= f.last_save"
        " WHERE n.path = ? AND n.deleted IS NULL AND v.version = ? AND v.hash = ?",
        (path, version, hash),
    )
    return any(covers(pattern, workflow) for (pattern,) in rows)


def _patterns(db: Database, user: str) -> set[str]:
    return set(patterns_for(held_grants(db, user) or (), Role.AUTHOR))


def _affected_users(db: Database, command: RoleChange) -> list[str]:
    if isinstance(command, SetPassword):
        return [command.name]
    if isinstance(command, LogInByProvider):
        rows = db.query(
            "SELECT name FROM person WHERE issuer = ? AND subject = ? AND issuer <> ''"
            " UNION SELECT person FROM api_token WHERE id = ? ORDER BY 1",
            (command.issuer, command.subject, command.invitation),
        )
    elif command.who.startswith(GROUP):
        rows = db.query(
            "SELECT name FROM person, json_each(person.groups) WHERE value = ? ORDER BY name",
            (command.who.removeprefix(GROUP),),
        )
    else:
        return [command.who]
    return [name for (name,) in rows]
