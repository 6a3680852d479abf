"""How dates take part in applying commands."""

from __future__ import annotations

from grampus.ledger.dates.accepting import accept_ticks
from grampus.ledger.dates.commands import AcceptTicks
from grampus.ledger.dates.newest_dates import record_newest_dates
from grampus.ledger.dates.period_runs import record_period_runs
from grampus.ledger.dates.pruning import begin_without_dates, delete_hidden
from grampus.ledger.dates.renaming import apply_renamed
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ApplyWorkflow2, DeleteWorkflow
from grampus.ledger.subject import Subject, around, on_events


def record_dates(tx: RunTransaction, events: list[object]) -> None:
    begin_without_dates(tx, events)
    record_period_runs(tx, events)
    record_newest_dates(tx, events)


DATES = Subject(
    commands={AcceptTicks: accept_ticks},
    wraps=[
        on_events(record_dates),
        around(delete_hidden, DeleteWorkflow),
    ],
)
RENAMES = Subject(extends={ApplyWorkflow2: apply_renamed})
