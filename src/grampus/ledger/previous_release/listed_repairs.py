"""Applies `RepairOutdated`. No running server proposes it, but a log can still contain it."""

from __future__ import annotations

from grampus.ledger.commands import Refusal
from grampus.ledger.dependents.commands import RepairOutdated, unpack_ticks
from grampus.ledger.dependents.handlers import refuse_any, start_listed
from grampus.ledger.runs.apply.transaction import RunTransaction


def repair_outdated(tx: RunTransaction, command: RepairOutdated) -> tuple[str, bool] | Refusal:
    main, *others = command.backfills
    if tx.db.one("SELECT 1 FROM backfill WHERE id = ?", (main.backfill,)):
        return main.backfill, False
    # Another one with the same range may list other dates, or have passed some of these.
    if refusal := refuse_any(tx, command.backfills, len(others)):
        return refusal
    for start, ticks in zip(command.backfills, unpack_ticks(command.ticks), strict=True):
        start_listed(tx, start, ticks, "" if start is main else main.backfill)
    return main.backfill, True
