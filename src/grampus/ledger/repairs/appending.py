"""Finds the dates that would add their rows to a dataset after those of later dates.

A dataset without partitions that runs add to isn't rebuilt. Its writer gets the newest version.
"""

from __future__ import annotations

from functools import cache

from grampus.domain.datasets.options import uses_of
from grampus.domain.schedules.outdated import Date
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.date_states.pipeline import with_sub_workflows
from grampus.ledger.runs.dataset_rows import latest_key
from grampus.ledger.runs.partition_rows import read_depth
from grampus.ledger.runs.queries.queries import RunQueries

_NEWEST = "SELECT max(tick) FROM dataset_write WHERE name = ? AND workflow = ? AND NOT is_undone"


class Appending:
    """Reads each workflow only once, so use it within one query."""

    def __init__(self, queries: RunQueries) -> None:
        self._queries = queries
        self.datasets_of = cache(self._read_datasets)

    def behind(self, date: Date, *, has_succeeded: bool) -> str:
        """Returns such a dataset that has the rows of a later date, or those of this one's success.
        Returns "" if there is none."""
        for name, newest in self.datasets_of(workflow_of(date[0])).items():
            if date[1] < newest or (date[1] == newest and has_succeeded):
                return name
        return ""

    def _read_datasets(self, workflow: str) -> dict[str, int]:
        """Returns those that a workflow has added to, each with its newest tick there."""
        db, definitions = self._queries.database, with_sub_workflows(self._queries, workflow)
        uses = [use for each in definitions for task in each.tasks for use in uses_of(task)]
        writes = [use for use in uses if use.is_write and not use.partitions]
        # A task may go on with what an earlier task of the same run has replaced.
        names = {use.dataset for use in writes} - {use.dataset for use in writes if use.replaces}
        return {
            name: newest
            for name in sorted(names)
            if read_depth(db, latest_key(db, name, "")) is None
            and (newest := db.value(_NEWEST, (name, workflow))) is not None
        }
