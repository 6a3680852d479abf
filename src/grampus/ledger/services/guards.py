"""Handlers for workflows and runs that treat services and endpoints differently from other runs."""

from __future__ import annotations

from grampus.domain.run import RunState
from grampus.domain.workflow import Workflow
from grampus.ledger.runs.apply import control, parts, runs, worker_sessions
from grampus.ledger.runs.apply.rows import session_rows, workflow_rows
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows import trials, workflows
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    ApplyWorkflow2,
    CancelRun,
    DrainWorker,
    MarkWorkerSilent,
    OpenWorkerSession,
    OpenWorkerSession2,
    PauseRun,
    Refusal,
    SubmitTrial,
    SubmitTrialPart,
)
from grampus.ledger.runs.flow_commands import EndCleanup
from grampus.ledger.services.health import update_interpreter_keys
from grampus.ledger.services.reconcile import end_endpoint_run, lose_unreachable


def apply_workflow(
    tx: RunTransaction, command: ApplyWorkflow | ApplyWorkflow2
) -> tuple[int, bool] | Refusal:
    """Publishes a workflow, unless a service has its name."""
    answer = _refuse_taken_name(tx, command.name) or workflows.apply_workflow(tx, command)
    if not isinstance(answer, Refusal):
        mark_workflow(tx, command.name, answer[0])
    return answer


def mark_workflow(tx: RunTransaction, name: str, version: int) -> None:
    """Records whether the newest version of a workflow has endpoints."""
    has_endpoint = int(
        any(task.endpoint is not None for task in tx.definition(name, version).tasks)
    )
    workflow_rows.set_has_endpoint(tx.db, name, has_endpoint)


def submit_trial(tx: RunTransaction, command: SubmitTrial) -> str | Refusal:
    if isinstance(command, SubmitTrialPart):
        refusal = refuse_endpoint(tx, command.source, "restart")
        return refusal or parts.submit_trial_part(tx, command)
    return trials.submit_trial(tx, command)


def refuse_replica(tx: RunTransaction, name: str, version: int) -> Refusal | None:
    """Only `reconcile` creates the runs of a service."""
    graph = tx.find_graph(name, version)
    if graph is None or graph.workflow.service is None:
        return None
    text = f"{name} is a service: grampus service scale says how many replicas it has"
    return Refusal("conflict", text)


def pause_run(tx: RunTransaction, command: PauseRun) -> RunState | Refusal:
    return refuse_endpoint(tx, command.run, "stop") or control.pause_run(tx, command)


def cancel_run(tx: RunTransaction, command: CancelRun) -> RunState | Refusal:
    row = read_run(tx, command.run)
    if row is None or not tx.graph(row.workflow, row.version).endpoints:
        return runs.cancel_run(tx, command)
    return end_endpoint_run(tx, command)


def end_cleanup(tx: RunTransaction, command: EndCleanup) -> RunState | Refusal:
    row = read_run(tx, command.run)
    if row is None or not tx.graph(row.workflow, row.version).endpoints:
        return runs.end_cleanup(tx, command)
    return end_endpoint_run(tx, CancelRun(command.at, command.run, command.by))


def mark_worker_silent(tx: RunTransaction, command: MarkWorkerSilent) -> str | Refusal:
    """Marks a worker as unreachable. Its endpoints that are being ended become LOST immediately."""
    answer = worker_sessions.mark_worker_silent(tx, command)
    if not isinstance(answer, Refusal) and _runs_endpoints(tx, command.session):
        for (run,) in tx.db.query(
            "SELECT DISTINCT a.run FROM attempt a INDEXED BY attempt_live"
            " JOIN run r ON r.id = a.run"
            " WHERE a.session = ? AND a.ended IS NULL AND r.state = 'CANCELLING' ORDER BY a.run",
            (command.session,),
        ):
            lose_unreachable(tx, command.at, run)
        _mark_services(tx, command.session)
        update_interpreter_keys(tx, command.at, command.session)
    return answer


def open_session(tx: RunTransaction, command: OpenWorkerSession) -> int | Refusal:
    """Registers a worker. If it was unreachable, its replicas count again."""
    is_able = isinstance(command, OpenWorkerSession2) and command.endpoints > 0
    before = is_able and tx.db.value(
        "SELECT id FROM session WHERE name = ? AND ended IS NULL AND silent IS NULL",
        (command.name,),
    )
    answer = worker_sessions.open_session(tx, command)
    if isinstance(answer, int):
        if is_able and answer != before:
            session_rows.set_available(tx.db, command.at, answer)
        _mark_services(tx, answer)
        update_interpreter_keys(tx, command.at, answer)
    return answer


def drain_worker(tx: RunTransaction, command: DrainWorker) -> bool | Refusal:
    """Starts or stops draining a worker. Its replicas move to other workers."""
    answer = worker_sessions.drain_worker(tx, command)
    if answer is True:
        session = tx.db.value(
            "SELECT id FROM session WHERE name = ? ORDER BY id DESC LIMIT 1", (command.name,)
        )
        session_rows.set_draining(tx.db, command.at if command.draining else None, session)
        session_rows.set_available(tx.db, command.at, session)
        _mark_services(tx, session)
    return answer


def _mark_services(tx: RunTransaction, session: int) -> None:
    """Marks the services with replicas on a worker as changed."""
    if not _runs_endpoints(tx, session):
        return
    for (name,) in tx.db.query(
        "SELECT DISTINCT p.service FROM replica p JOIN attempt a INDEXED BY attempt_live"
        " ON a.run = p.run WHERE a.session = ? AND a.ended IS NULL ORDER BY p.service",
        (session,),
    ):
        tx.changed_services[name] = None


def _runs_endpoints(tx: RunTransaction, session: int) -> bool:
    running = tx.db.value("SELECT running_endpoints FROM session WHERE id = ?", (session,))
    return bool(running)


def refuse_service(tx: RunTransaction, name: str, verb: str) -> Refusal | None:
    """Returns a Refusal that names the equivalent command for services, or None if `name` is not a
    service."""
    if tx.db.value("SELECT 1 FROM service WHERE name = ?", (name,)) is None:
        return None
    return Refusal("conflict", f"{name} is a service: use grampus service {verb} instead")


def _refuse_taken_name(tx: RunTransaction, name: str) -> Refusal | None:
    """Returns a Refusal for a workflow with the name of a service."""
    if tx.db.value("SELECT 1 FROM service WHERE name = ?", (name,)) is None:
        return None
    text = f"there is a service {name}: delete it first, or choose another name"
    return Refusal("conflict", text)


def refuse_definition(workflow: Workflow) -> Refusal | None:
    """Returns a Refusal if the definition is that of a service."""
    if workflow.service is None:
        return None
    text = f"{workflow.name} is the definition of a service: use grampus service apply instead"
    return Refusal("conflict", text)


def refuse_endpoint(tx: RunTransaction, run: str, verb: str) -> Refusal | None:
    """Returns a Refusal if the run is a replica or an interpreter."""
    row = read_run(tx, run)
    graph = None if row is None else tx.graph(row.workflow, row.version)
    if row is None or graph is None or not graph.endpoints:
        return None
    if graph.workflow.service is None:
        text = f"run {run} is an interpreter, which keeps its state in memory: start a new one"
        return Refusal("conflict", text)
    text = f"run {run} is a replica: use grampus service {verb} {row.workflow} instead"
    return Refusal("conflict", text)
