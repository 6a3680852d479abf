"""Raises the alert of a backfill. There is one alert for all of its runs,
which raise none themselves."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import NamedTuple

from grampus.domain.run import RunState
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.domain.workflow import AlertKind
from grampus.ledger.alerts.raising import find_cause, raise_alert
from grampus.ledger.alerts.subjects import BACKFILL
from grampus.ledger.runs.apply.transaction import RunTransaction


class _Counts(NamedTuple):
    open: int
    succeeded: int
    failed: int
    cancelled: int


def report_backfill(tx: RunTransaction, at: int, id: str, what: str) -> None:
    """Reports that a backfill has ended or paused itself, with its counts. `what` says which of the
    two. Runs that users have cancelled do not count as failures."""
    sql = f"SELECT workflow, {', '.join(_Counts._fields)} FROM backfill WHERE id = ?"
    workflow, *counts = tx.db.one(sql, (id,))
    # `Retain` deletes the ticks of an old backfill in parts, and does not change the counts.
    first_failure = tx.db.one(
        "SELECT run, reason FROM backfill_tick WHERE backfill = ? AND state = ?"
        " ORDER BY tick LIMIT 1",
        (id, RunState.FAILED),
    )
    _report(tx, at, id, what, workflow, _Counts(*counts), first_failure or ("", ""))


def report_repair(tx: RunTransaction, at: int, id: str, what: str) -> None:
    """Does the same for each workflow of a repair, because each has its own alert rules."""
    states, failures = defaultdict[str, Counter[str]](Counter), dict[str, tuple[str, str]]()
    sql = "SELECT schedule, state, run, reason FROM repair_date WHERE repair = ?"
    for schedule, state, run, reason in tx.db.query(f"{sql} ORDER BY run = '', tick, 1", (id,)):
        states[workflow_of(schedule)][state.lower()] += 1
        if state == RunState.FAILED:
            failures.setdefault(workflow_of(schedule), (run, reason))
    for workflow, found in sorted(states.items()):
        counts = _Counts(*(found[each] for each in _Counts._fields))
        if tx.db.one("SELECT 1 FROM workflow WHERE name = ? AND NOT deleted", (workflow,)):
            _report(tx, at, id, what, workflow, counts, failures.get(workflow, ("", "")))


def _report(
    tx: RunTransaction,
    at: int,
    id: str,
    what: str,
    workflow: str,
    counts: _Counts,
    first_failure: tuple[str, str],
) -> None:
    if not counts.failed and (counts.cancelled or not counts.succeeded):
        return
    kind: AlertKind = "failed" if counts.failed else "succeeded"
    text = f"{id} {what}: {counts.failed or counts.succeeded} of {sum(counts)} runs {kind}"
    task, (run, why) = "", first_failure if counts.failed else ("", "")
    if row := tx.db.one("SELECT workflow, version, reason FROM run WHERE id = ?", (run,)):
        task, why = find_cause(tx, tx.graph(row[0], row[1]), run, row[2])
    else:
        run = ""  # it was deleted, or never created
    raise_alert(
        tx, at, kind, workflow=workflow, run=run, task=task, subject=BACKFILL + id,
        text=f"{text}. The first one{task and ' at '}{task}: {why}" if why else text,
    )  # fmt: skip
