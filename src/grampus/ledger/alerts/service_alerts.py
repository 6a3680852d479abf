"""Raises alerts about services.

A service has failed when one of its replicas has crashed three times in a row. It stays in the
table `failing` until at least one replica answers and none crashes repeatedly. If it crashes again
after such a recovery, it fails only when a replica has crashed 6 times in a row, then 12 times and
so on. So a service that answers for a moment after each start does not alternate between failure
and recovery all day.

An update whose version was rejected raises an alert, unless a user has rejected it. The previous
version keeps answering. So does a version that fails its probation. One that goes live with a
warning raises `warning`.

A service has also failed while its callers get errors, however well its replicas run.
"""

from __future__ import annotations

from grampus.domain.service import WARNED, revision_text
from grampus.ledger.alerts.raising import MAX_TEXT, is_muted, raise_alert
from grampus.ledger.alerts.subjects import SERVICE, UPDATE
from grampus.ledger.runs.apply.endpoints import STEADY_MS
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import EndpointChanged, RunFinished, ServiceChanged, TaskReady

#: Number of successive crashes of a replica that counts as a failure. Some programs need a second
#: try.
MAX_CRASHES = 3
#: How often this number doubles at most, for a service that repeatedly recovers and crashes again.
MAX_DOUBLED = 6
#: Changes of a service after which earlier failures say nothing about its replicas.
_RENEWALS = ("applied", "restarted", "rolled-back")
_FAILING = """
SELECT s.name, f.since FROM run r JOIN service s ON s.name = r.workflow
JOIN failing f ON f.workflow = s.name WHERE r.id = ?
"""
#: Of the replicas that are not being stopped: how many answer, and how many crash repeatedly.
_REPLICAS = """
SELECT coalesce(sum(answers), 0), coalesce(sum(failures >= ? AND NOT answers), 0) FROM (
    SELECT t.failures, EXISTS (SELECT 1 FROM attempt a JOIN endpoint e ON e.session = a.session
        AND e.n = a.n WHERE a.run = p.run AND a.ended IS NULL AND e.ready) AS answers
    FROM replica p JOIN task_run t ON t.run = p.run AND t.idx = 0
    WHERE p.service = ? AND p.stopping IS NULL)
"""


def report_crash(tx: RunTransaction, event: TaskReady) -> None:
    """Reports a service when one of its replicas crashes repeatedly."""
    row = tx.db.one(
        "SELECT s.name, s.replicas, t.failures FROM run r JOIN service s ON s.name = r.workflow"
        " JOIN replica p ON p.service = s.name AND p.run = r.id AND p.stopping IS NULL"
        " JOIN task_run t ON t.run = r.id AND t.idx = 0 WHERE r.id = ?",
        (event.run,),
    )
    if row is None:
        return
    service, wanted, crashes = row
    # A comparison with >= would report a failure at every crash after the last doubling.
    if crashes % _count_needed(tx, event.at, service, crashes) or is_muted(tx, event.at, service):
        return
    if not tx.db.one(
        "INSERT OR IGNORE INTO failing (workflow, run, since) VALUES (?, ?, ?) RETURNING 1",
        (service, event.run, event.at),
    ):
        return
    tx.db.execute(
        "INSERT INTO service_failure (service, times, crashed) VALUES (?, 1, ?)"
        " ON CONFLICT (service) DO UPDATE SET times = times + 1",
        (service, event.at),
    )
    answering, _ = tx.db.one(_REPLICAS, (MAX_CRASHES, service))
    text = f"{answering} of {wanted} replicas answer, and one does not keep running: {event.reason}"
    raise_alert(tx, event.at, "failed", workflow=service, run=event.run, text=text, subject=SERVICE)


def _count_needed(tx: RunTransaction, at: int, service: str, crashes: int) -> int:
    """Records a crash of a replica. `crashes` is its number in the series of successive crashes.
    Returns the length of such a series that counts as a failure of the service."""
    row = tx.db.one("SELECT times, crashed FROM service_failure WHERE service = ?", (service,))
    if row is None:
        return MAX_CRASHES
    times, before = row
    # A long time between two crashes does not suffice: a replica that starts slowly has that, too.
    if crashes == 1 and at - before >= STEADY_MS:
        forget_service(tx, service)
        return MAX_CRASHES
    tx.db.execute("UPDATE service_failure SET crashed = ? WHERE service = ?", (at, service))
    return int(MAX_CRASHES * 2 ** min(times, MAX_DOUBLED))


def report_answer(tx: RunTransaction, event: EndpointChanged | RunFinished) -> None:
    """Reports that a failed service answers again. The cause can also be the end of a replica that
    crashed repeatedly."""
    if isinstance(event, EndpointChanged) and not event.ready:
        return
    failing = tx.db.one(_FAILING, (event.run,))
    if failing is not None:
        service, since = failing
        _report_recovery(tx, event.at, service, since, event.run)


def _report_recovery(tx: RunTransaction, at: int, service: str, since: int, run: str) -> None:
    answering, crashing = tx.db.one(_REPLICAS, (MAX_CRASHES, service))
    # Without a run, errors have ended. That can happen while the service is asleep.
    if (answering or not run) and not crashing and not _has_errors(tx, service):
        tx.db.execute("DELETE FROM failing WHERE workflow = ?", (service,))
        raise_alert(
            tx, at, "recovered", workflow=service, run=run, text="",
            duration=max(0, at - since), subject=SERVICE,
        )  # fmt: skip


def _has_errors(tx: RunTransaction, service: str) -> bool:
    return bool(tx.db.value("SELECT errors FROM service WHERE name = ?", (service,)))


def _report_requests(tx: RunTransaction, event: ServiceChanged) -> None:
    """Reports the changes that follow from the outcomes of requests."""
    service, at = event.service, event.at
    if event.change == "errors" and not is_muted(tx, at, service):
        if tx.db.one(
            "INSERT OR IGNORE INTO failing (workflow, run, since) VALUES (?, '', ?) RETURNING 1",
            (service, at),
        ):
            text = f"callers get errors: {event.reason}"
            raise_alert(tx, at, "failed", workflow=service, text=text, subject=SERVICE)
    elif event.change == "errors-ended":
        since = tx.db.value("SELECT since FROM failing WHERE workflow = ?", (service,))
        if since is not None:
            _report_recovery(tx, at, service, since, "")
    elif event.change == "probation-failed":
        revision = _revision(tx, service, event.version)
        text = f"{revision} failed its probation, and is rolled back: {event.reason}"
        raise_alert(tx, at, "failed", workflow=service, text=text, subject=UPDATE)


def report_change(tx: RunTransaction, event: ServiceChanged) -> None:
    """Reports a version that was rejected because it crashes, fails or is slow. Forgets the
    failures of a service that a user has changed, so that a stopped service can fail anew after its
    next start."""
    _report_requests(tx, event)
    if event.change == WARNED:
        _report_warning(tx, event)
    if event.change == "stopped" or (event.replicas == 0 and not _has_errors(tx, event.service)):
        tx.db.execute("DELETE FROM failing WHERE workflow = ?", (event.service,))
        forget_service(tx, event.service)
    elif event.change in _RENEWALS:
        forget_service(tx, event.service)
    if event.change != "rejected" or event.by:
        return
    live = tx.db.value("SELECT live FROM service WHERE name = ?", (event.service,))
    text = f"version {event.version} was rejected, and version {live} stays: {event.reason}"
    if live in (0, event.version):
        text = f"it was stopped: {event.reason}"
    else:
        new, old = (_revision(tx, event.service, each) for each in (event.version, live))
        text = f"{new} was rejected, and {old} stays: {event.reason}"
    raise_alert(tx, event.at, "failed", workflow=event.service, text=text, subject=UPDATE)


def _report_warning(tx: RunTransaction, event: ServiceChanged) -> None:
    """Long findings are cut, so that the command always fits."""
    service = event.service
    text = f"{_revision(tx, service, event.version)} went live with a warning: {event.reason}"
    first = tx.db.value("SELECT first FROM service WHERE name = ?", (service,))
    advice = "" if event.version == first else f". To go back: grampus service rollback {service}"
    if len(text) > (room := MAX_TEXT - len(advice)):
        text = text[: room - 1] + "…"
    raise_alert(tx, event.at, "warning", workflow=service, text=text + advice, subject=UPDATE)


def _revision(tx: RunTransaction, service: str, version: int) -> str:
    graph = tx.find_graph(service, version)
    action = None if graph is None else graph.tasks[0].served
    model = f"{action.model}@{action.version}" if action is not None else ""
    return revision_text(version, model)


def forget_service(tx: RunTransaction, service: str) -> None:
    """Forgets how often a service has failed and recovered."""
    tx.db.execute("DELETE FROM service_failure WHERE service = ?", (service,))
