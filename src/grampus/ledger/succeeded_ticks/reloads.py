"""Lets a run that somebody starts by hand stand for the newest date. Needs apply version 13.

That is how people correct a load. It only counts with that date's params, and only for datasets: it
starts no follower, and doesn't make a failed date succeed.
"""

from __future__ import annotations

import msgspec

from grampus.domain.flow.reused_results import changed_params
from grampus.domain.run import RunState, TaskState
from grampus.ledger.runs.apply.datasets.date_versions import reload_date
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.drafts import is_unpublished
from grampus.ledger.runs.dataset_flow.writes import how_started
from grampus.ledger.runs.dataset_rows import trial_of
from grampus.ledger.runs.events import RunFinished, TaskFinished
from grampus.ledger.runs.former_names import lives_of, workflow_of_run
from grampus.ledger.succeeded_ticks.tick_links import names_of, stamp
from grampus.storage.sqlite import Database

_NEWEST_DATE = """
SELECT max(tick) FROM (SELECT max(tick) AS tick FROM run_tick WHERE workflow = ?1 AND tick <= ?2
    UNION ALL SELECT max(tick) FROM data WHERE name = ?1 AND tick <= ?2)
"""
#: The params of each schedule's last run for a date.
_PARAMS = """
SELECT r.params, max(r.seq) FROM run_tick t CROSS JOIN run r ON r.id = t.run
WHERE t.workflow = ? AND r.version > ? AND r.version <= ? AND t.tick = ? GROUP BY t.schedule
"""
_END_OF_TIME = 2**62


def record_reload(tx: RunTransaction, event: RunFinished | TaskFinished) -> None:
    """Call it for a run that has written a dataset, but has no planned date."""
    if event.state not in (RunState.SUCCEEDED, TaskState.SUCCEEDED):
        return
    db, run = tx.db, event.run
    workflow = workflow_of_run(db, run)
    names = names_of(db, workflow)
    if isinstance(event, TaskFinished):
        names = [name for name in names if name == f"{workflow}/{event.task}"]
    if not names or is_unpublished(db, run) or trial_of(db, run):
        return
    if how_started(db, run) != "by hand" or (date := _find_date(db, run, workflow)) is None:
        return
    for name in names:
        if reload_date(tx, run, date, name):
            stamp(tx, name, date, event.revision)


def _find_date(db: Database, run: str, workflow: str) -> int | None:
    """Returns the last date before a run, if that had the same params. Dates in the future only
    count if there are no others."""
    tick, params = db.one("SELECT tick, params FROM run WHERE id = ?", (run,))
    date: int | None = db.value(_NEWEST_DATE, (workflow, tick))
    if date is None:
        date = db.value(_NEWEST_DATE, (workflow, _END_OF_TIME))
    for life in lives_of(db, workflow):
        for of_date, _ in db.query(_PARAMS, (*life, date)):
            if not changed_params(msgspec.json.decode(of_date), msgspec.json.decode(params)):
                return date
    return None
