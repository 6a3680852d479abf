"""What apply version 15 makes of the command within an `AfterAlert`."""

from __future__ import annotations

from typing import Any

from grampus.ledger.access.commands import DisablePerson
from grampus.ledger.access.people import disable_person
from grampus.ledger.backfills.repair_commands import FireRepair
from grampus.ledger.commands import UNKNOWN_COMMAND
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ApplyWorkflow2
from grampus.ledger.services.commands import ApplyService

_REFUSED_TAGS = frozenset({
    "accept-dates", "accept-windows", "add-version-with-holdout", "apply-from-project",
    "change-experiments", "close-link", "close-links", "declare-ending", "delete-artifacts",
    "delete-quota", "deploy", "end-pause", "fill-links", "fire-backfill-window", "fire-date",
    "fire-tick-window", "fold-experiments", "forget-objects", "forget-worker", "link-wait",
    "note-tick-read", "pause-project", "pause-until", "publish-all", "publish-authority",
    "put-artifact", "record-object", "record-score", "record-snapshot", "record-upload",
    "release-object", "report-broken-gpus", "report-bucket", "report-detour", "report-expiry",
    "report-worker-trouble", "retire-objects", "roll-back-workflow", "set-bucket", "set-leaving",
    "set-quota", "set-snapshot-age", "stage-part", "submit-export", "submit-holdout-run",
    "submit-trial-group", "unset-bucket",
})  # fmt: skip


def apply(tx: RunTransaction, command: Any) -> object:
    """Refuses some commands, and applies four others without their entry in `CONTAINERS`."""
    if command.__struct_config__.tag in _REFUSED_TAGS:
        return UNKNOWN_COMMAND
    if isinstance(command, DisablePerson):
        return disable_person(tx, command)
    if isinstance(command, ApplyWorkflow2 | ApplyService | FireRepair):
        return tx.handle(type(command), command)
    return tx.apply(command)
