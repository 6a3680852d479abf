"""Applies the request of a task whose run exists because of an alert (`alerts/chains.py`)."""

from __future__ import annotations

from grampus.ledger.actor import As
from grampus.ledger.alerts.chains import keep_chain
from grampus.ledger.alerts.commands import AfterAlert
from grampus.ledger.apply_versions import AFTER_ALERT_VERSION
from grampus.ledger.commands import UNKNOWN_COMMAND
from grampus.ledger.keys.handlers import HANDLERS as KEY_HANDLERS
from grampus.ledger.previous_release import after_alert as previous_release
from grampus.ledger.runs.apply.transaction import RunTransaction


def apply_after_alert(tx: RunTransaction, command: AfterAlert) -> object:
    inner = tx.decode(command.command)
    if inner is None or isinstance(inner, As | AfterAlert) or type(inner) in KEY_HANDLERS:
        return UNKNOWN_COMMAND
    before = len(tx.batch.events)
    is_previous = tx.version < AFTER_ALERT_VERSION
    answer = previous_release.apply(tx, inner) if is_previous else tx.apply(inner)
    keep_chain(tx, command, tx.batch.events[before:])
    return answer
