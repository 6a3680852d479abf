"""Raises the alert of a backfill. There is one alert for all of its runs,
which raise none themselves."""

from __future__ import annotations

from grampus.domain.run import RunState
from grampus.domain.workflow import AlertKind
from grampus.ledger.alerts.raising import find_cause, raise_alert
from grampus.ledger.alerts.subjects import BACKFILL
from grampus.ledger.runs.apply.transaction import RunTransaction


def report_backfill(tx: RunTransaction, at: int, id: str, what: str) -> None:
    """Reports that a backfill has ended or paused itself, with its counts. `what` says which of the
    two. Runs that users have cancelled do not count as failures."""
    workflow, version, open, succeeded, failed, cancelled = tx.db.one(
        "SELECT workflow, version, open, succeeded, failed, cancelled FROM backfill WHERE id = ?",
        (id,),
    )
    if not failed and (cancelled or not succeeded):
        return
    kind: AlertKind = "failed" if failed else "succeeded"
    total = open + succeeded + failed + cancelled
    text = f"{id} {what}: {failed or succeeded} of {total} runs {kind}"
    run = task = why = ""
    if failed:
        # `Retain` deletes the ticks of an old backfill in parts, and does not change the counts.
        run, why = tx.db.one(
            "SELECT run, reason FROM backfill_tick WHERE backfill = ? AND state = ?"
            " ORDER BY tick LIMIT 1",
            (id, RunState.FAILED),
        ) or ("", "")
        reason = tx.db.value("SELECT reason FROM run WHERE id = ?", (run,))
        if reason is None:
            run = ""  # it was deleted, or never created
        else:
            task, why = find_cause(tx, tx.graph(workflow, version), run, reason)
    raise_alert(
        tx, at, kind, workflow=workflow, run=run, task=task, subject=BACKFILL + id,
        text=f"{text}. The first one{task and ' at '}{task}: {why}" if why else text,
    )  # fmt: skip
