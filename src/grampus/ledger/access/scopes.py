"""The scope of a version: the pattern within which its tasks may use the API.

Rule: it is the longest author pattern that fits the version's name, of whoever applied it. A
version from before the first user has no row, and the scope `*`. With isolation, an admin's version
gets the longest pattern of any author.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from grampus.domain.access.caller import NODE_USER
from grampus.domain.access.roles import BUILT_IN, EVERYTHING, Role
from grampus.domain.access.shares import account_of_tasks
from grampus.domain.definition.workflow_pattern import best_pattern
from grampus.ledger.access.owners import find_disabled_owner
from grampus.ledger.access.rows import actor_grants, has_users
from grampus.ledger.actor import As
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.team_rows import find_team, isolated_after
from grampus.storage.sqlite import Database

#: The scope of a run that was deleted during a request of its task. It matches no name.
_NOTHING = "/"
_NEWEST = "SELECT max(version) FROM workflow_version WHERE name = ?"


class Scope(NamedTuple):
    pattern: str = EVERYTHING
    #: The user who applied the version.
    user: str = NODE_USER


def scope_of_run(db: Database, run: str) -> Scope:
    """Returns the scope of a run's version. Call it only if there are users."""
    row = db.one(
        "SELECT s.pattern, s.user FROM run r LEFT JOIN version_scope s"
        " ON s.workflow = r.workflow AND s.version = r.version WHERE r.id = ?",
        (run,),
    )
    if row is None:
        return Scope(_NOTHING, "")
    return Scope() if row[0] is None else Scope(*row)


def read_scope(queries: RunQueries, run: str) -> Scope:
    """Like `scope_of_run`. A disabled user's trial has no rights while it is being ended."""
    if find_disabled_owner(queries.database, run):
        return Scope(_NOTHING, "")
    return scope_of_run(queries.database, run)


def account_of(tx: RunTransaction, actor: As) -> str:
    """Returns whose share the keys and sessions of a command count for."""
    if actor.user or not actor.run:
        return actor.user
    return account_of_tasks(scope_of_run(tx.db, actor.run).pattern, actor.who.partition(":")[2])


@contextmanager
def keep_scope(tx: RunTransaction, name: str) -> Iterator[None]:
    """Stores the scope of the version that an apply or a trial creates, if it creates one."""
    if tx.actor is None or not has_users(tx.db):
        yield
        return
    before = tx.db.value(_NEWEST, (name,))
    yield
    if (version := tx.db.value(_NEWEST, (name,))) != before:
        grants = actor_grants(tx.db, tx.actor)
        own = [g.pattern for g in grants if g.role.includes(Role.AUTHOR)]
        tx.db.execute(
            "INSERT OR REPLACE INTO version_scope (workflow, version, pattern, user)"
            " VALUES (?, ?, ?, ?)",
            (name, version, best_pattern(own, name) or name, tx.actor.user or NODE_USER),
        )
        if any(g.role is Role.ADMIN for g in grants):
            _place_admins_version(tx.db, name, version)


def _place_admins_version(db: Database, name: str, version: int) -> None:
    has_teams = isolated_after(db) is not None and not name.startswith(BUILT_IN)
    team = find_team(db, name) if has_teams else None
    db.execute(
        "UPDATE version_scope SET pattern = coalesce(?1, pattern),"
        " is_trusted = ?1 IS NULL AND pattern = '*' WHERE workflow = ?2 AND version = ?3",
        (team, name, version),
    )


def inherit_scope(tx: RunTransaction, service: str, version: int) -> None:
    """Gives a new version of a service the scope of the one from which a restart, a rollback or an
    alias has made it. Whoever caused that has not written its code."""
    if has_users(tx.db):
        kept = "pattern, user, is_trusted, has_all_keys"
        tx.db.execute(
            f"INSERT INTO version_scope (workflow, version, {kept})"
            f" SELECT ?1, ?2, {kept} FROM version_scope WHERE workflow = ?1 AND version ="
            " (SELECT version FROM workflow_version WHERE name = ?1 AND version < ?2 AND NOT trial"
            "  ORDER BY content = (SELECT content FROM workflow_version"
            "   WHERE name = ?1 AND version = ?2) DESC, version DESC LIMIT 1)",
            (service, version),
        )
