"""Marks the dates whose writes are no longer part of a dataset.

The mark is a stale link from each undone writer to the dataset. So such a date is outdated like any
other, and so are its dependents.
"""

from __future__ import annotations

from grampus.domain.schedules.outdated import UNDONE
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.inputs import SKIPPED
from grampus.ledger.runs.dataset_rows import latest_key

#: The dates that have written a dataset themselves, each with an undone writer of its run. The
#: index is NULL if that run is gone.
_UNDONE = """
SELECT t.used, t.date, t.schedule, t.name, t.run, l.idx FROM tick_version t
LEFT JOIN dataset_left l ON l.run = t.run AND l.name = t.name AND l.trial = ''
    AND l.version <= {left}
    AND (SELECT is_undone FROM dataset_write WHERE name = l.name AND version = l.version)
WHERE t.tick = t.date AND instr(t.used || '/', t.workflow || '/') = 1 AND (l.idx IS NOT NULL
    OR (SELECT is_undone FROM dataset_write WHERE name = t.name AND version = {left}))
AND (EXISTS (SELECT 1 FROM data WHERE name = t.used AND tick = t.date)
    OR EXISTS (SELECT 1 FROM run_tick WHERE run = t.run))
"""
#: What a date's own run has left.
_OWN_VERSION = f"coalesce(t.before_reload, iif(t.top = '{SKIPPED}', 0, t.version))"
_MARK = "INSERT OR IGNORE INTO tick_link VALUES (?1, ?2, ?3, ?4, ?5, ?2, ?2, ?6)"
_KEY = "name, tick, schedule, via, used"
#: The columns `_KEY` of a link.
_Mark = tuple[str, int, str, str, str]


def update_undone(tx: RunTransaction, name: str) -> list[int]:
    """Call it when a dataset has gone back or forward, or has been deleted. Returns the versions
    that this has undone or brought back."""
    db, ancestor = tx.db, latest_key(tx.db, name, "").version
    sql = "SELECT version, parent, is_undone FROM dataset_write WHERE name = ? ORDER BY 1 DESC"
    changed = []
    for version, parent, was_undone in db.query(sql, (name,)):
        is_undone = version > ancestor
        if not is_undone:
            ancestor = parent
        if is_undone != was_undone:
            changed.append((is_undone, name, version))
    db.executemany("UPDATE dataset_write SET is_undone = ? WHERE name = ? AND version = ?", changed)
    marks = _find_marks(tx, "t.name = ?", name)
    old = db.query(
        f"SELECT {_KEY} FROM tick_link WHERE used = ? AND last = first", (UNDONE + name,)
    )
    sql = f"DELETE FROM tick_link WHERE ({_KEY}) = (?, ?, ?, ?, ?)"
    db.executemany(sql, sorted(set(old) - marks))
    _add(tx, marks)
    return [version for _, _, version in changed]


def mark_if_undone(tx: RunTransaction, used: str, tick: int) -> None:
    """Call it for a new success, which may have reused an undone writer."""
    _add(tx, _find_marks(tx, "t.used = ? AND t.date = ?", used, tick))


def _find_marks(tx: RunTransaction, condition: str, *values: str | int) -> set[_Mark]:
    marks = set[_Mark]()
    undone = _UNDONE.format(left=_OWN_VERSION)
    for used, date, schedule, name, run, index in tx.db.query(f"{undone} AND {condition}", values):
        via = ""
        if index is not None:
            definition = tx.db.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
            via = tx.graph(*definition).label(index)
        marks.add((used, date, schedule, via, UNDONE + name))
    return marks


def _add(tx: RunTransaction, marks: set[_Mark]) -> None:
    """A mark that a user has accepted stays as it is."""
    if marks:
        tx.db.executemany(_MARK, [(*mark, tx.batch.revision) for mark in sorted(marks)])
