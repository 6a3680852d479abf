"""Finds recent failures that no later run with the same params has made up for.

A success for `region=east` ends a workflow's failing, but says nothing about `region=south`. Runs
of a schedule's dates and sub-runs are left out, because their dates and parents show the failure.
"""

from __future__ import annotations

from grampus.domain.access.visible import Visible
from grampus.ledger.runs.failing import MAX_SEARCHED, NO_TRIAL
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import RunView

#: A failure is listed for this long, because nobody may want to repeat it.
LISTED_MS = 24 * 3_600_000
MAX_WORKFLOWS, MAX_RUNS = 20, 50

_WORKFLOWS = """
SELECT w.name FROM (
    SELECT workflow, ended, seq FROM run WHERE state = 'FAILED' ORDER BY seq DESC LIMIT ?
) r JOIN workflow w ON w.name = r.workflow
WHERE r.ended > ? AND NOT w.deleted AND NOT w.has_endpoint AND {visible}
GROUP BY w.name ORDER BY max(r.seq) DESC LIMIT ?
"""
#: SQLite takes the other columns from the row that has the maximum.
_LAST_OF_PARAMS = f"""
SELECT seq, id FROM (
    SELECT max(seq) AS seq, id, state, ended, workflow, version
    FROM (SELECT * FROM run WHERE workflow = ? ORDER BY seq DESC LIMIT ?) run
    WHERE state != 'CANCELLED' AND {NO_TRIAL} GROUP BY params
) run
WHERE state = 'FAILED' AND ended > ? AND {{visible}}
    AND NOT EXISTS (SELECT 1 FROM run_tick t WHERE t.run = run.id)
    AND NOT EXISTS (SELECT 1 FROM origin o WHERE o.run = run.id AND o.owner != '')
"""


def list_failed_runs(queries: RunQueries, visible: Visible, now: int) -> list[RunView]:
    """Returns them, the newest first."""
    db, since = queries.database, now - LISTED_MS
    workflows = _WORKFLOWS.format(visible=visible.sql("w.name"))
    last_of_params = _LAST_OF_PARAMS.format(visible=visible.run_sql())
    found = []
    for (name,) in db.query(workflows, (MAX_SEARCHED, since, MAX_WORKFLOWS)):
        found += db.query(last_of_params, (name, MAX_SEARCHED, since))
    runs = (queries.run(id) for _, id in sorted(found, reverse=True)[:MAX_RUNS])
    return [run for run in runs if run is not None and run.replaced_by is None]
