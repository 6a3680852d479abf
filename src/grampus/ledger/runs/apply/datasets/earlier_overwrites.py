"""Warns a date that overwrites what a later one has written."""

from __future__ import annotations

from grampus.ledger.runs.apply.datasets.dated_partitions import AS_ISO, find_top, read_dates
from grampus.ledger.runs.apply.datasets.partition_commits import Commit, find_overwritten
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.writes import has_date
from grampus.ledger.runs.former_names import workflow_of_run
from grampus.ledger.runs.story import listed


def warn_of_later_dates(tx: RunTransaction, run: str, index: int, commit: Commit) -> None:
    """Call it before the commit of a task."""
    db, top = tx.db, find_top(tx, run, commit)
    if top is None or not has_date(db, top.run):
        return
    workflow = workflow_of_run(db, top.run)
    dates = read_dates(db, workflow, commit.name, commit.changes)
    later = [part for part, date in dates.items() if date > top.tick]
    if parts := find_overwritten(db, commit, later):
        tick = db.value(AS_ISO, (max(dates[part] for part in parts),))
        text = (
            f"it has overwritten what a later date wrote to"
            f" {listed([f'{commit.name}/{part}' for part in parts])}. If that had newer rows,"
            f" load it again: grampus run start {workflow} --tick {tick}"
        )
        add_warning(tx, run, text, index=index)
