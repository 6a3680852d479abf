"""Handler that records whether an endpoint answers, and writes the key that contains its
address."""

from __future__ import annotations

import re

import msgspec

from grampus.domain.run import RunState
from grampus.domain.service import INTERPRETER_KEYS, SERVICE_KEYS
from grampus.ledger.keys.service_addresses import address_field
from grampus.ledger.runs.apply.endpoints import (
    STEADY_MS,
    put_endpoint,
    set_key,
    trim_changes,
    withdraw_key,
)
from grampus.ledger.runs.apply.rows import run_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import EndpointChanged
from grampus.ledger.runs.graph import Graph
from grampus.ledger.services.commands import ReportHealth

#: Maximum number of stored events about the health of one run.
MAX_KEPT_CHANGES = 100
#: Ids of kernels are UUIDs. The client that starts an interpreter chooses the id, so it is checked
#: before it becomes part of a key.
_ID = re.compile(r"[A-Za-z0-9_-]{1,100}\Z")
_ATTEMPT = """
SELECT a.run, a.task, a.attempt, a.token, s.name, r.workflow, r.version, r.state, r.params
FROM attempt a JOIN session s ON s.id = a.session JOIN run r ON r.id = a.run
WHERE a.session = ? AND a.n = ? AND a.ended IS NULL
"""
_READY = """
SELECT e.n, e.key, e.port, e.relay, a.token, coalesce(a.started, e.since), r.id, r.workflow,
    r.version, r.params
FROM endpoint e JOIN attempt a ON a.session = e.session AND a.n = e.n JOIN run r ON r.id = a.run
WHERE e.session = ? AND e.ready AND a.ended IS NULL AND r.state = 'RUNNING' ORDER BY e.n
"""


def report_health(tx: RunTransaction, command: ReportHealth) -> str:
    """Records a report if it is newer than the last one. The answer is "stale" if the attempt has
    ended, or is not an endpoint."""
    db, session, n, at = tx.db, command.session, command.n, command.at
    row = db.one(_ATTEMPT, (session, n))
    if row is None:
        return "stale"
    run, index, attempt, token, worker, workflow, version, state, params = row
    graph = tx.graph(workflow, version)
    if graph.tasks[index].endpoint is None:
        return "stale"
    before = db.one(
        "SELECT change, relay, ready, port, reason, since FROM endpoint"
        " WHERE session = ? AND n = ?",
        (session, n),
    )
    change, relay, ready, port, reason, since = before or (0, "", 0, 0, "", at)
    if command.change < change or (command.change, command.relay) == (change, relay):
        return "done"
    is_changed = before is None or bool(ready) != command.ready
    if ready and not command.ready and at - since >= STEADY_MS:
        run_rows.clear_failures(db, run, index)
    put_endpoint(
        db,
        (
            session, n, run, command.change, int(command.ready), int(command.ready), command.port,
            command.relay, command.reason, at if is_changed else since,
        ),
    )  # fmt: skip
    if not command.ready:
        withdraw_key(tx, at, session, n)
    elif graph.workflow.service is None:
        if is_changed or (port, relay) != (command.port, command.relay):
            update_interpreter_keys(tx, at, session, changed=n)
    elif state == RunState.RUNNING and (is_changed or port != command.port):
        value = {"worker": worker, "port": command.port, "version": version, "token": token}
        value |= address_field(db, workflow, token)
        _put_key(tx, at, (session, n), _key(graph, run, params), msgspec.json.encode(value))
    is_visible = is_changed or reason != command.reason
    tx.emit(
        EndpointChanged, at=at, keep=is_visible, run=run, task=graph.tasks[index].name, index=index,
        attempt=attempt, session=session, n=n, worker=worker, ready=command.ready,
        reason=command.reason,
    )  # fmt: skip
    if is_visible:
        _forget_old_changes(tx, run)
    if graph.workflow.service is not None:
        tx.changed_services[workflow] = None
    return "done"


def update_interpreter_keys(
    tx: RunTransaction, at: int, session: int, changed: int | None = None
) -> None:
    """Withdraws the keys of a silent worker's interpreters, or else writes those that are missing,
    and the one of the attempt `changed`."""
    worker, silent = tx.db.one("SELECT name, silent FROM session WHERE id = ?", (session,))
    for row in list(tx.db.query(_READY, (session,))):
        n, key, port, relay, token, started, run, workflow, version, params = row
        graph = tx.graph(workflow, version)
        if graph.workflow.service is not None:
            continue
        if silent is not None:
            withdraw_key(tx, at, session, n)
        elif key is None or n == changed:
            value = {
                "worker": worker, "port": port, "version": version, "token": token,
                "host": relay.rpartition(":")[0].strip("[]") or "127.0.0.1",
                "start_time": started, "heartbeat": at,
            }  # fmt: skip
            _put_key(tx, at, (session, n), _key(graph, run, params), msgspec.json.encode(value))


def _key(graph: Graph, run: str, params: bytes) -> bytes | None:
    """Returns the key of an endpoint, or None for an interpreter without a valid id."""
    if graph.workflow.service is not None:
        return SERVICE_KEYS + f"{graph.workflow.name}/{run}".encode()
    id = msgspec.json.decode(params).get("id")
    return INTERPRETER_KEYS + id.encode() if isinstance(id, str) and _ID.match(id) else None


def _put_key(
    tx: RunTransaction, at: int, where: tuple[int, int], key: bytes | None, value: bytes
) -> None:
    """Writes the key, unless it belongs to another endpoint. The size limit of the key space does
    not apply, because endpoints are few."""
    owner = tx.db.one("SELECT session, n FROM endpoint WHERE key = ?", (key,))
    if key is None or (owner is not None and owner != where):
        return
    set_key(tx.db, key, *where)
    tx.space.begin()
    tx.space.put(key, value, 0)
    tx.space.commit(at)


def _forget_old_changes(tx: RunTransaction, run: str) -> None:
    """Deletes the oldest events about the health of a run, so that an endpoint that often starts
    and stops answering does not fill the ledger."""
    trim_changes(tx.db, run, MAX_KEPT_CHANGES - 1)
