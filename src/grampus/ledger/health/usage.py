"""Reads how much of the keys and the sessions each user holds."""

from __future__ import annotations

from grampus.domain.health.crowding import Usage
from grampus.ledger.access.queries import has_users
from grampus.ledger.keys import limits
from grampus.ledger.keys.shares import OF_NO_NODE
from grampus.ledger.runs.queries.queries import RunQueries


def read_usage(queries: RunQueries) -> tuple[Usage, Usage]:
    """Returns the usage of keys, and that of sessions."""
    db = queries.database
    with db.transaction():
        size = db.value("SELECT bytes FROM keyspace")
        count = db.value("SELECT count(*) FROM cluster_session")
        if not has_users(queries):
            return (
                Usage("keys", limits.MAX_KEYSPACE_BYTES, {}, size),
                Usage("sessions", limits.MAX_SESSIONS_WITH_LIFETIMES, {}, count),
            )
        sizes = dict(db.query("SELECT account, bytes FROM key_share"))
        sizes[""] = size - sum(sizes.values())
        sql = f"SELECT account, count(*) FROM cluster_session WHERE {OF_NO_NODE} GROUP BY account"
        # Keys with a ttl are the first sessions to be refused.
        return (
            Usage("keys", limits.MAX_USERS_BYTES, sizes, size),
            Usage("sessions", limits.MAX_SESSIONS_WITH_LIFETIMES, dict(db.query(sql)), count),
        )
