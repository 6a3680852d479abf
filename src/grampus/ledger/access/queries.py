"""Reads users, tokens and the audit log, for `RunReaders.query`."""

from __future__ import annotations

from functools import lru_cache

import msgspec
from msgspec import Struct

from grampus.domain.access.key_teams import teams_of
from grampus.domain.access.roles import Grant, Role
from grampus.domain.access.table import AccessTable
from grampus.ledger.access import rows
from grampus.ledger.access.audit import HOUR_MS, KEEP_AUDIT_MS, KEEP_ENDED_MS
from grampus.ledger.runs.queries.queries import RunQueries


class AuditFilter(Struct, frozen=True, kw_only=True):
    """Selects rows of the audit log. None selects all."""

    who: str | None = None
    #: IDs of tokens.
    tokens: tuple[str, ...] | None = None
    #: Compared without regard to case.
    operation: str | None = None
    #: A target and those below it (`RUN` includes `RUN/TASK`), or a prefix with `*`.
    target: str | None = None
    since: int | None = None
    until: int | None = None


class AuditRow(Struct, frozen=True):
    id: int
    who: str
    token: str
    #: The name of the token, as long as the ledger has it.
    token_name: str
    operation: str
    target: str
    outcome: str
    first: int
    last: int
    count: int


def read_table(queries: RunQueries) -> AccessTable:
    """Returns all users, grants and tokens."""
    db = queries.database
    with db.transaction():
        sql = "SELECT who, json_group_object(pattern, role) FROM access GROUP BY who ORDER BY who"
        grants = {who: _read_grants(roles) for who, roles in db.query(sql)}
        revision = db.one("SELECT value FROM meta WHERE key = 'access_revision'")
        tokens = db.query(f"SELECT {rows.TOKEN_COLUMNS} FROM api_token ORDER BY id")
        people = db.query(f"{rows.PEOPLE} ORDER BY name")
        held = db.query("SELECT name FROM held_user")
        return AccessTable(
            revision=0 if revision is None else revision[0],
            has_users=rows.has_users(db),
            node_token=rows.node_token_number(db),
            people={row[0]: rows.read_person(row) for row in people},
            grants=grants,
            tokens={row[0]: rows.read_token(row) for row in tokens},
            held=frozenset(name for (name,) in held),
            teams=teams_of(each for own in grants.values() for each in own),
        )


@lru_cache(maxsize=2048)
def _read_grants(roles: str) -> tuple[Grant, ...]:
    """Cached, because all requests wait for the table after each login."""
    by_pattern = msgspec.json.decode(roles, type=dict[str, Role])
    return tuple(Grant(role, pattern) for pattern, role in sorted(by_pattern.items()))


def has_users(queries: RunQueries) -> bool:
    """Returns True once a user was added or a group has got a role."""
    return rows.has_users(queries.database)


def hides_data_by_default(queries: RunQueries) -> bool:
    """See `people.hide_data_by_default`."""
    return queries.database.one("SELECT 1 FROM meta WHERE key = 'hides_data'") is not None


def list_renewals(queries: RunQueries) -> list[tuple[int, int]]:
    """Returns the revision and the time of each renewal of the node's token, oldest first."""
    return queries.database.query("SELECT revision, at FROM node_token ORDER BY number")


def list_audit(
    queries: RunQueries, wanted: AuditFilter, before: tuple[int, int] | None, limit: int
) -> list[AuditRow]:
    """Returns rows of the audit log, newest first. `before` is `id` and `first` of the last row of
    the previous page."""
    conditions: list[tuple[str, tuple[int | str, ...]]] = [("1", ())]
    if before is not None:
        conditions.append(("(a.first, a.id) < (?, ?)", (before[1], before[0])))
    if wanted.who is not None:
        conditions.append(("a.who = ?", (wanted.who,)))
    if wanted.tokens is not None:
        conditions.append((f"a.token IN ({', '.join('?' * len(wanted.tokens))})", wanted.tokens))
    if wanted.operation is not None:
        conditions.append(("a.operation = ? COLLATE NOCASE", (wanted.operation,)))
    if (target := wanted.target) is not None:
        # A space separates a user from the role that they got.
        starts = (target[:-1],) * 2 if target.endswith("*") else (f"{target}/", f"{target} ")
        text = "(a.target = ? OR substr(a.target, 1, ?) IN (?, ?))"
        conditions.append((text, (target, len(starts[0]), *starts)))
    if wanted.since is not None:
        conditions.append(("a.first > ? AND a.last >= ?", (wanted.since - HOUR_MS, wanted.since)))
    if wanted.until is not None:
        conditions.append(("a.first < ?", (wanted.until,)))
    found = queries.database.query(
        "SELECT a.id, a.who, a.token, coalesce(t.label, ''), a.operation, a.target, a.outcome,"
        " a.first, a.last, a.count FROM audit a INDEXED BY audit_by_time"
        " LEFT JOIN api_token t ON t.id = a.token"
        f" WHERE {' AND '.join(text for text, _ in conditions)}"
        " ORDER BY a.first DESC, a.id DESC LIMIT ?",
        (*(value for _, values in conditions for value in values), limit),
    )
    return [AuditRow(*row) for row in found]


def has_forgettable(queries: RunQueries, now: int) -> bool:
    """Returns True if `ForgetAccess` would delete something."""
    return bool(
        queries.database.value(
            "SELECT EXISTS (SELECT 1 FROM audit WHERE first < ?)"
            " OR EXISTS (SELECT 1 FROM api_token WHERE coalesce(ended, expires) < ?)",
            (now - KEEP_AUDIT_MS, now - KEEP_ENDED_MS),
        )
    )


def workers_on_machine(queries: RunQueries, machine: str) -> dict[int, str]:
    """Returns the workers on a machine that take new tasks, by session. A session has either the
    machine ID, or a site that begins with it."""
    sql = "SELECT id, name, machine FROM session WHERE ended IS NULL AND NOT draining ORDER BY name"
    return {
        id: name
        for id, name, site in queries.database.query(sql)
        if site.partition(":")[0] == machine
    }


def version_authors(queries: RunQueries, workflow: str, first: int, last: int) -> dict[int, str]:
    """Returns who applied these versions of a workflow, as far as that is known."""
    sql = "SELECT version, who FROM version_author WHERE workflow = ? AND version BETWEEN ? AND ?"
    return dict(queries.database.query(sql, (workflow, first, last)))


def read_starters(queries: RunQueries, run: str) -> set[str]:
    """Returns the users who have started or retried a run."""
    return {user for _, user, _ in rows.run_authors(queries.database, run) if user}
