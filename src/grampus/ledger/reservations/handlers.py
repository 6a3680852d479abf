"""Reserves groups, and enforces that for definitions, for workers, and at each start."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import product
from typing import Any

from grampus.domain.access.reservations import (
    Reservation,
    added,
    find_misplaced,
    refuse_group,
    refuse_person,
    refuse_task,
    remaining,
)
from grampus.domain.access.roles import BUILT_IN, overlap
from grampus.domain.run import FINAL_RUN, TaskState
from grampus.domain.service import WORKBENCH
from grampus.domain.values.export import acts_for
from grampus.domain.workflow import Workflow
from grampus.ledger.access.rows import actor_grants, has_users
from grampus.ledger.bookings.commands import StartBooked
from grampus.ledger.commands import Refusal
from grampus.ledger.keys.join_tokens import worker_group
from grampus.ledger.reservations.commands import ReserveGroups, UnreserveGroups
from grampus.ledger.reservations.events import ReservationChanged
from grampus.ledger.reservations.queries import read_reservations
from grampus.ledger.runs.apply.progress import end_task
from grampus.ledger.runs.apply.rows.run_rows import read_run, table_of
from grampus.ledger.runs.apply.transaction import Handler, RunTransaction
from grampus.ledger.runs.commands import (
    OpenWorkerSession,
    StartAttempts,
)
from grampus.ledger.runs.events import RunRetried, RunSubmitted, WorkflowApplied
from grampus.ledger.runs.story import listed

MAX_RESERVATIONS = 200
_UNFINISHED = """
SELECT workflow, version, min(id) FROM run
WHERE state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')
GROUP BY workflow, version ORDER BY workflow, version
"""


def reserve_groups(tx: RunTransaction, command: ReserveGroups) -> str | Refusal:
    before = read_reservations(tx.db)
    new = added(before, command.groups, command.patterns)
    after = [*before, *new]
    if len(after) > MAX_RESERVATIONS:
        return Refusal("too-many", f"a cluster has at most {MAX_RESERVATIONS} reservations")
    for each in new:
        if why := _describe_clash(after, each) or _describe_workers(tx, each.group):
            return Refusal("conflict", why)
    if why := _describe_runs(tx, before, after):
        return Refusal("conflict", why)
    tx.db.executemany(
        "INSERT INTO reserved_group (name, pattern, author, created) VALUES (?, ?, ?, ?)",
        [(each.group, each.pattern, command.by, command.at) for each in new],
    )
    tx.emit(ReservationChanged, at=command.at, keep=False)
    return "reserved"


def _describe_clash(reserved: Sequence[Reservation], new: Reservation) -> str:
    for each in reserved:
        if each.pattern == new.pattern:
            continue
        if overlap(each.pattern, new.pattern):
            return (
                f"{new.pattern} overlaps with {each.pattern}, for which {each.group} is reserved."
                " Use the same pattern, or one that shares no name with it"
            )
        if each.group == new.group and WORKBENCH in (each.pattern, new.pattern):
            return (
                f"{new.group} is reserved for {each.pattern}, and notebook servers share no group"
            )
    return ""


def _describe_workers(tx: RunTransaction, group: str) -> str:
    sql = "SELECT name FROM session WHERE ended IS NULL AND grp = ? ORDER BY name"
    names = [name for (name,) in tx.db.query(sql, (group,)) if worker_group(tx.db, name) != group]
    if not names:
        return ""
    return (
        f"{listed(names)} joined with a token that doesn't name the group {group}. Stop each such"
        f" worker, and join it again with a token from: {_token_command(group, names[0])}"
    )


def _token_command(group: str, worker: str) -> str:
    return f"grampus cluster token --role worker --group {group} --name {worker}"


def _describe_runs(
    tx: RunTransaction, before: Sequence[Reservation], after: Sequence[Reservation]
) -> str:
    """Returns a message if an unfinished run contradicts the change. The notebook server doesn't
    count, because the API moves it afterwards."""
    closed = {each.group for each in after} - {each.group for each in before}
    for name, version, run in tx.db.query(_UNFINISHED):
        workflow = tx.graph(name, version).workflow
        if acts_for(name).startswith(BUILT_IN):
            if name != WORKBENCH and (group := workflow.tasks[0].group) in closed:
                return f"an interpreter runs in {group}. End it first: grampus run cancel {run}"
        elif found := find_misplaced(after, workflow):
            fix = "Apply it with another group" if workflow.service else "Wait for it, or cancel it"
            return f"run {run} of {name} still uses the group {found[0].group}. {fix}"
    return ""


def unreserve_groups(tx: RunTransaction, command: UnreserveGroups) -> str | Refusal:
    before = read_reservations(tx.db)
    for group, pattern in product(command.groups, command.patterns or [""]):
        if not any(each.group == group and pattern in ("", each.pattern) for each in before):
            which = f" for {pattern}" if pattern else ""
            return Refusal("not-found", f"the worker group {group} is not reserved{which}")
    after = remaining(before, command.groups, command.patterns)
    if why := _describe_runs(tx, before, after):
        return Refusal("conflict", why)
    tx.db.executemany(
        "DELETE FROM reserved_group WHERE name = ? AND pattern = ?",
        [(each.group, each.pattern) for each in before if each not in after],
    )
    tx.emit(ReservationChanged, at=command.at, keep=False)
    return "unreserved"


def check_worker(tx: RunTransaction, command: OpenWorkerSession) -> Refusal | None:
    """A task can read the key of its worker, so a key must not open any other group."""
    name, group = command.name, command.group
    named = worker_group(tx.db, name)
    if named and named != group:
        text = f"the join token of {name} is for the group {named}: start it with --group {named}"
        return Refusal("conflict", text)
    if not named and tx.db.one("SELECT 1 FROM reserved_group WHERE name = ?", (group,)):
        text = f"the worker group {group} is reserved, and takes only workers whose token names it"
        return Refusal("conflict", f"{text}: {_token_command(group, name)}")
    return None


def check_versions(handler: Handler, tx: RunTransaction, command: Any) -> object:
    """Calls `handler`, and undoes a command that publishes or starts a version in a wrong group.
    Only the handler knows which version a restart or a rollback means."""
    reserved = read_reservations(tx.db)
    if not reserved:
        return handler(tx, command)
    before = len(tx.batch.events)
    with tx.savepoint() as undo:
        answer = handler(tx, command)
        versions = {
            (event.workflow, event.version): None
            for event in tx.batch.events[before:]
            if isinstance(event, WorkflowApplied | RunSubmitted | RunRetried)
        }
        for name, version in versions:
            if why := _describe_version(tx, reserved, tx.definition(name, version)):
                undo()
                answer = Refusal("conflict", why)
                break
    return answer


def _describe_version(
    tx: RunTransaction, reserved: Sequence[Reservation], workflow: Workflow
) -> str:
    if found := find_misplaced(reserved, workflow):
        task, why = found
        if workflow.name.startswith(BUILT_IN):
            return why
        if not refuse_group(reserved, workflow.name, task.group):
            return f"tasks.{task.name}: {why}"  # The cause is one of its datasets.
        if workflow.service is not None:
            return f"{why}. Set `group` of the service {workflow.name}, and apply it"
        return f"tasks.{task.name}.group: {why}. Set `group` for the task, or in `defaults`"
    is_personal = acts_for(workflow.name).startswith(BUILT_IN) and workflow.name != WORKBENCH
    if is_personal and tx.actor is not None and has_users(tx.db):
        return refuse_person(reserved, actor_grants(tx.db, tx.actor), workflow.tasks[0].group)
    return ""


def check_start(tx: RunTransaction, command: StartAttempts | StartBooked) -> Refusal | None:
    """Fails the tasks of a version from before a reservation. A mere refusal would make the
    scheduler propose them again forever. The checks above leave no such replica of a service."""
    reserved = read_reservations(tx.db)
    row = read_run(tx, command.run) if reserved else None
    if row is None or tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return None
    graph, refused = tx.graph(row.workflow, row.version), ""
    for index, _ in command.tasks:
        why = refuse_task(reserved, row.workflow, graph.task(index))
        if not why or row.workflow == WORKBENCH:
            continue
        refused, row = why, read_run(tx, command.run)
        assert row is not None
        sql = f"SELECT state FROM {table_of(index)} WHERE run = ? AND idx = ?"
        state = tx.db.value(sql, (row.id, index))
        can_end = row.state not in FINAL_RUN and graph.workflow.service is None
        if can_end and state in (TaskState.READY, TaskState.RETRYING):
            end_task(tx, command.at, row, graph, (index, TaskState(state), TaskState.FAILED), why)
    return Refusal("not-due", refused) if refused else None
