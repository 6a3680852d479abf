"""Finds the inputs from before apply version 12 whose versions nobody knows.

The script of version 12 can't recover what deleted runs, reused tasks and awaited tasks have left,
or what a follower has only handed on.
"""

from __future__ import annotations

from grampus.domain.flow.elements import task_index
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.runs.dataset_flow.inputs import Inputs
from grampus.storage.sqlite import Database

#: The links to earlier dates that have no version of the dataset, and aren't the last success.
_LINKS = """
SELECT DISTINCT l.via, l.used, d.tick FROM dataset_upgrade u CROSS JOIN run_link l CROSS JOIN data d
WHERE l.run = ?1 AND d.name = l.used AND d.tick BETWEEN l.first AND l.last AND d.stamp <= u.revision
AND NOT EXISTS (SELECT 1 FROM tick_version
    WHERE used = l.used AND date BETWEEN d.tick AND l.last AND name = ?2)
AND EXISTS (SELECT 1 FROM dataset_version WHERE name = ?2 AND trial = '' AND at > d.at)
ORDER BY d.tick DESC LIMIT 100
"""
_UPSTREAM = """
WITH RECURSIVE upstream (id, first, last) AS (
    SELECT ?1, ?2, ?2 UNION SELECT l.used, l.first, l.last FROM upstream u CROSS JOIN tick_link l
    ON l.name = u.id AND l.tick BETWEEN u.first AND u.last LIMIT 1000
) SELECT DISTINCT id FROM upstream
"""
_REUSED = f"""
SELECT idx FROM (
    SELECT idx, state, reason, mark FROM task_run WHERE run = ?1
    UNION ALL SELECT idx, state, reason, '' FROM element WHERE ?3 AND run = ?1
) t WHERE state = 'SUCCEEDED' AND mark = '' AND {ReasonCode.REUSED.sql("reason")}
AND NOT EXISTS (SELECT 1 FROM dataset_left WHERE run = ?1 AND idx = t.idx AND name = ?2)
"""
_FROM_EARLIER_RERUN = """
WITH RECURSIVE earlier (id) AS (SELECT ? UNION SELECT source FROM earlier JOIN rerun ON run = id)
SELECT 1 FROM dataset_upgrade u CROSS JOIN earlier e CROSS JOIN run r ON r.id = e.id
CROSS JOIN rerun ON rerun.run = r.id WHERE r.seq <= u.run_seq LIMIT 1
"""


def has_unknown_input(db: Database, inputs: Inputs, name: str) -> bool:
    """Returns True if a reader comes after such an input, and may get a newer version."""
    if any(each.writer for each in inputs.before.get(name, {}).values()):
        return False
    if not db.one("SELECT 1 FROM dataset_upgrade"):
        return False
    sql = "SELECT 1 FROM dataset_write WHERE name = ? AND workflow = ? LIMIT 1"
    for via, used, tick in db.query(_LINKS, (inputs.top.run, name)):
        upstream = db.query(_UPSTREAM, (used, tick)) if inputs.follows(via) else ()
        if any(db.one(sql, (name, workflow_of(each))) for (each,) in upstream):
            return True
    return bool(db.one(sql, (name, inputs.workflow))) and any(
        name in level.graph.task(index).writes or task_index(index) in level.graph.starts
        for level in inputs.levels
        if db.one(_FROM_EARLIER_RERUN, (level.run,))
        for (index,) in db.query(_REUSED, (level.run, name, level.graph.is_dynamic))
    )
