"""Lets a run by hand stand for the newest date, under the earlier data rules.

Such a *reload* only counts with that date's params, and only for datasets: it starts no follower,
and doesn't make a failed date succeed.
"""

from __future__ import annotations

import msgspec

from grampus.domain.datasets.runs_by_hand import OTHER_DATA
from grampus.domain.flow.reused_results import changed_params
from grampus.domain.run import RunState, TaskState
from grampus.domain.workflow import Workflow
from grampus.ledger.runs.apply.datasets.date_versions import reload_date
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.drafts import is_unpublished
from grampus.ledger.runs.dataset_flow.earlier_rules import has_earlier_rules
from grampus.ledger.runs.dataset_flow.writes import has_mark, how_started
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
#: How many runs that have overtaken a date's own are looked at. Readers warn about any others.
_MAX_OVERTAKING = 20
#: The successful runs without a date that have written a dataset since a given run did.
_OVERTAKING = f"""
SELECT w.top FROM (
    SELECT name, max(version) AS version FROM dataset_left WHERE run = ? AND trial = '' GROUP BY 1
) l CROSS JOIN dataset_write w ON w.name = l.name AND w.workflow = ? AND w.version > l.version
CROSS JOIN run r ON r.id = w.top
WHERE r.state = 'SUCCEEDED' AND NOT w.is_undone
AND NOT EXISTS (SELECT 1 FROM run_tick WHERE run = r.id)
GROUP BY r.seq ORDER BY r.seq LIMIT {_MAX_OVERTAKING}
"""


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
    if (date := _find_date(tx, run, workflow)) is not None:
        _reload(tx, run, date, names, event.revision)


def record_early_reloads(tx: RunTransaction, event: RunFinished, workflow: str, date: int) -> None:
    """Call it at the end of a date's run that has written a dataset. It may have been reloaded
    while it was still running, or before it was retried."""
    if event.state != RunState.SUCCEEDED:
        return
    for (run,) in tx.db.query(_OVERTAKING, (event.run, workflow)):
        if _find_date(tx, run, workflow) == date:
            _reload(tx, run, date, names_of(tx.db, workflow), event.revision)


def _reload(tx: RunTransaction, run: str, date: int, names: list[str], revision: int) -> None:
    for name in names:
        if reload_date(tx, run, date, name):
            stamp(tx, name, date, revision)


def find_newest_date(db: Database, workflow: str, tick: int) -> int | None:
    """Returns the last date up to a time. Dates in the future only count if there are no others."""
    date: int | None = db.value(_NEWEST_DATE, (workflow, tick))
    return db.value(_NEWEST_DATE, (workflow, _END_OF_TIME)) if date is None else date


def _find_date(tx: RunTransaction, run: str, workflow: str) -> int | None:
    db, sql = tx.db, "SELECT tick, params, workflow, version FROM run WHERE id = ?"
    if how_started(db, run) != "by hand":
        return None
    tick, params, *version = db.one(sql, (run,))
    definition = tx.graph(*version).workflow
    if not has_earlier_rules(db, definition) or has_mark(db, run, OTHER_DATA):
        return None
    date = find_newest_date(db, workflow, tick)
    return date if had_params(db, workflow, date, definition, params) else None


def had_params(
    db: Database, workflow: str, date: int | None, definition: Workflow, params: bytes
) -> bool:
    """Returns True if a date had these params. One that has been added since needs its default."""
    defaults = {each.name: each.default for each in definition.params}
    return any(
        not changed_params(defaults | msgspec.json.decode(of_date), msgspec.json.decode(params))
        for life in lives_of(db, workflow)
        for of_date, _ in db.query(_PARAMS, (*life, date))
    )
