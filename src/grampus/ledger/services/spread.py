"""Moves replicas to workers that are available again, one at a time.

Replicas that answer do not move by themselves. So after a worker was drained or lost, all of them
can be on the other workers. A replica moves only if its worker has two of the service, another
worker that became available later has none, and all replicas have answered for some time. A replica
that has moved is younger than the return of that worker, so none moves twice for the same reason.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.commands import SpreadReplicas
from grampus.ledger.services.history import record_change
from grampus.storage.sqlite import Database

#: Time in ms for which all replicas must have answered, and the worker must have been available.
STEADY_MS = 300_000
#: Services with all requested replicas, and the number of replicas on each worker. `oldest` is the
#: start time of the oldest attempt on that worker.
_COUNTS = """
SELECT p.service, s.id, s.name, s.grp, count(*), min(a.started), max(e.since),
    sum(e.key IS NULL OR p.outdated OR s.draining OR s.silent IS NOT NULL)
FROM service v JOIN replica p ON p.service = v.name
JOIN attempt a ON a.run = p.run AND a.task = 0 AND a.ended IS NULL
JOIN session s ON s.id = a.session JOIN endpoint e ON e.session = a.session AND e.n = a.n
WHERE v.replicas > 1 AND NOT v.stopped AND NOT v.updating
AND v.replicas = (SELECT count(*) FROM replica q WHERE q.service = v.name)
GROUP BY p.service, s.id ORDER BY p.service, count(*) DESC, s.id
"""
_FREE = """
SELECT name FROM session WHERE ended IS NULL AND silent IS NULL AND draining = 0 AND grp = ?
AND available_since > ? AND available_since <= ? AND running_endpoints < endpoints
AND memory >= ? AND processors >= ?
AND id NOT IN (SELECT a.session FROM replica p JOIN attempt a ON a.run = p.run AND a.ended IS NULL
    WHERE p.service = ?)
ORDER BY id LIMIT 1
"""


class Move(NamedTuple):
    service: str
    #: Session of the worker that has too many replicas, and the names of both workers.
    session: int
    worker: str
    other: str


def find_moves(db: Database, graph: Callable[[str, int], Graph | None], at: int) -> list[Move]:
    """Returns at most one move for each service. `graph` returns the graph of a workflow
    version."""
    services: dict[str, list[tuple[int, str, str, int, int, int, int]]] = {}
    for name, *row in db.query(_COUNTS):
        services.setdefault(name, []).append(tuple(row))
    found = []
    for name, workers in services.items():
        session, worker, group, count, oldest, _, _ = workers[0]
        is_steady = all(since <= at - STEADY_MS and not wrong for *_, since, wrong in workers)
        live, replicas = db.one("SELECT live, replicas FROM service WHERE name = ?", (name,))
        version = graph(name, live)
        if count < 2 or not is_steady or version is None:
            continue
        if sum(row[3] for row in workers) != replicas:
            continue  # some replicas wait for a worker
        needs = version.endpoints[0]
        other = db.value(_FREE, (group, oldest, at - STEADY_MS, needs.memory, needs.cpu, name))
        if other is not None:
            found.append(Move(name, session, worker, other))
    return found


def may_spread(queries: RunQueries, at: int) -> bool:
    """Returns True if `SpreadReplicas` would move a replica."""
    return bool(find_moves(queries.database, queries.graph, at))


def spread_replicas(tx: RunTransaction, command: SpreadReplicas) -> int:
    """Replaces one replica of each service that has too many on one worker."""
    moves = find_moves(tx.db, tx.find_graph, command.at)
    for service, session, worker, other in moves:
        run = tx.db.value(
            "SELECT p.run FROM replica p JOIN attempt a INDEXED BY attempt_live"
            " ON a.run = p.run AND a.ended IS NULL"
            " WHERE p.service = ? AND a.session = ? ORDER BY a.started, p.run LIMIT 1",
            (service, session),
        )
        tx.db.execute(
            "UPDATE replica SET outdated = 1 WHERE service = ? AND run = ?", (service, run)
        )
        why = f"{worker} has several, and {other} is back and has none"
        record_change(tx, command.at, service, "spread", reason=why)
        tx.changed_services[service] = None
    return len(moves)
