"""The observer that keeps the dates of workflows in step with their runs."""

from __future__ import annotations

from grampus.ledger.dates.newest_dates import record_newest_dates
from grampus.ledger.dates.period_runs import record_period_runs
from grampus.ledger.dates.pruning import begin_without_dates
from grampus.ledger.runs.apply.transaction import RunTransaction


def record_dates(tx: RunTransaction, events: list[object]) -> None:
    begin_without_dates(tx, events)
    record_period_runs(tx, events)
    record_newest_dates(tx, events)
