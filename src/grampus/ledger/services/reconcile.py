"""Starts and ends replicas until a service has the requested ones.

This happens within the command that changed a service, its replicas or their workers. So there is
no separate controller that could miss a change, and no state except the rows.
"""

from __future__ import annotations

import hashlib

from grampus.domain.cluster.lease import KEEP
from grampus.domain.run import FINAL_RUN, AttemptState, RunState
from grampus.domain.service import REJECT_FAILED, finish_command
from grampus.ids import run_id
from grampus.ledger.runs.apply.attempts import report_attempt
from grampus.ledger.runs.apply.endpoints import STEADY_MS, withdraw_key
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.runs import cancel_run, create_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import CancelRun, Refusal, ReportAttempt, SubmitRun
from grampus.ledger.services.errors import end_errors, forget_errors
from grampus.ledger.services.findings import note_live_warnings
from grampus.ledger.services.history import record_change
from grampus.ledger.services.plan import (
    Replica,
    Target,
    find_crashing,
    for_preflight,
    is_complete,
    is_failing,
    make_plan,
)
from grampus.ledger.services.preflight import is_in_preflight, switches_at_once
from grampus.ledger.services.probation import forget_replaced
from grampus.ledger.services.retiring import begin_retiring, list_finished, recall
from grampus.ledger.services.scaling import keep_bounds, scaling_of, set_aside
from grampus.ledger.services.served import record_served
from grampus.ledger.services.steps import count_next, reject

#: Maximum number of times that one command plans a service. A further plan is needed when replicas
#: end immediately. If the limit is reached, the next change continues.
MAX_ROUNDS = 10
_SERVICE = """
SELECT CASE WHEN rejected IS NULL THEN version ELSE live END, live,
    CASE WHEN stopped THEN 0 ELSE replicas END, updating, failing, step, follows
FROM service WHERE name = ?
"""
_REPLICAS = """
SELECT p.run, p.version, p.outdated, p.stopping IS NOT NULL, a.n IS NOT NULL, coalesce(e.ready, 0),
    coalesce(s.silent IS NOT NULL, 0), coalesce(s.draining, 0),
    CASE WHEN e.ready AND e.since <= ? THEN 0 ELSE t.failures END, r.state
FROM replica p JOIN run r ON r.id = p.run JOIN task_run t ON t.run = p.run AND t.idx = 0
LEFT JOIN attempt a ON a.run = p.run AND a.task = 0 AND a.attempt = t.attempt AND a.ended IS NULL
LEFT JOIN session s ON s.id = a.session
LEFT JOIN endpoint e ON e.session = a.session AND e.n = a.n
WHERE p.service = ? ORDER BY r.seq
"""


def reconcile(tx: RunTransaction, at: int) -> list[str]:
    """Reconciles all services that the current command has changed. Returns those whose update has
    ended, if the alias of their model has changed during the update."""
    rounds: dict[str, int] = {}
    followers = []
    while tx.changed_services:
        name = next(iter(tx.changed_services))
        del tx.changed_services[name]
        rounds[name] = rounds.get(name, 0) + 1
        if rounds[name] <= MAX_ROUNDS and _reconcile(tx, at, name):
            followers.append(name)
    for name in rounds:
        record_served(tx, at, name)
    return followers


def _reconcile(tx: RunTransaction, at: int, name: str) -> bool:
    """Reconciles one service. Returns True if another update has to follow the one that has
    ended."""
    row = tx.db.one(_SERVICE, (name,))
    for run, why in list_finished(tx, name):
        end_replica(tx, at, name, run, why)
    replicas = _read_replicas(tx, at, name)
    forget_replaced(tx, name)
    if row is None:
        return False
    version, live, wanted, updating, failing, step, follows = row
    service = tx.graph(name, version).workflow.service
    assert service is not None
    scaling = scaling_of(tx, name, service)
    wanted = keep_bounds(tx, at, name, scaling)
    target = Target(
        wanted, version, live, service.surge, service.exclusive, bool(failing),
        count_next(service, step, wanted),
    )  # fmt: skip
    if is_in_preflight(tx, name):
        target = for_preflight(target, replicas)
    replicas = recall(tx, at, name, target, replicas)
    replicas = set_aside(tx, at, name, wanted, replicas, scaling is not None)
    if not wanted and scaling is None:
        forget_errors(tx, name)
    is_tried = step or _is_model_in_preflight(tx, name, version)
    if is_tried and (crashing := find_crashing(target, replicas, tx.long_starts)):
        why = tx.db.value("SELECT reason FROM task_run WHERE run = ? AND idx = 0", (crashing.run,))
        if not step:
            why += (
                f". To try it again, run `grampus service rollout {name} retry`. To serve it"
                f" unchecked once it loads, run {finish_command(name)}"
            )
        reject(tx, at, name, why, kind="" if step else REJECT_FAILED)
        return False
    target = target._replace(failing=is_failing(target, replicas))
    switches = not live or (live != version and switches_at_once(tx, name, live, version))
    if switches and not target.next and any(r.ready and r.version == version for r in replicas):
        target = target._replace(live=version)
    is_updated = bool(updating) and is_complete(target, replicas)
    if is_updated:
        target = target._replace(live=version)
    if (target.live, target.failing, is_updated) != (live, bool(failing), False):
        tx.db.execute(
            "UPDATE service SET live = ?, failing = ?, updating = ? WHERE name = ?",
            (target.live, int(target.failing), int(updating and not is_updated), name),
        )
    if live not in (0, target.live):
        note_live_warnings(tx, at, name, version)
    if is_updated and step:
        tx.db.execute("UPDATE service SET step = 0 WHERE name = ?", (name,))
    if is_updated:
        record_change(tx, at, name, "updated")
        forget_replaced(tx, name)
        if any(each.outdated or each.version != version for each in replicas) or live != version:
            end_errors(tx, at, name, "its replicas were replaced")
    plan = make_plan(target, replicas)
    for run, why in plan.ends:
        retire_or_end(tx, at, name, run, why)
    for start in plan.starts:
        _start_replica(tx, at, name, start)
    return is_updated and bool(follows)


def _is_model_in_preflight(tx: RunTransaction, name: str, version: int) -> bool:
    has_model = tx.graph(name, version).workflow.tasks[0].served is not None
    return has_model and is_in_preflight(tx, name)


def _read_replicas(tx: RunTransaction, at: int, name: str) -> list[Replica]:
    """Returns the replicas, and deletes the rows of those whose run is finished. Crashes before a
    steady phase of a replica do not count."""
    found = []
    steady_since = at - STEADY_MS
    for run, version, *flags, crashes, state in tx.db.query(_REPLICAS, (steady_since, name)):
        if state in FINAL_RUN:
            tx.db.execute("DELETE FROM replica WHERE service = ? AND run = ?", (name, run))
        else:
            outdated, stopping, placed, ready, silent, draining = map(bool, flags)
            found.append(
                Replica(run, version, outdated, stopping, placed, ready, silent, draining, crashes)
            )
    return found


def _start_replica(tx: RunTransaction, at: int, name: str, version: int) -> None:
    """Creates the run of a replica. Its id is derived from the next revision, which belongs to no
    other run, and which no other cluster history repeats."""
    seed = hashlib.sha256(f"grampus-replica\0{name}\0{tx.next_revision()}".encode()).digest()
    while read_run(tx, run := run_id(seed)) is not None:
        # an id has 60 bits, and clients choose the ids of their runs
        seed = hashlib.sha256(seed).digest()
    tx.db.execute(
        "INSERT INTO replica (service, run, version, outdated, stopping) VALUES (?, ?, ?, 0, NULL)",
        (name, run, version),
    )
    tx.db.execute(
        "INSERT INTO service_run (run, service, version) VALUES (?, ?, ?)", (run, name, version)
    )
    submit = SubmitRun(at, run, name, version, b"{}", f"service {name}", 0, at)
    create_run(tx, submit, tx.graph(name, version), "")


def requester(name: str) -> str:
    """Returns the prefix of `CancelRun.by` for runs that a service ends. The reason follows it."""
    return f"service {name}: "


def retire_or_end(tx: RunTransaction, at: int, name: str, run: str, why: str) -> None:
    """Lets a replica finish its open requests, or ends it if it can have none."""
    if begin_retiring(tx, at, name, run, why):
        tx.changed_services[name] = None
    else:
        end_replica(tx, at, name, run, why)


def end_replica(tx: RunTransaction, at: int, name: str, run: str, why: str) -> None:
    """Ends a replica at once."""
    end_endpoint_run(tx, CancelRun(at, run, requester(name) + why))


def end_endpoint_run(tx: RunTransaction, command: CancelRun) -> RunState | Refusal:
    """Cancels a run with an endpoint. Deletes its key first, so that it gets no more requests. If
    the run is a replica, another one replaces it."""
    for session, n in tx.db.query(
        "SELECT session, n FROM attempt WHERE run = ? AND ended IS NULL ORDER BY session, n",
        (command.run,),
    ):
        withdraw_key(tx, command.at, session, n)
    answer = cancel_run(tx, command)
    if isinstance(answer, Refusal):
        return answer
    lose_unreachable(tx, command.at, command.run)
    row = read_run(tx, command.run)
    assert row is not None
    if tx.db.one(
        "UPDATE replica SET stopping = coalesce(stopping, ?) WHERE service = ? AND run = ?"
        " RETURNING 1",
        (command.at, row.workflow, row.id),
    ):
        tx.changed_services[row.workflow] = None
        tx.db.execute(
            "UPDATE replica SET ends_for = NULL WHERE service = ? AND run = ?"
            " AND ends_for IS NOT NULL",
            (row.workflow, row.id),
        )
    return row.state


def lose_unreachable(tx: RunTransaction, at: int, run: str) -> None:
    """Ends the attempts of a run that is being cancelled if their worker is unreachable and keeps
    them: otherwise nothing would ever end them. If the worker becomes reachable again, it gets the
    instruction to end them.

    This does not apply to exclusive replicas, because the next one would run at the same time. They
    end when their lease has expired, when the worker is reachable again, or when a user declares
    them lost."""
    row = read_run(tx, run)
    assert row is not None
    graph = tx.graph(row.workflow, row.version)
    if not graph.endpoints or (graph.workflow.service and graph.workflow.service.exclusive):
        return
    for session, n, worker in list(
        tx.db.query(
            "SELECT a.session, a.n, s.name FROM attempt a JOIN session s ON s.id = a.session"
            " JOIN run r ON r.id = a.run WHERE a.run = ? AND a.ended IS NULL AND a.lease = ?"
            " AND s.silent IS NOT NULL AND r.state = 'CANCELLING' ORDER BY a.session, a.n",
            (run, KEEP),
        )
    ):
        error = f"it was ended while its worker {worker} was unreachable"
        report_attempt(
            tx,
            ReportAttempt(at, session, n, AttemptState.LOST, at, None, error, (), None, 0, 0),
        )
