"""Records which versions a date hands on to its dependents."""

from __future__ import annotations

from grampus.domain.schedules.schedule_names import is_named, workflow_of
from grampus.ledger.runs.apply.datasets.handing_on import RUN_HISTORY
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.inputs import END, SKIPPED, Input, Inputs, read_levels
from grampus.ledger.runs.dataset_rows import VersionKey

_ANY_DATASET, _OR_SKIP = "SELECT 1 FROM dataset", " UNION ALL SELECT 1 FROM dataset_skip"
_HAND_ON = """
INSERT INTO tick_version (used, date, schedule, name, version, workflow, tick, top, is_late, run)
VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)
"""
_OWN = "used = ? AND date = ? AND workflow = ? AND tick = date"
_RELOAD = f"""
UPDATE tick_version SET version = ?, top = ?, is_late = 1,
    before_reload = coalesce(before_reload, iif(top = '{SKIPPED}', 0, version))
WHERE {_OWN} AND name = ?
"""
_RELOADED = f"""
SELECT name, max(version), top FROM tick_version WHERE {_OWN} AND before_reload IS NOT NULL
GROUP BY name
"""
#: A date that has built on the load keeps what it made of it. Its readers get a warning.
_PASS_DOWN = """
UPDATE tick_version AS t SET version = ?, top = ?
WHERE name = ? AND version = ? AND workflow = ? AND tick = ? AND used = ? AND date = ?
AND NOT EXISTS (SELECT 1 FROM tick_version WHERE used = t.used AND date = t.date AND name = t.name
    AND workflow != t.workflow AND version > t.version)
RETURNING 1
"""
_USERS = """
SELECT name, tick FROM tick_link WHERE used = ?1 AND last = first AND first = ?2 UNION
SELECT name, tick FROM tick_link WHERE used = ?1 AND last > first AND last >= ?2 AND first <= ?2
"""


def hand_on(
    tx: RunTransaction, run: str, schedule: str, tick: int, used: str, *, as_whole: bool = False
) -> None:
    """Records the versions behind the success of `used`, which is a run's workflow or task.
    With `as_whole`, it is any part of an atomic run, and gets all that this has published."""
    db, task = tx.db, "" if as_whole else used.partition("/")[2]
    if not db.one(f"{_ANY_DATASET}{_OR_SKIP} LIMIT 1"):
        return
    earlier = _read_own(tx, used, tick)
    reloads = db.query(_RELOADED, (used, tick, workflow_of(used))) if earlier else []
    db.execute(
        "DELETE FROM tick_version WHERE used = ? AND date = ? AND (schedule = ? OR ?)",
        (used, tick, schedule, not is_named(schedule)),
    )
    before = _read_before(tx, run, task)
    is_late = bool(before) and any(db.one(RUN_HISTORY, (run,)))
    for each in before:
        name, _, version = each.key
        row = used, tick, schedule, name, version, each.workflow, each.tick, each.top, is_late, run
        db.execute(_HAND_ON, row)
        if name in earlier and (each.workflow, each.tick) == (workflow_of(used), tick):
            _pass_down(tx, used, earlier[name], each)
    # A rerun that reuses the date's writer doesn't take back a reload.
    for name, version, top in reloads:
        if (own := _read_own(tx, used, tick).get(name, version)) < version:
            reload = Input(VersionKey(name, "", version), workflow_of(used), tick, top)
            _reload(tx, used, own, reload)


def _reload(tx: RunTransaction, used: str, replaced: int, new: Input) -> None:
    tx.db.execute(_RELOAD, (new.key.version, new.top, used, new.tick, new.workflow, new.key.name))
    _pass_down(tx, used, replaced, new)


def _read_before(tx: RunTransaction, run: str, task: str) -> list[Input]:
    """Returns the real versions behind a task's success, or behind the whole run's for ""."""
    levels = read_levels(tx.db, tx.find_graph, run, END)
    if not levels or (index := levels[0].graph.index.get(task) if task else END) is None:
        return []
    before = Inputs(tx.db, [levels[0]._replace(idx=index), *levels[1:]]).before
    return [each for inputs in before.values() for each in inputs.values() if not each.key.trial]


def _read_own(tx: RunTransaction, used: str, date: int) -> dict[str, int]:
    """Returns the version that a date itself has left of each dataset."""
    sql = f"SELECT name, max(version) FROM tick_version WHERE {_OWN} GROUP BY name"
    return dict(tx.db.query(sql, (used, date, workflow_of(used))))


def _pass_down(tx: RunTransaction, used: str, replaced: int, new: Input) -> None:
    """Lets the dates that only hand on a version of `used` hand on its reload instead."""
    change = new.key.version, new.top, new.key.name, replaced, new.workflow, new.tick
    reached, seen = [(used, new.tick)], {(used, new.tick)}
    for date in reached:
        for user in tx.db.query(_USERS, date):
            if user not in seen and tx.db.query(_PASS_DOWN, (*change, *user)):
                reached.append(user)
                seen.add(user)
