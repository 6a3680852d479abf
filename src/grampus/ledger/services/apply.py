"""Handlers of the commands for services. After each of them, `handlers` reconciles the service."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from grampus.domain.service import ENDPOINT_TASK, WORKBENCH
from grampus.domain.workflow import Workflow, read_workflow
from grampus.ledger.access.scopes import inherit_scope
from grampus.ledger.models.rejections import Definitions
from grampus.ledger.runs.apply.rows import workflow_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.workflows import apply_workflow, check_needed_version
from grampus.ledger.runs.commands import ApplyWorkflow, Refusal, pack_definition, unpack_definition
from grampus.ledger.runs.events import WorkflowDeleted
from grampus.ledger.services.commands import (
    ApplyService,
    DeleteService,
    FollowLoad,
    RenewServiceToken,
    RestartService,
    RestoreService,
    RetireReplica,
    ScaleService,
    StopService,
)
from grampus.ledger.services.errors import forget_errors
from grampus.ledger.services.guards import mark_workflow
from grampus.ledger.services.history import record_change
from grampus.ledger.services.models import fill_in_version
from grampus.ledger.services.preflight import begin_preflight
from grampus.ledger.services.probation import forget_replaced, pass_on_probation
from grampus.ledger.services.reconcile import end_replica, retire_or_end
from grampus.ledger.services.scaling import SCALED_DOWN, read_scaling, set_replicas
from grampus.ledger.services.served import record_served
from grampus.ledger.services.steps import begin_steps
from grampus.ledger.services.withdrawn.holds import find_hold, fingerprint
from grampus.ledger.services.withdrawn.marks import mark_replaced, mark_skipped, release_files
from grampus.ledger.services.withdrawn.targets import keep_recording

MAX_SERVICES = 500
#: Maximum number of replicas of one service, and of all services together.
MAX_REPLICAS = 100
MAX_ALL_REPLICAS = 2_000


def apply_service(tx: RunTransaction, command: ApplyService) -> tuple[int, bool] | Refusal:
    """Publishes the definition and starts an update to it."""
    if refusal := check_needed_version(tx, command.needs):
        return refusal
    workflow = read_workflow(unpack_definition(command.packed))
    known = tx.db.value("SELECT replicas FROM service WHERE name = ?", (command.name,))
    replicas = command.replicas
    if replicas is None:
        replicas = 1 if known is None else int(known)
        if workflow.service is not None and workflow.service.scaling is not None:
            scaling = workflow.service.scaling
            replicas = min(max(replicas, scaling.min), scaling.max)
    if refusal := _check_definition(tx, command.name, workflow, known is not None):
        return refusal
    if refusal := check_replicas(tx, command.name, workflow, replicas):
        return refusal
    complete = fill_in_version(tx, workflow)
    if isinstance(complete, Refusal):
        return complete
    if known is not None:
        version = tx.db.value("SELECT version FROM service WHERE name = ?", (command.name,))
        newest = tx.graph(command.name, version).workflow
        recording = keep_recording(newest, complete)
        changes_only_that = recording is not newest and recording.content() == complete.content()
        if changes_only_that or find_hold(Definitions.of(tx), complete):
            refusal = _apply_held(tx, command, newest, replicas)
            if refusal or recording is newest:
                return refusal or (version, False)
            return _change_recording(tx, command, version, recording)
        if fingerprint(complete) != fingerprint(newest):
            release_files(tx, command.name)
    if command.replicas == 0:
        # This service isn't asleep: the user wants no replicas.
        tx.db.execute("UPDATE service SET scaled_for = NULL WHERE name = ?", (command.name,))
    packed = command.packed if complete is workflow else pack_definition(complete.content())
    change = ""
    if isinstance(command, RestoreService):
        change = command.change
        mark_skipped(tx, command.name, version)
    return start_update(tx, command.at, command.name, packed, replicas, command.by, rollback=change)


def _apply_held(
    tx: RunTransaction, command: ApplyService, newest: Workflow, replicas: int
) -> Refusal | None:
    """Applies only the number of replicas, and starts the service if it is stopped."""
    name = command.name
    if refusal := check_replicas(tx, name, newest, replicas):
        return refusal
    before, stopped = tx.db.one("SELECT replicas, stopped FROM service WHERE name = ?", (name,))
    if before != replicas:
        _change(tx, command, "scaled", "replicas = ?", replicas)
    if stopped:
        _change(tx, command, "restarted", "stopped = 0, updating = ?, failing = 0", 1)
    return None


def _change_recording(
    tx: RunTransaction, command: ApplyService, before: int, workflow: Workflow
) -> tuple[int, bool] | Refusal:
    """Publishes a version that differs from `before` only in `record`. It takes that one's place in
    a rollout, a rejection or a rollback."""
    name, at = command.name, command.at
    answer = _publish(tx, at, name, pack_definition(workflow.content()))
    if isinstance(answer, Refusal):
        return answer
    version = answer[0]
    mark_replaced(tx, name)
    tx.db.execute(
        "UPDATE service SET version = ?1, applied_at = ?2, step_since = ?2 WHERE name = ?3",
        (version, at, name),
    )
    tx.db.execute(
        "UPDATE service_withdrawn SET restored = ? WHERE service = ? AND restored = ?",
        (version, name, before),
    )
    _keep_equal_replicas(tx, name, version)
    pass_on_probation(tx, name, before, version)
    record_change(tx, at, name, "applied", command.by)
    tx.changed_services[name] = None
    return answer


def _publish(tx: RunTransaction, at: int, name: str, packed: bytes) -> tuple[int, bool] | Refusal:
    answer = apply_workflow(tx, ApplyWorkflow(at, name, packed))
    if not isinstance(answer, Refusal):
        version, is_new = answer
        mark_workflow(tx, name, version)
        if is_new:
            inherit_scope(tx, name, version)
    return answer


def _check_definition(
    tx: RunTransaction, name: str, workflow: Workflow, exists: bool
) -> Refusal | None:
    if workflow.name != name:
        return Refusal("conflict", f"the definition is not of {name!r}")
    is_service = (
        workflow.service is not None
        and [task.name for task in workflow.tasks] == [ENDPOINT_TASK]
        and workflow.tasks[0].endpoint is not None
        and not workflow.params
        and workflow.schedule is None
        and not workflow.schedules
        and workflow.timeout is None
    )
    if not is_service:
        return Refusal("conflict", f"the definition of {name} is not that of a service")
    if exists:
        return None
    if tx.db.value("SELECT 1 FROM workflow WHERE name = ? AND deleted = 0", (name,)):
        text = f"there is a workflow {name}: delete it first, or choose another name"
        return Refusal("conflict", text)
    if tx.db.value("SELECT count(*) FROM service") >= MAX_SERVICES:
        return Refusal("too-many", f"there are {MAX_SERVICES} services already: delete some")
    return None


def check_replicas(
    tx: RunTransaction, name: str, workflow: Workflow, replicas: int
) -> Refusal | None:
    if not 0 <= replicas <= MAX_REPLICAS:
        text = f"a service has 0 to {MAX_REPLICAS} replicas, not {replicas}"
        return Refusal("conflict", text)
    if workflow.service is not None and workflow.service.exclusive and replicas > 1:
        text = f"{name} is exclusive, so it has at most one replica, not {replicas}"
        return Refusal("conflict", text)
    others = tx.db.value("SELECT coalesce(sum(replicas), 0) FROM service WHERE name != ?", (name,))
    if others + replicas > MAX_ALL_REPLICAS:
        text = f"all services together have at most {MAX_ALL_REPLICAS} replicas: scale some down"
        return Refusal("too-many", text)
    return None


def start_update(
    tx: RunTransaction,
    at: int,
    name: str,
    packed: bytes,
    replicas: int,
    by: str,
    rollback: str = "",
) -> tuple[int, bool] | Refusal:
    """Publishes a definition that was checked, and makes it the version of the service. A
    definition whose earlier version was rejected is tried again.

    A `rollback`, which is the text for the history, replaces the replicas without steps, whatever
    the definition declares."""
    db = tx.db
    answer = _publish(tx, at, name, packed)
    if isinstance(answer, Refusal):
        return answer
    version, is_new = answer
    before = db.one("SELECT replicas, stopped, rejected FROM service WHERE name = ?", (name,))
    begins_update = before is not None and (is_new or before[2] is not None)
    if before is None:
        db.execute(
            "INSERT INTO service (name, version, first, live, replicas, stopped, updating, failing,"
            " token_number, applied_at) VALUES (?, ?, ?, 0, ?, 0, 1, 0, ?, ?)",
            # The number is never used again, even after the service was deleted.
            (name, version, version, replicas, tx.next_revision(), at),
        )
    else:
        if not is_new and before == (replicas, 0, None):
            return answer
        if is_new:
            mark_replaced(tx, name)
        db.execute(
            "UPDATE service SET version = ?, replicas = ?, updating = max(updating, stopped),"
            " stopped = 0, applied_at = ? WHERE name = ?",
            (version, replicas, at, name),
        )
        if is_new:
            _keep_equal_replicas(tx, name, version)
        if begins_update:
            begin_steps(tx, at, name, in_steps=not rollback and not before[1])
    if rollback:
        record_change(tx, at, name, "rolled-back", by, reason=rollback)
    else:
        record_change(tx, at, name, "applied", by)
        if begins_update:
            begin_preflight(tx, at, name, was_stopped=bool(before[1]))
    tx.changed_services[name] = None
    return answer


def _keep_equal_replicas(tx: RunTransaction, name: str, version: int) -> None:
    """Assigns replicas with the same content to the new version, so that a rollback during an
    update keeps running replicas."""
    live = tx.db.value("SELECT live FROM service WHERE name = ?", (name,))
    # Only these versions are read, because a service that follows an alias can have thousands.
    contents = dict(
        tx.db.query(
            "SELECT v.version, v.content FROM ("
            " SELECT ?2 AS version UNION SELECT ?3 UNION SELECT version FROM replica"
            " WHERE service = ?1"
            ") u CROSS JOIN workflow_version v ON v.name = ?1 AND v.version = u.version"
            " ORDER BY v.version",
            (name, version, live),
        )
    )
    contents = {each: _for_replicas(tx.graph(name, each).workflow) for each in contents}
    equal = [old for old, content in contents.items() if content == contents[version]]
    for old in equal:
        tx.db.execute(
            "UPDATE replica SET version = ? WHERE service = ? AND version = ?", (version, name, old)
        )
    if live in equal:
        tx.db.execute("UPDATE service SET live = ? WHERE name = ?", (version, name))
        pass_on_probation(tx, name, live, version)


def _for_replicas(workflow: Workflow) -> bytes:
    """Returns the content of a definition without the settings that no replica depends on."""
    assert workflow.service is not None
    service = replace(workflow.service, scaling=None, concurrency=None, drain=None)
    service = replace(service, checks_answers=True, gate=None, record=None)
    service = replace(service, compares=True, max_disagreement=None)
    return replace(workflow, service=service).content()


def scale_service(tx: RunTransaction, command: ScaleService) -> int | Refusal:
    """Changes the requested number of replicas."""
    row = tx.db.one("SELECT version, replicas FROM service WHERE name = ?", (command.name,))
    if row is None:
        return not_found(command.name)
    version, before = row
    is_workbench = command.name == WORKBENCH
    if not is_workbench and (scaling := read_scaling(tx, command.name)):
        text = (
            f"{command.name} follows its load, with {scaling.min} to {scaling.max} replicas:"
            " change `replicas` in its file and apply it again"
        )
        return Refusal("conflict", text)
    workflow = tx.graph(command.name, version).workflow
    if refusal := check_replicas(tx, command.name, workflow, command.replicas):
        return refusal
    if is_workbench:
        tx.db.execute("UPDATE service SET scaled_for = NULL WHERE name = ?", (command.name,))
        tx.changed_services[command.name] = None
    if before != command.replicas:
        _change(tx, command, "scaled", "replicas = ?", command.replicas)
    return int(before)


def follow_load(tx: RunTransaction, command: FollowLoad) -> int | Refusal:
    """Changes the number of replicas, and ends those that have finished their requests."""
    name = command.name
    scaling = read_scaling(tx, name)
    if scaling is None:
        return Refusal("conflict", f"{name} doesn't follow its load")
    before: int = tx.db.value("SELECT replicas FROM service WHERE name = ?", (name,))
    room: int = MAX_ALL_REPLICAS - tx.db.value("SELECT sum(replicas) FROM service")
    replicas = min(max(command.replicas, scaling.min), scaling.max, before + max(room, 0))
    set_replicas(tx, command.at, name, replicas, command.reason)
    for run, since in command.unused:
        if tx.db.value(
            "SELECT 1 FROM replica WHERE service = ? AND run = ? AND leaving = ?"
            " AND stopping IS NULL",
            (name, run, since),
        ):
            end_replica(tx, command.at, name, run, SCALED_DOWN)
    tx.changed_services[name] = None
    return replicas


def retire_replica(tx: RunTransaction, command: RetireReplica) -> str:
    row = tx.db.one(
        "SELECT ends_for FROM replica WHERE service = ? AND run = ? AND leaving = ?"
        " AND (stopping IS NULL OR ends_for IS NOT NULL)",
        (command.name, command.run, command.since),
    )
    if row is None:
        return "stale"
    end_replica(tx, command.at, command.name, command.run, row[0] or SCALED_DOWN)
    return "done"


def restart_service(tx: RunTransaction, command: RestartService) -> str | Refusal:
    """Marks all replicas as old, so that they are replaced as in an update."""
    if not _exists(tx, command.name):
        return not_found(command.name)
    tx.db.execute("UPDATE replica SET outdated = 1 WHERE service = ?", (command.name,))
    _change(tx, command, "restarted", "stopped = 0, updating = ?, failing = 0", 1)
    return "restarted"


def stop_service(tx: RunTransaction, command: StopService) -> str | Refusal:
    """Ends all replicas, and keeps the service."""
    stopped = tx.db.value("SELECT stopped FROM service WHERE name = ?", (command.name,))
    if stopped is None:
        return not_found(command.name)
    if not stopped:
        forget_errors(tx, command.name)
        _change(tx, command, "stopped", "stopped = ?", 1)
    return "stopped"


def delete_service(tx: RunTransaction, command: DeleteService) -> str | Refusal:
    """Deletes the service and its workflow. Its replicas still count until they have ended, so that
    a new service with the same name respects `exclusive`."""
    if not _exists(tx, command.name):
        return not_found(command.name)
    record_change(tx, command.at, command.name, "deleted", command.by)
    for (run,) in tx.db.query(
        "SELECT run FROM replica WHERE service = ? AND stopping IS NULL ORDER BY run",
        (command.name,),
    ):
        retire_or_end(tx, command.at, command.name, run, "it was deleted")
    for table, column in (("service", "name"), ("service_event", "service")):
        tx.db.execute(f"DELETE FROM {table} WHERE {column} = ?", (command.name,))
    record_served(tx, command.at, command.name)  # No replica is left to end its periods.
    forget_replaced(tx, command.name)
    tx.db.execute("DELETE FROM service_withdrawn WHERE service = ?", (command.name,))
    workflow_rows.mark_deleted(tx.db, command.name)
    tx.emit(WorkflowDeleted, at=command.at, workflow=command.name)
    return "deleted"


def renew_token(tx: RunTransaction, command: RenewServiceToken) -> int | Refusal:
    """Replaces the token of a service."""
    if not _exists(tx, command.name):
        return not_found(command.name)
    number = tx.next_revision()
    _change(tx, command, "token", "token_number = ?", number)
    return number


def _exists(tx: RunTransaction, name: str) -> bool:
    return tx.db.value("SELECT 1 FROM service WHERE name = ?", (name,)) is not None


def _change(tx: RunTransaction, command: Any, change: str, columns: str, value: int) -> None:
    """Updates the row of the service, and records the change."""
    tx.db.execute(f"UPDATE service SET {columns} WHERE name = ?", (value, command.name))
    record_change(tx, command.at, command.name, change, command.by)
    tx.changed_services[command.name] = None


def not_found(name: str) -> Refusal:
    return Refusal("not-found", f"there is no service {name}")
