"""Queries about interpreters, which are runs of the workflow `grampus.interpreter` and of its
variants for other groups of workers. Run them with `RunReaders.query`."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec import Struct

from grampus.domain.run import FINAL_RUN, RunState
from grampus.domain.service import INTERPRETER_KEYS
from grampus.domain.workbench import (
    INTERPRETER,
    InterpreterSetup,
    InterpreterState,
    group_of,
    setup_in,
)
from grampus.ledger.keys.limits import end_of_prefix
from grampus.ledger.runs.queries.queries import RunQueries

#: `a` is the only attempt, `s` its worker.
_INTERPRETER = """
SELECT r.id, r.workflow, r.params, r.state, r.reason, r.created, r.ended, t.reason, a.ended,
    a.error, s.name, s.silent, e.ready, e.has_answered, e.reason
FROM run r JOIN task_run t ON t.run = r.id AND t.idx = 0
LEFT JOIN attempt a ON a.run = r.id AND a.task = 0 AND a.attempt = t.attempt
LEFT JOIN session s ON s.id = a.session
LEFT JOIN endpoint e ON e.session = a.session AND e.n = a.n
"""
_LIVE = tuple(sorted(set(RunState) - set(FINAL_RUN)))


class InterpreterView(Struct, frozen=True):
    #: UUID of the kernel.
    id: str
    run: str
    state: InterpreterState
    #: Why it is not READY, or "".
    reason: str
    kernel: str
    group: str
    #: Path of the note for which it was started, or "".
    note: str
    #: Name of its worker; "" before it has one.
    worker: str
    created: int
    setup: InterpreterSetup = InterpreterSetup()


def list_interpreters(queries: RunQueries) -> list[InterpreterView]:
    """Returns all interpreters that have not ended, oldest first."""
    marks = ", ".join("?" * len(_LIVE))
    rows = queries.database.query(
        f"{_INTERPRETER} WHERE r.state IN ({marks}) AND r.workflow >= ? AND r.workflow < ?"
        " ORDER BY r.seq",
        (*_LIVE, INTERPRETER, INTERPRETER + "/"),
    )
    return [_view(row) for row in rows]


def read_interpreter(queries: RunQueries, run: str) -> InterpreterView | None:
    """Returns the interpreter with this run, even after its end. Returns None if there is none."""
    row = queries.database.one(f"{_INTERPRETER} WHERE r.id = ?", (run,))
    return None if row is None or not row[1].startswith(INTERPRETER) else _view(row)


def sessions_by_key(queries: RunQueries) -> dict[bytes, int]:
    """Returns the worker session behind each key of an interpreter."""
    sql = "SELECT key, session FROM endpoint WHERE key >= ? AND key < ?"
    return dict(queries.database.query(sql, (INTERPRETER_KEYS, end_of_prefix(INTERPRETER_KEYS))))


def _view(row: tuple[Any, ...]) -> InterpreterView:
    (
        run, workflow, packed, state, run_reason, created, ended, task_reason, attempt_ended, error,
        worker, silent, ready, has_answered, health,
    ) = row  # fmt: skip
    params, setup = msgspec.json.decode(packed), setup_in(packed)
    now, reason = InterpreterState.WAITING, task_reason or "it waits for a worker"
    if ended is not None:
        if setup.nodes > 1 and state == RunState.FAILED:
            error = task_reason  # It names the member that is to blame.
        now, reason = InterpreterState.ENDED, error or run_reason or task_reason
    elif state == RunState.CANCELLING or attempt_ended is not None:
        now, reason = InterpreterState.STOPPING, run_reason
    elif silent is not None:
        now = InterpreterState.UNREACHABLE
        reason = f"worker {worker} does not respond; the variables are kept if its machine runs"
    elif ready:
        now, reason = InterpreterState.READY, ""
    elif worker is not None:
        now = InterpreterState.UNHEALTHY if has_answered else InterpreterState.STARTING
        reason = health or "it does not respond yet"
    return InterpreterView(
        id=params["id"], run=run, state=now, reason=reason, kernel=params["kernel"],
        group=group_of(workflow), note=params["note"], worker=worker or "", created=created,
        setup=setup,
    )  # fmt: skip
