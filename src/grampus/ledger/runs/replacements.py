"""Finds repairs: the reruns that take the place of an earlier run.

`run start --like --from` makes no repair. It may only try other params, so the earlier run still
counts beside it.
"""

from __future__ import annotations

from grampus.domain.reruns.selection import UNFINISHED
from grampus.storage.sqlite import Database

#: SQL condition for the row `e` of `rerun`, and its row `r` of `run`.
IS_REPAIR = (
    f"instr(e.selection, '{UNFINISHED}') AND (r.state != 'CANCELLED' OR r.started IS NOT NULL)"
)
#: Trials and the sub-runs of other reruns don't replace a run.
_REPLACES = f"""{IS_REPAIR}
AND NOT (SELECT trial FROM workflow_version v WHERE v.name = r.workflow AND v.version = r.version)
AND NOT EXISTS (SELECT 1 FROM origin o CROSS JOIN run p ON p.id = o.owner WHERE o.run = r.id)
"""
#: SQL condition for a row of `run`. A run that is retried after its repair is shown again.
IS_REPLACED = f"""EXISTS (
    SELECT 1 FROM rerun e CROSS JOIN run r ON r.id = e.run
    WHERE e.source = run.id AND run.ended <= coalesce(r.ended, run.ended) AND {_REPLACES}
)"""
_NEWEST = f"""
WITH RECURSIVE later (id) AS (
    SELECT ?1 UNION SELECT r.id FROM later CROSS JOIN rerun e ON e.source = later.id
    CROSS JOIN run r ON r.id = e.run WHERE {_REPLACES}
) SELECT id, state FROM later CROSS JOIN run USING (id) WHERE id != ?1 ORDER BY seq DESC LIMIT 1
"""


def newest_repair(db: Database, run: str) -> tuple[str, str] | None:
    """Returns the ID and state of the run that has taken the place of `run`, if there is one."""
    row = db.one(_NEWEST, (run,))
    return None if row is None else (row[0], row[1])
