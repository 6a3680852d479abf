"""Records whether the callers of a service get errors. The leader decides that from the requests
that the gateways count (`scheduler/core/service_errors.py`)."""

from __future__ import annotations

from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.services.commands import ReportErrors
from grampus.ledger.services.history import record_change


def report_errors(tx: RunTransaction, command: ReportErrors) -> str | Refusal:
    row = tx.db.one("SELECT live, stopped, errors FROM service WHERE name = ?", (command.name,))
    if row is None or row[:2] != (command.live, 0):
        return Refusal("conflict", f"{command.name} has changed meanwhile")
    if not command.errors:
        end_errors(tx, command.at, command.name)
        return "done"
    tx.db.execute("UPDATE service SET errors = ? WHERE name = ?", (command.errors, command.name))
    if row[2] is None:
        record_change(tx, command.at, command.name, "errors", reason=command.errors)
    return "done"


def end_errors(tx: RunTransaction, at: int, name: str, why: str = "") -> None:
    if forget_errors(tx, name):
        record_change(tx, at, name, "errors-ended", reason=why)


def forget_errors(tx: RunTransaction, name: str) -> bool:
    """Returns True if callers got errors."""
    found = tx.db.one(
        "UPDATE service SET errors = NULL WHERE name = ? AND errors IS NOT NULL RETURNING 1",
        (name,),
    )
    return found is not None
