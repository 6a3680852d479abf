"""Updates in steps, in which the next version gets an increasing share of the requests.

The leader compares the outcomes of the requests to both versions, and proposes the next step
(`scheduler/core/service_update.py`). The ledger contains the current step, so a new leader
continues with it. Only decisions that need no counts are made here: a version that crashes
repeatedly is rejected.
"""

from __future__ import annotations

from grampus.domain.service import (
    NO_PREDECESSOR,
    OVERRIDABLE,
    WARNED,
)
from grampus.domain.workflow import Service
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.services.commands import ControlUpdate, RepeatSteps
from grampus.ledger.services.history import record_change
from grampus.ledger.services.probation import begin_probation, end_probation
from grampus.ledger.services.withdrawn.marks import mark_rejected
from grampus.storage.sqlite import Database


def begin_steps(tx: RunTransaction, at: int, name: str, *, in_steps: bool) -> None:
    """Begins the update to the newest version. If the definition has steps, begins with the first
    one. Steps require a live version that differs from the newest."""
    version, live = tx.db.one("SELECT version, live FROM service WHERE name = ?", (name,))
    service = tx.graph(name, version).workflow.service
    assert service is not None
    has_steps = in_steps and service.update is not None and live not in (0, version)
    tx.db.execute(
        "UPDATE service SET updating = 1, failing = 0, paused = 0, rejected = NULL, follows = 0,"
        " step = ?, step_since = ? WHERE name = ?",
        (int(has_steps), at, name),
    )
    set_preflight(tx, name, "")
    if has_steps:
        begin_probation(tx, name, version, live)
    elif live != version:
        end_probation(tx, name, version)


def repeat_steps(tx: RunTransaction, command: RepeatSteps) -> str | Refusal:
    """Makes the predecessor the live version again, at most once for each rollout."""
    name, at = command.name, command.at
    previous = tx.db.value(
        "UPDATE service_probation SET is_repeated = 1"
        " WHERE service = ?1 AND version = ?2 AND NOT is_repeated AND EXISTS (SELECT 1 FROM service"
        " WHERE name = ?1 AND version = ?2 AND live = ?2 AND NOT stopped) RETURNING previous",
        (name, command.version),
    )
    if previous is None:
        return Refusal("conflict", f"{name} has changed meanwhile")
    tx.db.execute(
        "UPDATE service SET live = ?, updating = 1, failing = 0, paused = 0, step = 1,"
        " step_since = ? WHERE name = ?",
        (previous, at, name),
    )
    service = tx.graph(name, command.version).workflow.service
    assert service is not None
    record_change(tx, at, name, "step", share=share_of(service, 1) or 0, reason=command.reason)
    tx.changed_services[name] = None
    return "done"


def set_preflight(tx: RunTransaction, name: str, state: str) -> None:
    tx.db.execute("UPDATE service SET preflight = ? WHERE name = ?", (state, name))


def share_of(service: Service, step: int) -> int | None:
    """Returns the percentage of requests that the next version gets in a step, or None without
    steps."""
    return None if not step or service.update is None else service.update.steps[step - 1]


def count_next(service: Service, step: int, wanted: int) -> int:
    """Returns how many replicas of the next version run beside the live ones in this step. That
    number is proportional to its share of the requests, and limited by `surge`. It is 0 in the last
    step and without steps, because then the replicas are replaced."""
    share = share_of(service, step)
    if share is None or share >= 100:
        return 0
    return max(1, min(service.surge, -(-wanted * share // 100)))


def control_update(tx: RunTransaction, command: ControlUpdate) -> int | Refusal:
    """Continues, pauses or ends an update in steps."""
    name, at = command.name, command.at
    row = tx.db.one(
        "SELECT version, step, step_since, live, updating AND rejected IS NULL, paused FROM service"
        " WHERE name = ?",
        (name,),
    )
    if row is None:
        return Refusal("not-found", f"there is no service {name}")
    version, step, since, live, is_updating, paused = row
    if command.version and (command.version, command.step, command.since) != (version, step, since):
        return Refusal("conflict", f"the update of {name} has gone on meanwhile")
    if not is_updating or live in (0, version):
        if command.action == "finish" and end_probation(tx, name, live):
            record_change(tx, at, name, "probation-passed", command.by, reason=command.reason)
            return 0
        return Refusal("conflict", f"{name} is not being updated")
    if command.action == "reject":
        reject(tx, at, name, command.reason, command.by)
        return 0
    if command.action in OVERRIDABLE:
        reject(tx, at, name, command.reason, kind=command.action)
        return 0
    service = tx.graph(name, version).workflow.service
    assert service is not None
    last = 0 if service.update is None else len(service.update.steps)
    if not step or step == last:
        text = f"revision {version} of {name} gets all requests already: its replicas are replaced"
        return Refusal("conflict", f"{text}. To return: grampus service rollback {name}")
    if command.action == "continue" and paused:
        return Refusal("conflict", f"the update of {name} was paused meanwhile")
    match command.action:
        case "pause" | "resume":
            paused = int(command.action == "pause")
            if tx.db.one(
                "UPDATE service SET paused = ? WHERE name = ? AND paused != ? RETURNING 1",
                (paused, name, paused),
            ):
                record_change(tx, at, name, f"{command.action}d", command.by)
        case "continue" | "finish":
            step = last if command.action == "finish" else step + 1
            tx.db.execute(
                "UPDATE service SET step = ?, step_since = ?, paused = 0 WHERE name = ?",
                (step, at, name),
            )
            share = share_of(service, step)
            assert share is not None
            record_change(tx, at, name, "step", command.by, share=share, reason=command.reason)
            if command.reason == NO_PREDECESSOR:
                record_change(tx, at, name, WARNED, reason=command.reason)
            tx.changed_services[name] = None
        case _:
            return Refusal("conflict", f"an update cannot {command.action}")
    return int(step)


def reject(
    tx: RunTransaction, at: int, name: str, reason: str, by: str = "", *, kind: str = ""
) -> None:
    """Returns to the live version. The rejected version gets no more requests and ends. It is not
    tried again until a user applies it again, or overrides a `kind` that is OVERRIDABLE."""
    record_change(tx, at, name, "rejected", by, reason=reason)
    mark_rejected(tx, name)
    tx.db.execute(
        "UPDATE service SET rejected = ?, updating = 1, failing = 0, paused = 0, step = 0"
        " WHERE name = ?",
        (reason or f"by {by}", name),
    )
    set_preflight(tx, name, kind)
    tx.changed_services[name] = None


def overridable_rejection(db: Database, name: str) -> str:
    """Returns the kind of a service's rejection if `finish` overrides it, and otherwise ""."""
    sql = "SELECT preflight FROM service WHERE name = ? AND rejected IS NOT NULL"
    state = db.value(sql, (name,))
    return state if state in OVERRIDABLE else ""
