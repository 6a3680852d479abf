"""Reconciles the services that a command has changed, within that command.

The handlers of runs and workers only record which services they have changed, and `dispatch/` calls
`reconcile_changed` after those that can. So the code for runs does not depend on services, and
other commands cost no more than without services.
"""

from __future__ import annotations

from typing import Any

from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.services import (
    model_handlers,
    preflight,
    rollback,
)
from grampus.ledger.services.commands import (
    ControlUpdate,
)
from grampus.ledger.services.reconcile import reconcile


def reconcile_changed(tx: RunTransaction, command: Any) -> None:
    while tx.changed_services:
        for name in reconcile(tx, command.at):
            model_handlers.follow_alias(tx, command.at, name)
    tx.long_starts.clear()


def control_update(tx: RunTransaction, command: ControlUpdate) -> object:
    return preflight.control_update(rollback.control_update, tx, command)
