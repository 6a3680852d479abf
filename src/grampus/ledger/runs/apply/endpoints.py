"""Rules for endpoints: which worker can start one, what happens after the end of its attempt, and
when the key with its address is deleted.
"""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.model_obstacles import UNSERVABLE
from grampus.domain.run import AttemptState, RunState, TaskState
from grampus.ledger.runs.apply.progress import fail_downstream, finish_run_if_done
from grampus.ledger.runs.apply.rows.booking_rows import delete_outcomes
from grampus.ledger.runs.apply.rows.run_rows import RunRow, finish_tasks, make_ready
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal, ReportAttempt
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.retries import crash_delay
from grampus.storage.sqlite import Database, Value

#: An endpoint that answered for this time is steady, so its earlier crashes no longer count.
STEADY_MS = 600_000
#: An endpoint that failed without answering for this time will probably not answer next time
#: either.
LONG_START_MS = 60_000
#: Maximum number of stored attempts of one endpoint, so that one that crashes for months does not
#: fill the ledger.
MAX_KEPT_ATTEMPTS = 50
#: A model that can't be loaded counts as the series of crashes that raises an alert and rejects a
#: canary. It is tried again much later, in case the worker's packages have changed.
_SERIES, _UNSERVABLE_DELAY_MS = 3, 3_600_000


def check_room(tx: RunTransaction, session: int, worker: str, count: int) -> Refusal | None:
    """Returns a Refusal if the worker cannot run `count` more endpoints.

    Booked memory and processors are not checked here. They are not a promise that `apply` has to
    keep: nothing enforces them, and placement also uses the measured load, which the ledger does
    not know."""
    limit, running = tx.db.one(
        "SELECT endpoints, running_endpoints FROM session WHERE id = ?", (session,)
    )
    if running + count <= limit:
        return None
    if not limit:
        return Refusal("no-slot", f"{worker} runs no endpoints")
    return Refusal("no-slot", f"{worker} runs {running} of {limit} endpoints")


def on_started(tx: RunTransaction, session: int, run: str, index: int, attempt: int) -> None:
    """Counts the endpoint for its worker, and deletes the oldest attempts of the endpoint with
    their events."""
    db = tx.db
    db.execute(
        "UPDATE session SET running_endpoints = running_endpoints + 1 WHERE id = ?", (session,)
    )
    if attempt <= MAX_KEPT_ATTEMPTS:
        return
    first = attempt - MAX_KEPT_ATTEMPTS + 1
    token = db.value(
        "SELECT token FROM attempt WHERE run = ? AND task = ? AND attempt = ?", (run, index, first)
    )
    db.execute(
        "DELETE FROM attempt WHERE run = ? AND task = ? AND attempt < ?", (run, index, first)
    )
    delete_outcomes(tx, run, index, first)
    db.execute(
        "DELETE FROM event WHERE run = ? AND revision < ? AND kind NOT GLOB 'run.*'", (run, token)
    )


def withdraw_key(tx: RunTransaction, at: int, session: int, n: int) -> None:
    """Deletes the key of an endpoint, if it has one."""
    key = tx.db.value("SELECT key FROM endpoint WHERE session = ? AND n = ?", (session, n))
    if key is not None:
        tx.db.execute("UPDATE endpoint SET key = NULL WHERE session = ? AND n = ?", (session, n))
        tx.space.begin()
        tx.space.delete(key)
        tx.space.commit(at)


def end_endpoint(
    tx: RunTransaction,
    command: ReportAttempt,
    row: RunRow,
    graph: Graph,
    index: int,
    attempt: int,
    ended_at: int,
    before: AttemptState,
) -> bool:
    """Decides what happens after an attempt of an endpoint has ended. `before` is its previous
    state. Returns False if the rules of other tasks apply."""
    task, at, state = graph.tasks[index], command.at, command.state
    assert task.endpoint is not None
    has_reported, has_answered, is_steady = _forget(tx, command, ended_at)
    if graph.workflow.service is not None:
        tx.changed_services[row.workflow] = None
        is_long = not has_answered and (command.took or 0) >= LONG_START_MS
        if is_long and state == AttemptState.FAILED:
            tx.long_starts.add(row.id)
    if row.state == RunState.CANCELLING:
        return False
    if task.endpoint.restart == "never":
        has_begun = before == AttemptState.RUNNING or command.took is not None or has_reported
        if state == AttemptState.SUCCEEDED or not has_begun:
            return False
        reason = f"not started again, because its memory is gone: {command.error}"
        ended = [(index, TaskState.RUNNING, TaskState.FAILED)]
        row = finish_tasks(tx, at, row, graph, ended, reason, ended_at=ended_at)
        row = fail_downstream(tx, at, row, graph, index)
        finish_run_if_done(tx, at, row)
        return True
    if state == AttemptState.CANCELLED:
        return False  # its worker was stopped: it is ready again at once
    if _is_unservable(tx, command, row):
        tx.db.execute(
            "UPDATE task_run SET failures = (failures / ?1 + 1) * ?1 WHERE run = ?2 AND idx = ?3",
            (_SERIES, row.id, index),
        )
        is_canary = tx.db.value("SELECT step FROM service WHERE name = ?", (row.workflow,))
        advice = "" if is_canary else f" (to try again: grampus service restart {row.workflow})"
        make_ready(
            tx, at, row, graph, index, TaskState.RUNNING, attempt=attempt + 1,
            due=at + _UNSERVABLE_DELAY_MS, state=TaskState.RETRYING,
            reason=f"its model can't be served: {command.error}{advice}",
        )  # fmt: skip
        return True
    crashes = tx.db.value(
        "UPDATE task_run SET failures = CASE WHEN ? THEN 0 ELSE failures END + 1"
        " WHERE run = ? AND idx = ? RETURNING failures",
        (int(is_steady), row.id, index),
    )
    times = "" if crashes == 1 else f" {crashes} times in a row"
    what = f"exit code {command.exit}" if command.exit is not None else state.lower()
    make_ready(
        tx, at, row, graph, index, TaskState.RUNNING, attempt=attempt + 1,
        due=at + crash_delay(crashes), state=TaskState.RETRYING,
        reason=f"it ended{times}: {command.error or what}",
    )  # fmt: skip
    return True


def _is_unservable(tx: RunTransaction, command: ReportAttempt, row: RunRow) -> bool:
    """The live version has been loaded before, so a worker is to blame if it fails."""
    if UNSERVABLE not in command.exception:
        return False
    sql = "SELECT live < ? FROM service WHERE name = ?"
    return bool(tx.db.value(sql, (row.version, row.workflow)))


def _forget(tx: RunTransaction, command: ReportAttempt, ended_at: int) -> tuple[bool, bool, bool]:
    """Deletes the row of the endpoint. Returns whether its worker had reported anything, whether
    the endpoint has ever answered, and whether it was steady."""
    session, n = command.session, command.n
    tx.db.execute(
        "UPDATE session SET running_endpoints = running_endpoints - 1 WHERE id = ?", (session,)
    )
    known = tx.db.one(
        "SELECT ready, has_answered, since FROM endpoint WHERE session = ? AND n = ?", (session, n)
    )
    if known is None:
        return False, False, False
    withdraw_key(tx, command.at, session, n)
    tx.db.execute("DELETE FROM endpoint WHERE session = ? AND n = ?", (session, n))
    ready, has_answered, since = known
    return True, bool(has_answered), bool(ready) and ended_at - since >= STEADY_MS


def put_endpoint(db: Database, row: Sequence[Value]) -> None:
    db.execute(
        "INSERT INTO endpoint (session, n, run, change, ready, has_answered, port, relay,"
        " reason, since, key) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, NULL) ON CONFLICT (session,"
        " n) DO UPDATE SET change = excluded.change, ready = excluded.ready, port ="
        " excluded.port, has_answered = max(has_answered, excluded.ready), relay ="
        " excluded.relay, reason = excluded.reason, since = excluded.since",
        row,
    )


def set_key(db: Database, key: bytes, session: int, n: int) -> None:
    db.execute("UPDATE endpoint SET key = ? WHERE session = ? AND n = ?", (key, session, n))


def trim_changes(db: Database, run: str, offset: int) -> None:
    db.execute(
        "DELETE FROM event WHERE run = ? AND kind = 'endpoint.changed' AND revision <= (SELECT"
        " revision FROM event WHERE run = ? AND kind = 'endpoint.changed' ORDER BY revision DESC"
        " LIMIT 1 OFFSET ?)",
        (run, run, offset),
    )
