"""Records each workflow's newest finished date, which says whether it is failing."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.run import RunState
from grampus.ledger.alerts import state_rows
from grampus.ledger.alerts.raising import raise_alert
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import RunFinished
from grampus.ledger.runs.failing import NO_TRIAL, EndedRun, NewestDate, read_recorded, search_runs
from grampus.ledger.runs.former_names import PRESENT_NAME

_FINISHED = f"""
SELECT w.name, min(tick, created), seq, {", ".join(f"n.{each}" for each in NewestDate._fields)}
FROM run CROSS JOIN workflow w ON w.name = {PRESENT_NAME}
LEFT JOIN newest_date n ON n.workflow = w.name
WHERE id = ? AND NOT w.has_endpoint AND {NO_TRIAL}
"""
_PUT = "INSERT OR REPLACE INTO newest_date VALUES (?, ?, ?, ?, ?, ?)"


def record_newest_dates(tx: RunTransaction, events: list[object]) -> None:
    for event in events:
        if type(event) is not RunFinished or event.state == RunState.CANCELLED:
            continue
        if (row := tx.db.one(_FINISHED, (event.run,))) is None:
            continue
        workflow, date, seq, *recorded = row
        before = search_runs(tx.db, workflow) if recorded[0] is None else NewestDate(*recorded)
        run = EndedRun(date, event.at, seq, event.run, event.state == RunState.FAILED)
        tx.db.execute(_PUT, (workflow, *before.after(run)))


def record_accepted(
    tx: RunTransaction, at: int, workflow: str, ticks: Iterable[int], failed_run: str
) -> None:
    """An accepted date counts like a success. `failed_run` is as in `AcceptTicks`."""
    db, dates = tx.db, list(ticks)
    before = read_recorded(db, workflow) or search_runs(db, workflow)
    if before.has_failed and before.run == failed_run:
        dates.append(before.date)
    if not dates:
        return
    seq = db.value("SELECT value FROM meta WHERE key = 'run_seq'")
    newest = before.after(EndedRun(max(dates), at, seq, "", has_failed=False))
    db.execute(_PUT, (workflow, *newest))
    if before.has_failed and not newest.has_failed:
        since = state_rows.end_failing(db, workflow)
        if since is not None:
            duration = max(0, at - since)
            raise_alert(tx, at, "recovered", workflow=workflow, text="", duration=duration)
