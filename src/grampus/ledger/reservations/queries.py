"""Reads reservations, for handlers and for `RunReaders.query`."""

from __future__ import annotations

from grampus.domain.access.reservations import Reservation, barred_in, find_misplaced
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

_ALL = "SELECT name, pattern, author, created FROM reserved_group ORDER BY name, pattern"


def read_reservations(db: Database) -> list[Reservation]:
    return [Reservation(*row) for row in db.query(_ALL)]


def list_reservations(queries: RunQueries) -> list[Reservation]:
    return read_reservations(queries.database)


def read_barred(queries: RunQueries, group: str) -> tuple[str, ...]:
    """Returns the patterns that the credential of an attempt in this group cannot reach."""
    return barred_in(list_reservations(queries), group)


def list_misplaced(queries: RunQueries, reserved: list[Reservation]) -> list[str]:
    """Returns the published workflows and running services that these reservations would stop.
    It decodes every definition, which would take too long in `apply`."""
    if not reserved:
        return []
    found = []
    rows = queries.database.query(
        "SELECT name, version FROM workflow w WHERE NOT deleted AND name NOT GLOB 'grampus.*'"
        " AND NOT EXISTS (SELECT 1 FROM service s WHERE s.name = w.name AND s.stopped)"
        " ORDER BY name"
    )
    for name, version in rows:
        graph = queries.graph(name, version)
        if graph is not None and find_misplaced(reserved, graph.workflow):
            found.append(name)
    return found


def list_token_groups(queries: RunQueries) -> dict[str, str]:
    """Returns the groups that join tokens name, by the ID of the token."""
    return dict(queries.database.query("SELECT token, grp FROM join_group ORDER BY token"))


def is_cluster(queries: RunQueries) -> bool:
    return bool(queries.database.value("SELECT value FROM meta WHERE key = 'members'"))
