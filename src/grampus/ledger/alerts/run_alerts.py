"""Raises alerts for the events of a command.

That costs one query for each run that ends or fails, and nothing for tasks that succeed.

Notebooks raise no alerts, because the cluster replaces them. Trials raise none either, because a
user waits for them at a terminal. Alerts about services are in `service_alerts`. `subjects` defines
which runs raise none of their own.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from msgspec import UNSET

from grampus.domain.flow.elements import FIRST_ELEMENT, element_index, task_index
from grampus.domain.reason_codes import is_uncounted_loss
from grampus.domain.run import AttemptState, RunState, TaskState
from grampus.domain.workflow import AlertKind
from grampus.ledger.alerts.chains import pass_on
from grampus.ledger.alerts.raising import (
    find_cause,
    find_channels,
    is_muted,
    raise_alert,
    write_alert,
)
from grampus.ledger.alerts.service_alerts import (
    forget_service,
    report_answer,
    report_change,
    report_crash,
)
from grampus.ledger.alerts.start_alerts import report_start
from grampus.ledger.alerts.subjects import BACKFILL, find_subject
from grampus.ledger.runs.apply.rows import attempt_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.trials import is_trial
from grampus.ledger.runs.events import (
    AttemptFinished,
    EndpointChanged,
    RunFinished,
    ServiceChanged,
    TaskReady,
    TickDone,
    WorkflowDeleted,
)
from grampus.ledger.runs.failing import read_recorded
from grampus.ledger.runs.former_names import PRESENT_NAME
from grampus.ledger.succeeded_ticks.forgetting import is_hidden
from grampus.ledger.topics.events import TopicEventTaken

_RUN = f"""
SELECT run.workflow, run.version, ended - started, w.name, w.version,
    (SELECT since FROM failing WHERE workflow = w.name), EXISTS (SELECT 1 FROM alert_rule),
    (SELECT owner FROM origin WHERE origin.run = run.id)
FROM run JOIN workflow w ON w.name = {PRESENT_NAME} WHERE id = ?
"""


class _Run(NamedTuple):
    workflow: str
    version: int
    #: Duration of its newest round in ms; None if the round has not ended.
    duration: int | None
    #: The name that the workflow has now, and its newest published version.
    name: str
    published: int
    #: When the first of the latest successive failures happened; None if the previous run
    #: succeeded.
    failing_since: int | None
    has_rules: bool
    #: See `subjects`.
    subject: str


def raise_alerts(tx: RunTransaction, events: Sequence[object]) -> None:
    pass_on(tx, events)
    for event in events:
        kind = type(event)
        if kind is RunFinished:
            _report_end(tx, event)  # type: ignore[arg-type]
        elif kind is AttemptFinished:
            assert isinstance(event, AttemptFinished)
            if event.state == AttemptState.LOST:
                text = f"attempt {event.attempt} on {event.worker} was lost: {event.error}"
                _report_first(tx, event, "lost", text)
        elif kind is TaskReady:
            assert isinstance(event, TaskReady)
            if event.state == TaskState.RETRYING and not event.again and event.not_yet is not True:
                if event.endpoint is UNSET:
                    _report_first(tx, event, "retry", event.reason)
                else:
                    report_crash(tx, event)
        elif kind is WorkflowDeleted:
            assert isinstance(event, WorkflowDeleted)
            # A new workflow with the same name starts without failures.
            if not is_hidden(tx, event.workflow):
                tx.db.execute("DELETE FROM failing WHERE workflow = ?", (event.workflow,))
            forget_service(tx, event.workflow)
        elif kind in _REPORTS:
            _REPORTS[kind](tx, event)


#: The other events that raise alerts.
_REPORTS: dict[type[Any], Callable[[RunTransaction, Any], None]] = {
    EndpointChanged: report_answer,
    ServiceChanged: report_change,
    TickDone: report_start,
    TopicEventTaken: report_start,
}


def _read_run(tx: RunTransaction, run: str) -> _Run | None:
    """Reads a run; None if it was deleted or has endpoints."""
    row = tx.db.one(_RUN, (run,))
    if row is None:
        return None
    found = _Run._make((*row[:-1], find_subject(tx, row[-1])))
    return None if tx.graph(found.workflow, found.version).endpoints else found


def _report_first(
    tx: RunTransaction, event: AttemptFinished | TaskReady, kind: AlertKind, text: str
) -> None:
    """Reports the first retry, or the first lost attempt, of a task in a round. The elements of a
    list count as one task, because there can be 100,000."""
    run = _read_run(tx, event.run) if _is_first(tx, event, kind) else None
    if run is None or run.subject.startswith(BACKFILL) or is_trial(tx, run.workflow, run.version):
        return
    raise_alert(
        tx, event.at, kind, workflow=run.name, run=event.run, task=event.task, text=text,
        subject=run.subject,
    )  # fmt: skip


def _is_first(tx: RunTransaction, event: AttemptFinished | TaskReady, kind: AlertKind) -> bool:
    if isinstance(event, AttemptFinished) and (first := _is_first_of_gang(tx, event)) is not None:
        return first
    if event.index < FIRST_ELEMENT:
        counter = "lost" if kind == "lost" else "failures"
        count = tx.db.value(
            f"SELECT {counter} FROM task_run WHERE run = ? AND idx = ?", (event.run, event.index)
        )
        # A loss that is not counted is reported like a first one.
        is_free = is_uncounted_loss(getattr(event, "error", ""))
        return bool(count == 1 or (not count and is_free))
    told = "told_lost" if kind == "lost" else "told_retry"
    changed = attempt_rows.mark_told(tx.db, told, event.run, task_index(event.index))
    return changed is not None


def _is_first_of_gang(tx: RunTransaction, event: AttemptFinished) -> bool | None:
    """Returns whether this is the first lost member of a gang in a round; None for other tasks.
    The counter of the task follows only when the last member has ended."""
    found = tx.db.one("SELECT workflow, version, started FROM run WHERE id = ?", (event.run,))
    task = task_index(event.index)
    if found is None or task not in tx.graph(*found[:2]).gangs:
        return None
    lost = tx.db.value(
        "SELECT count(*) FROM attempt WHERE run = ? AND (task = ? OR task >= ? AND task < ?)"
        " AND state = 'LOST' AND started >= ?",
        (event.run, task, element_index(task, 0), element_index(task + 1, 0), found[2]),
    )
    return bool(lost == 1)


def _report_end(tx: RunTransaction, event: RunFinished) -> None:
    run = None if event.state == RunState.CANCELLED else _read_run(tx, event.run)
    if run is None:
        report_answer(tx, event)
        return
    if run.subject.startswith(BACKFILL):
        if event.state == RunState.SUCCEEDED:
            _report_recovery(tx, event, run)
        return
    if event.state == RunState.SUCCEEDED:
        _report_success(tx, event, run)
    elif not is_trial(tx, run.workflow, run.version):
        _report_failure(tx, event, run)


def _report_failure(tx: RunTransaction, event: RunFinished, run: _Run) -> None:
    # While a workflow is muted, its failure is not recorded, so that there is no alert about the
    # recovery from a failure that was never reported.
    is_silent = is_muted(tx, event.at, run.name)
    if not run.subject and not is_silent:
        tx.db.execute(
            "INSERT OR IGNORE INTO failing (workflow, run, since) VALUES (?, ?, ?)",
            (run.name, event.run, event.at),
        )
    channels = find_channels(tx, event.at, "failed", run.name, event.run)
    if not channels:
        return
    graph = tx.graph(run.workflow, run.version)
    task, text = find_cause(tx, graph, event.run, event.reason)
    paused = "SELECT paused FROM workflow WHERE name = ?"
    if graph.workflow.max_failed_runs and tx.db.value(paused, (run.name,)):
        text = f"the DAG is paused until you run `grampus workflow resume {run.name}`. {text}"
    for channel in channels:
        write_alert(
            tx, event.at, channel, "failed", workflow=run.name, run=event.run, task=task,
            text=text, duration=run.duration, subject=run.subject,
        )  # fmt: skip


def _has_listeners(tx: RunTransaction, run: _Run) -> bool:
    """Returns False if certainly no channel gets alerts about this workflow. It needs no query."""
    graph = tx.find_graph(run.name, run.published)
    return run.has_rules or (graph is not None and bool(graph.workflow.notify))


def _report_success(tx: RunTransaction, event: RunFinished, run: _Run) -> None:
    """Reports a success. A channel that gets alerts about both successes and recoveries receives
    only one alert."""
    if run.failing_since is None and not _has_listeners(tx, run):
        return
    if is_trial(tx, run.workflow, run.version):
        return
    succeeded = find_channels(tx, event.at, "succeeded", run.name, event.run)
    recovered = _report_recovery(tx, event, run)
    for channel in succeeded:
        if channel not in recovered:
            write_alert(
                tx, event.at, channel, "succeeded", workflow=run.name, run=event.run, text="",
                duration=run.duration, subject=run.subject,
            )  # fmt: skip
    _report_warnings(tx, event, run)


def _report_recovery(tx: RunTransaction, event: RunFinished, run: _Run) -> list[str]:
    """Ends a reported failure, unless the workflow is still failing. Returns the channels."""
    if run.failing_since is None:
        return []
    newest = read_recorded(tx.db, run.name)
    if newest is None or newest.has_failed or (run.subject and newest.run != event.run):
        return []
    tx.db.execute("DELETE FROM failing WHERE workflow = ?", (run.name,))
    # Rules leave out the runs that belong to something else, but this is about the workflow.
    channels = find_channels(tx, event.at, "recovered", run.name, "" if run.subject else event.run)
    for channel in channels:
        write_alert(
            tx, event.at, channel, "recovered", workflow=run.name, run=event.run, text="",
            duration=max(0, event.at - run.failing_since),
        )  # fmt: skip
    return channels


def _report_warnings(tx: RunTransaction, event: RunFinished, run: _Run) -> None:
    """Reports the first thing that went wrong in a successful run, and counts the rest."""
    if not find_channels(tx, event.at, "warning", run.name, event.run):
        return
    graph = tx.graph(run.workflow, run.version)
    failed = tx.db.query(
        "SELECT idx, reason FROM task_run WHERE run = ? AND idx < ?"
        " AND state IN ('FAILED', 'TIMED_OUT') ORDER BY idx",
        (event.run, FIRST_ELEMENT),
    )
    found = [(graph.label(index), f"failed: {reason}") for index, reason in failed]
    found += tx.db.query(
        "SELECT label, text FROM run_warning WHERE run = ? ORDER BY number", (event.run,)
    )
    if not found:
        return
    task, text = found[0]
    more = f" (and {len(found) - 1} more)" if len(found) > 1 else ""
    raise_alert(
        tx, event.at, "warning", workflow=run.name, run=event.run, task=task,
        text=f"{task and task + ': '}{text}{more}", subject=run.subject,
    )  # fmt: skip
