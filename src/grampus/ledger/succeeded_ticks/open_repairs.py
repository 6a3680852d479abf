"""Finds the repairs that put an earlier success of their tick in doubt."""

from __future__ import annotations

from typing import NamedTuple

from grampus.ledger.runs.former_names import lives_of, with_workflow
from grampus.ledger.runs.replacements import IS_REPAIR
from grampus.storage.sqlite import Database

_OPEN = f"""
SELECT r.id, t.tick, t.schedule, r.state, r.seq
FROM run_tick t CROSS JOIN rerun e ON e.run = t.run CROSS JOIN run r ON r.id = t.run
WHERE t.workflow = ?1 AND t.tick BETWEEN ?2 AND ?3 AND r.version > ?4 AND r.version <= ?6
AND r.state != 'SUCCEEDED' AND {IS_REPAIR} AND NOT EXISTS (
    SELECT 1 FROM run_tick u CROSS JOIN run s ON s.id = u.run
    WHERE u.workflow IN (?1, ?5) AND u.tick = t.tick
    AND u.schedule IN ('', u.workflow || substr(t.schedule, length(?1) + 1))
    AND s.state = 'SUCCEEDED' AND (s.seq > r.seq OR s.ended > r.ended)
) AND NOT EXISTS (
    SELECT 1 FROM data d WHERE d.name = ?5 AND d.tick = t.tick AND d.run = '' AND d.at >= r.ended
) ORDER BY r.seq
"""


class OpenRepair(NamedTuple):
    run: str
    tick: int
    #: The full name of its schedule if the workflow has several, else "".
    schedule: str
    state: str
    seq: int


def open_repairs(db: Database, workflow: str, first: int, last: int) -> list[OpenRepair]:
    """Returns the newest repair of each tick and schedule, unless it or a later run has succeeded.
    The runs before it no longer count, because it may have overwritten half of their data."""
    repairs = [
        OpenRepair(run, tick, with_workflow(schedule, workflow), *rest)
        for name, after, version in lives_of(db, workflow)
        for run, tick, schedule, *rest in db.query(
            _OPEN, (name, first, last, after, workflow, version)
        )
    ]
    return list({(each.tick, each.schedule): each for each in repairs}.values())
