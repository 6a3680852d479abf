"""Rule 5 of data: only a run with a date stands for that date.

So a run by hand can't change a partition that its workflow has written for a date. The rule
follows the writer's top run.
"""

from __future__ import annotations

from collections.abc import Collection

from grampus.domain.datasets.options import write_in_full
from grampus.domain.datasets.runs_by_hand import GIVEN_DAY, describe_missing_tick, uses_tick
from grampus.ledger.runs.apply.datasets.partition_commits import Commit, find_overwritten
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.inputs import END, Level, read_levels
from grampus.ledger.runs.dataset_flow.writes import has_date, has_mark, how_started
from grampus.ledger.runs.dataset_rows import trial_of_line
from grampus.ledger.runs.former_names import lives_of, workflow_of_run
from grampus.ledger.runs.partition_rows import as_json
from grampus.storage.sqlite import Database

#: For each of the partitions ?2, the latest date for which one of the workflows ?3 has written it.
_DATES = """
SELECT p.part, max(p.date)
FROM json_each(?2) j CROSS JOIN dataset_partition p INDEXED BY sqlite_autoindex_dataset_partition_1
ON p.name = ?1 AND p.line = '' AND p.part = j.value
WHERE p.part != '' AND p.is_dated AND p.workflow IN (SELECT value FROM json_each(?3))
GROUP BY p.part ORDER BY p.part
"""
AS_ISO = "SELECT strftime('%Y-%m-%dT%H:%M:%SZ', ? / 1000, 'unixepoch')"


def read_dates(db: Database, workflow: str, name: str, parts: Collection[str]) -> dict[str, int]:
    """Returns the latest date for which a workflow has written each of these partitions."""
    names = [life.name for life in lives_of(db, workflow)]
    return dict(db.query(_DATES, (name, as_json(list(parts)), as_json(names))))


def why_needs_tick(tx: RunTransaction, run: str, index: int, commit: Commit) -> str:
    """Returns why a run by hand may not make these changes, or ""."""
    db, top = tx.db, _find_top(tx, run, commit)
    if top is None or has_date(db, top.run) or how_started(db, top.run) != "by hand":
        return ""
    task = read_levels(db, tx.find_graph, run, index)[0].graph.task(index)
    names = write_in_full(task.writes[commit.name]).partitions
    if has_mark(db, top.run, GIVEN_DAY) and not any(map(uses_tick, names)):
        return ""
    workflow = workflow_of_run(db, top.run)
    dates = read_dates(db, workflow, commit.name, commit.changes)
    if not (parts := find_overwritten(db, commit, dates)):
        return ""
    tick = db.value(AS_ISO, (dates[parts[0]],))
    return describe_missing_tick(workflow, f"{commit.name}/{parts[0]}", tick)


def _find_top(tx: RunTransaction, run: str, commit: Commit) -> Level | None:
    """Returns None for a trial."""
    if trial_of_line(commit.line):
        return None
    return read_levels(tx.db, tx.find_graph, run, END)[-1]
