"""Handlers for worker sessions and for the leadership of the scheduler."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from msgspec import UNSET, UnsetType

from grampus.domain.cluster.lease import KEEP
from grampus.domain.cluster.site import is_other_device, is_same_hardware, is_upgraded
from grampus.domain.run import AttemptState
from grampus.ledger import meta_rows
from grampus.ledger.runs.apply.attempts import report_attempt
from grampus.ledger.runs.apply.leases import record_leadership
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import (
    MAX_LOST_ATTEMPTS,
    BeginLeadership,
    DrainWorker,
    EndWorkerSession,
    LoseAttempts,
    MarkWorkerSilent,
    OpenWorkerSession,
    OpenWorkerSession2,
    Refusal,
    ReportAttempt,
)
from grampus.ledger.runs.events import (
    EndpointLimits,
    LeadershipBegan,
    WorkerDraining,
    WorkerMarkedSilent,
    WorkerRegisteredAgain,
    WorkerSessionEnded,
    WorkerSessionOpened,
)


class OldSession(NamedTuple):
    """The live session of a worker name."""

    id: int
    instance: str
    machine: str
    boot: str
    folder: str
    group: str
    slots: int
    busy: int
    silent: int | None


def open_session(tx: RunTransaction, command: OpenWorkerSession) -> int | Refusal:
    """Registers a worker. A worker name has at most one live session. Another instance with the
    same name is refused, unless no process of the old instance can still run."""
    row = tx.db.one(
        "SELECT id, instance, machine, boot, folder, grp, slots, busy, silent FROM session"
        " WHERE name = ? AND ended IS NULL",
        (command.name,),
    )
    if row is not None:
        old = OldSession(*row)
        if old.instance == command.instance:
            return _register_again(tx, command, old)
        why = _why_ended(tx, old, command)
        if why is None:
            return Refusal("conflict", _name_taken_text(old, command))
        _end(tx, command.at, old.id, command.name, why)
    return _open(tx, command)


def _register_again(
    tx: RunTransaction, command: OpenWorkerSession, old: OldSession
) -> int | Refusal:
    """Records that the instance of an existing session registered again."""
    if (old.slots, old.group) != (command.slots, command.group):
        return Refusal("conflict", f"{command.name} is registered with other slots")
    tx.db.execute(
        "UPDATE session SET registered = ?, silent = NULL WHERE id = ?", (tx.index, old.id)
    )
    if old.machine != command.machine:
        tx.db.execute("UPDATE session SET machine = ? WHERE id = ?", (command.machine, old.id))
    tx.emit(
        WorkerRegisteredAgain,
        at=command.at,
        session=old.id,
        worker=command.name,
        registered=tx.index,
        limits=_store_limits(tx, command, old.id),
    )
    return old.id


def _store_limits(
    tx: RunTransaction, command: OpenWorkerSession, session: int
) -> EndpointLimits | UnsetType:
    """Stores the number of endpoints that the worker can run, and returns its limits for the
    event."""
    if not isinstance(command, OpenWorkerSession2):
        return UNSET
    limits = EndpointLimits(command.endpoints, command.memory, command.processors)
    tx.db.execute(
        "UPDATE session SET endpoints = ?, memory = ?, processors = ? WHERE id = ?",
        (limits.endpoints, limits.memory, limits.processors, session),
    )
    return limits


def _why_ended(tx: RunTransaction, old: OldSession, command: OpenWorkerSession) -> str | None:
    """Returns why no process of the old session can still run, or None if one may run."""
    if old.folder == command.folder:
        # The folder of a single node contains the ledger, so a clone can't register here.
        is_alone = not command.leased
        if command.clean and is_upgraded(old.machine, command.machine):
            # Nothing could prove it, and attempts with `lease: keep` would lock the worker out.
            return "its worker was upgraded"
        if old.boot != command.boot:
            if is_alone or is_same_hardware(old.machine, command.machine):
                return "its machine was rebooted"
        elif command.clean and (is_alone or not is_other_device(old.machine, command.machine)):
            return "its worker was started anew"
    if old.silent is not None and not _keeps_name(tx, old, command):
        return "it was silent, and another worker has its name now"
    return None


def _keeps_name(tx: RunTransaction, old: OldSession, command: OpenWorkerSession) -> bool:
    """Returns True if a silent session has attempts that its successor must wait for.

    Kernels and most replicas have no lease, and do no harm if they live on. So they don't hold up
    a new folder, which had to join under this name. A clone of the old folder didn't have to."""
    live = tx.db.query(
        "SELECT a.lease, a.task, r.workflow, r.version FROM attempt a INDEXED BY attempt_live"
        " LEFT JOIN run r ON r.id = a.run WHERE a.session = ? AND a.ended IS NULL",
        (old.id,),
    )
    if old.folder == command.folder:
        return bool(live)
    return any(
        lease != KEEP or index not in tx.graph(workflow, version).endpoints
        for lease, index, workflow, version in live
    )


def _name_taken_text(old: OldSession, command: OpenWorkerSession) -> str:
    """Returns the reason of the refusal for a second instance."""
    if old.folder == command.folder and command.clean:
        return (
            f"worker {command.name} is registered from another machine or disk and may be alive:"
            " this one takes over when that one is silent and its attempts are lost"
        )
    if old.folder == command.folder:
        return f"worker {command.name} is registered and may be alive"
    return (
        f"worker {command.name} is registered from another data folder and may be alive: choose"
        " another name, or wait until that one is silent and declare its attempts lost"
    )


def _open(tx: RunTransaction, command: OpenWorkerSession) -> int:
    """Creates a worker session. It is draining if an admin drained the last one of that name."""
    db = tx.db
    draining = db.value(
        "SELECT draining AND NOT leaving FROM session WHERE name = ? ORDER BY id DESC LIMIT 1",
        (command.name,),
    )
    db.execute(
        "INSERT INTO session (name, instance, machine, boot, folder, grp, slots, busy, next_n,"
        " opened, registered, silent, draining, leased, ended, reason)"
        " VALUES (?, ?, ?, ?, ?, ?, ?, 0, 1, ?, ?, NULL, ?, ?, NULL, '')",
        (
            command.name, command.instance, command.machine, command.boot, command.folder,
            command.group, command.slots, command.at, tx.index, draining or 0,
            int(command.leased),
        ),
    )  # fmt: skip
    session: int = db.value("SELECT max(id) FROM session")
    tx.emit(
        WorkerSessionOpened, at=command.at, session=session, worker=command.name,
        group=command.group, slots=command.slots, draining=bool(draining), registered=tx.index,
        leased=command.leased, limits=_store_limits(tx, command, session),
    )  # fmt: skip
    return session


def _check_not_registered_again(
    tx: RunTransaction, command: MarkWorkerSilent | LoseAttempts
) -> tuple[str, int | None] | Refusal:
    """Returns the name of the worker, and since when it is unreachable. Refuses a command of an
    earlier leadership, and if the worker has registered since the leader last heard of it."""
    db = tx.db
    if db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    row = db.one(
        "SELECT name, registered, silent FROM session WHERE id = ? AND ended IS NULL",
        (command.session,),
    )
    if row is None:
        return Refusal("no-session", f"session {command.session} has ended")
    name, registered, silent = row
    if registered != command.registered:
        return Refusal("conflict", f"worker {name} has registered again")
    return name, silent


def mark_worker_silent(tx: RunTransaction, command: MarkWorkerSilent) -> str | Refusal:
    """Marks a worker as unreachable."""
    found = _check_not_registered_again(tx, command)
    if isinstance(found, Refusal):
        return found
    db, (name, silent) = tx.db, found
    if silent is None:
        db.execute("UPDATE session SET silent = ? WHERE id = ?", (command.at, command.session))
        tx.emit(WorkerMarkedSilent, at=command.at, session=command.session, worker=name)
    return "silent"


def lose_attempts(tx: RunTransaction, command: LoseAttempts) -> int | Refusal:
    """Declares attempts LOST whose leases have expired."""
    found = _check_not_registered_again(tx, command)
    if isinstance(found, Refusal):
        return found
    db, (name, silent) = tx.db, found
    if silent is None:
        return Refusal("conflict", f"worker {name} is not silent")
    if len(command.numbers) > MAX_LOST_ATTEMPTS:
        return Refusal("conflict", f"more than {MAX_LOST_ATTEMPTS} attempts are lost at once")
    without_lease = db.query(
        "SELECT n FROM attempt INDEXED BY attempt_live"
        " WHERE session = ? AND ended IS NULL AND lease = ?",
        (command.session, KEEP),
    )
    expired = set(command.numbers) - {n for (n,) in without_lease}
    return _lose_attempts(tx, command.at, command.session, command.reason, expired)


def drain_worker(tx: RunTransaction, command: DrainWorker) -> bool | Refusal:
    """Starts or stops draining a worker."""
    row = tx.db.one(
        "SELECT id, draining FROM session WHERE name = ? ORDER BY id DESC LIMIT 1",
        (command.name,),
    )
    if row is None:
        return Refusal("not-found", f"there is no worker {command.name}")
    session, draining = row
    if bool(draining) == command.draining:
        return False
    tx.db.execute("UPDATE session SET draining = ? WHERE id = ?", (int(command.draining), session))
    tx.emit(
        WorkerDraining, at=command.at, session=session, worker=command.name,
        draining=command.draining, by=command.by,
    )  # fmt: skip
    return True


def end_session(tx: RunTransaction, command: EndWorkerSession) -> str | Refusal:
    """Ends a worker session."""
    row = tx.db.one("SELECT name FROM session WHERE id = ? AND ended IS NULL", (command.session,))
    if row is None:
        return Refusal("no-session", f"session {command.session} has ended")
    _end(tx, command.at, command.session, row[0], command.reason)
    return "ended"


def _end(tx: RunTransaction, at: int, session: int, worker: str, reason: str) -> None:
    """Ends the attempts first and the session afterwards, so that no event names a session that has
    ended."""
    _lose_attempts(tx, at, session, reason)
    tx.db.execute("UPDATE session SET ended = ?, reason = ? WHERE id = ?", (at, reason, session))
    tx.emit(WorkerSessionEnded, at=at, session=session, worker=worker, reason=reason)


def _lose_attempts(
    tx: RunTransaction, at: int, session: int, reason: str, only: Collection[int] | None = None
) -> int:
    """Ends the unfinished attempts of the session, or those of them that are in `only`. Returns how
    many.

    An attempt that may have run is LOST. An attempt that was assigned ahead of a free slot and is
    not known to have started is CANCELLED, which counts against no limit. If there are any
    attempts, at least one is LOST, so that a task that crashes its machine is not retried forever.
    """
    count = 0
    room: int = tx.db.value("SELECT slots FROM session WHERE id = ?", (session,))
    live = tx.db.query(
        "SELECT n, slots, state FROM attempt INDEXED BY attempt_live"
        " WHERE session = ? AND ended IS NULL ORDER BY state = 'RUNNING' DESC, n",
        (session,),
    )
    for n, slots, before in list(live):
        state, error = AttemptState.LOST, reason
        if before != AttemptState.RUNNING and slots > room:
            state, error = AttemptState.CANCELLED, f"{reason}: it is not known to have started"
            room = 0  # the attempts behind this one were also waiting for a slot
        room -= slots
        if only is None or n in only:
            count += 1
            report_attempt(
                tx, ReportAttempt(at, session, n, state, at, None, error, (), None, 0, 0)
            )
    return count


def begin_leadership(tx: RunTransaction, command: BeginLeadership) -> int | Refusal:
    """Begins a leadership. The epoch is the index of this command, so it increases with every
    leadership and is equal on all servers."""
    if command.term != tx.term:
        reason = f"{command.node} led in term {command.term}, this is term {tx.term}"
        return Refusal("stale-epoch", reason)
    meta_rows.set_value(tx.db, "epoch", tx.index)
    record_leadership(tx, command.at)
    tx.emit(LeadershipBegan, at=command.at, epoch=tx.index, node=command.node)
    return tx.index
