"""Reads what may run twice after a restore, and what is held."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from grampus.domain.access.people import TokenKind, is_group
from grampus.domain.access.table import AccessTable
from grampus.domain.schedules.event_schedule import HOOK_TOPICS
from grampus.ledger.runs.apply.rows.held_rows import RESTORE
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.topics.queries import HookView
from grampus.storage.sqlite import Database

#: SQL condition for a backfill that is held.
HELD_BACKFILL = f"state = 'PAUSED' AND changed_by = '{RESTORE}'"
_HELD_RUNS = "held_run h CROSS JOIN run r ON r.id = h.run AND r.state IN ('QUEUED', 'PAUSED')"
_WAYS_IN = {
    TokenKind.TOKEN: "token {}",
    TokenKind.BROWSER: "browser login",
    TokenKind.CLI: "terminal login",
    TokenKind.INVITATION: "invitation",
}


class UnfinishedRun(Struct, frozen=True):
    id: str
    workflow: str
    state: str
    #: The unfinished run whose pause this one follows, or "".
    parent: str


class Held(Struct, frozen=True):
    """A run, backfill, user, group or webhook that waits for an admin's decision."""

    id: str
    #: `run`, `backfill`, `user`, `group` or `webhook`.
    kind: str
    workflow: str
    #: The planned tick of a run, in wall ms.
    tick: int | None
    #: The roles, tokens and logins that work after a release. It is "" for work.
    access: str = ""


def unfinished_runs(db: Database) -> list[UnfinishedRun]:
    """Returns them oldest first, without the replicas of services, which are meant to restart."""
    rows = db.query(
        "SELECT r.id, r.workflow, r.state, coalesce((SELECT p.id FROM origin o"
        " JOIN sub_run s ON s.run = o.owner AND s.idx = o.idx AND s.child = o.run"
        " JOIN run p ON p.id = s.run AND p.state IN ('RUNNING', 'PAUSED') WHERE o.run = r.id), '')"
        " FROM run r WHERE r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')"
        " AND r.request != 'service ' || r.workflow ORDER BY r.seq"
    )
    return [UnfinishedRun(*row) for row in rows]


def list_held(queries: RunQueries) -> list[Held]:
    """Returns the runs, oldest first, and then the backfills."""
    db = queries.database
    runs = db.query(
        "SELECT r.id, 'run', r.workflow, (SELECT tick FROM run_tick t WHERE t.run = r.id)"
        f" FROM {_HELD_RUNS} ORDER BY r.seq"
    )
    backfills = db.query(
        "SELECT id, 'backfill', workflow, NULL FROM restored_backfill CROSS JOIN backfill"
        f" USING (id) WHERE {HELD_BACKFILL} ORDER BY seq"
    )
    return [Held(*row) for row in (*runs, *backfills)]


def describe_users(table: AccessTable, hooks: Sequence[HookView], now: int) -> list[Held]:
    """Returns the users, groups and webhooks that have access, or will once they are released."""
    ways_in: dict[str, list[str]] = {}
    for token in table.tokens.values():
        if token.ended is None and token.expires > now and token.kind is not TokenKind.CODE:
            ways_in.setdefault(token.person, []).append(_WAYS_IN[token.kind].format(token.label))
    found = []
    for name, person in table.people.items():
        if not person.disabled:
            roles = ", ".join(map(str, table.grants_of(name))) or "no role"
            access = "; ".join([roles, *sorted(set(ways_in.get(name, ())))])
            found.append(Held(name, "user", "", None, access))
    found += [
        Held(name, "group", "", None, ", ".join(map(str, grants)))
        for name, grants in table.grants.items()
        if is_group(name)
    ]
    return found + [
        Held(HOOK_TOPICS + each.name, "webhook", "", None, f"webhook of {each.author}")
        for each in hooks
    ]


def list_held_users(table: AccessTable, hooks: Sequence[HookView], now: int) -> list[Held]:
    hooks = [each for each in hooks if each.held]
    found = describe_users(table, hooks, now) if table.held or hooks else []
    return [each for each in found if each.kind == "webhook" or each.id in table.held]


def count_held_users(queries: RunQueries) -> int:
    """Returns the length of `list_held_users`, without reading all tokens."""
    count: int = queries.database.value(
        "SELECT count(*) FROM held_user h LEFT JOIN person p USING (name) WHERE NOT p.disabled"
        " OR (p.name IS NULL AND EXISTS (SELECT 1 FROM access WHERE who = h.name))"
        f" OR h.name GLOB '{HOOK_TOPICS}*'"
    )
    return count


def read_peers(db: Database) -> tuple[str, ...]:
    """Returns the `--peers` of the newest leader, if it had any."""
    peers = db.value("SELECT value FROM meta WHERE key = 'peers'")
    return tuple(peers.split(",")) if peers else ()
