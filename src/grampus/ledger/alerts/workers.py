"""Alerts about workers that are unreachable, can't run tasks, or have broken GPUs."""

from __future__ import annotations

from grampus.ledger.alerts.commands import ReportBrokenGpus, ReportWorker, ReportWorkerTrouble
from grampus.ledger.alerts.raising import find_channels, write_alert
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal


def report_worker(tx: RunTransaction, command: ReportWorker) -> str | Refusal:
    """Raises the alert, once for each period in which the worker is unreachable."""
    db = tx.db
    if db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    row = db.one(
        "SELECT name, grp FROM session WHERE id = ? AND registered = ? AND silent IS NOT NULL"
        " AND ended IS NULL",
        (command.session, command.registered),
    )
    if row is None:
        return Refusal("conflict", f"session {command.session} is not unreachable any more")
    db.execute(
        "DELETE FROM alert_worker WHERE session NOT IN"
        " (SELECT id FROM session WHERE silent IS NOT NULL AND ended IS NULL)"
    )
    db.execute(
        "INSERT OR REPLACE INTO alert_worker (session, registered) VALUES (?, ?)",
        (command.session, command.registered),
    )
    worker, group = row
    for channel in find_channels(tx, command.at, "worker", ""):
        text = f"worker {worker} (group {group}) has been unreachable for 5 minutes"
        write_alert(tx, command.at, channel, "worker", text=text)
    return "reported"


def report_broken_gpus(tx: RunTransaction, command: ReportBrokenGpus) -> str | Refusal:
    numbers: dict[str, list[str]] = {}
    for number, problem in command.problems:
        numbers.setdefault(problem, []).append(str(number))
    broken = "; ".join(f"GPU {', '.join(each)}: {problem}" for problem, each in numbers.items())
    return _report_live_worker(tx, command, f"cannot use {broken}")


def report_trouble(tx: RunTransaction, command: ReportWorkerTrouble) -> str | Refusal:
    return _report_live_worker(tx, command, f"can't run tasks: {command.trouble}")


def _report_live_worker(
    tx: RunTransaction, command: ReportBrokenGpus | ReportWorkerTrouble, problem: str
) -> str | Refusal:
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    row = tx.db.one(
        "SELECT name, grp FROM session WHERE id = ? AND ended IS NULL", (command.session,)
    )
    if row is None:
        return Refusal("conflict", f"session {command.session} has ended")
    for channel in find_channels(tx, command.at, "worker", ""):
        text = f"worker {row[0]} (group {row[1]}) {problem}"
        write_alert(tx, command.at, channel, "worker", text=text)
    return "reported"
