"""Forgets ephemeral workers, and lets workers drain themselves."""

from __future__ import annotations

from grampus.domain.run import AttemptState
from grampus.ledger.alerts import state_rows
from grampus.ledger.commands import Refusal
from grampus.ledger.elastic.commands import DeleteSessions, ForgetWorker, SetLeaving, SetWorkerSize
from grampus.ledger.elastic.queries import UNUSED_SESSION, ephemeral_name, has_vanished, read_drain
from grampus.ledger.keys import worker_rows
from grampus.ledger.runs.apply.rows import session_rows
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import DrainWorker, EndWorkerSession
from grampus.ledger.runs.events import AttemptFinished

#: How many groups keep the size of their workers.
MAX_SIZES = 2_000


def forget_worker(tx: RunTransaction, command: ForgetWorker) -> str | Refusal:
    if not has_vanished(tx.db, command.name, command.registered):
        return Refusal("conflict", f"{command.name} is not an ephemeral worker that has vanished")
    sql = "SELECT id FROM session WHERE name = ? AND ended IS NULL"
    if (session := tx.db.value(sql, (command.name,))) is not None:
        tx.apply(EndWorkerSession(command.at, session, "its worker has vanished"))
    _forget(tx, command.name)
    return "forgotten"


def forget_after_leave(tx: RunTransaction, command: EndWorkerSession) -> None:
    if name := ephemeral_name(tx.db, command.session):
        _forget(tx, name)


def _forget(tx: RunTransaction, name: str) -> None:
    worker_rows.delete_ephemeral(tx.db, name)
    worker_rows.delete_key(tx.db, name)
    state_rows.forget_worker(tx.db, name)
    session_rows.mark_forgotten(tx.db, name)


def delete_sessions(tx: RunTransaction, command: DeleteSessions) -> str:
    for session in command.sessions:
        session_rows.delete_session(tx.db, session, UNUSED_SESSION)
    return "deleted"


def warn_of_losses(tx: RunTransaction, events: list[object]) -> None:
    """Other workers keep what a lost attempt has written, but an ephemeral one takes it along."""
    for event in events:
        if not (isinstance(event, AttemptFinished) and event.state == AttemptState.LOST):
            continue
        if name := ephemeral_name(tx.db, event.session):
            text = (
                f"the ephemeral worker {name} vanished during attempt {event.attempt}. Any result,"
                " files, metrics and log lines that it had not uploaded are lost"
            )
            add_warning(tx, event.run, text, index=event.index, attempt=event.attempt)


def set_worker_size(tx: RunTransaction, command: SetWorkerSize) -> str:
    tx.db.execute(
        "INSERT OR REPLACE INTO worker_size (grp, size, at) VALUES (?, ?, ?)",
        (command.group, command.size, command.at),
    )
    tx.db.execute(
        "DELETE FROM worker_size WHERE grp NOT IN"
        " (SELECT grp FROM worker_size ORDER BY at DESC, grp LIMIT ?)",
        (MAX_SIZES,),
    )
    return "set"


def set_leaving(tx: RunTransaction, command: SetLeaving) -> bool:
    drain = read_drain(tx.db, command.session)
    if drain is None or not drain.is_changed_by(command.leaving):
        return False
    tx.apply(DrainWorker(command.at, drain.worker, command.leaving, drain.worker))
    session_rows.set_leaving(tx.db, int(command.leaving), command.session)
    return True


def remember_drain(tx: RunTransaction, command: DrainWorker) -> None:
    """An admin's drain outlasts a restart, even if the worker was draining itself already."""
    session_rows.end_leaving(tx.db, command.name)
