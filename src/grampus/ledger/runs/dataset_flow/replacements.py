"""Finds the dates that have replaced an unpartitioned dataset."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.datasets.layers import FUTURE_MS, NO_DATE, Layer, is_future
from grampus.ledger.runs.dataset_flow.dated_writers import DatedWriter
from grampus.ledger.runs.dataset_flow.inputs import Inputs
from grampus.ledger.runs.dataset_flow.writes import IS_DATED
from grampus.ledger.runs.dataset_rows import VersionKey, has_version
from grampus.storage.sqlite import Database

#: Versions from before `replaced_version` only count for the workflow that has written them. Of
#: one date's workflows, it prefers the one that has replaced the data.
_LATEST_DATE = f"""
SELECT w.tick, w.workflow, coalesce(r.schedule, w.workflow), coalesce(r.via, ''), w.version, w.top
FROM dataset_write w LEFT JOIN replaced_version r
ON r.name = w.name AND r.line = '' AND r.version = w.version
WHERE w.name = ? AND w.tick > ? AND w.tick <= ? AND NOT w.is_undone
AND NOT EXISTS (SELECT 1 FROM workflow WHERE name = w.workflow AND deleted)
AND (r.via IS NOT NULL OR w.workflow = ? AND {IS_DATED})
ORDER BY w.tick DESC, r.via IS '', w.version DESC LIMIT 1
"""
_REPLACED_BY = (
    "SELECT schedule, via FROM replaced_version WHERE name = ? AND line = ? AND version = ?"
)


class Replacer(NamedTuple):
    schedule: str
    #: "" if it belongs to another schedule, which this one has waited for.
    via: str

    def as_layer(self, writer: Layer) -> Layer:
        """Returns what to record for a later writer of the same date."""
        return writer._replace(via=self.via if self.schedule == writer.schedule else "")


def find_cover(db: Database, name: str, writer: Layer, now: int) -> Layer | None:
    """Returns the date whose version hides the writer's. Every due date hides a future one."""
    after = NO_DATE if is_future(writer.date, now) else writer.date
    if (row := db.one(_LATEST_DATE, (name, after, now + FUTURE_MS, writer.workflow))) is None:
        return None
    date, workflow, schedule, via, version, top = row
    return Layer(date, workflow, schedule, via, version=version, top=top)


def read_replacer(db: Database, key: VersionKey) -> Replacer | None:
    """Returns who has replaced the data of a version that belongs to one date."""
    row = db.one(_REPLACED_BY, key)
    return None if row is None else Replacer(*row)


def find_own_version(db: Database, writer: DatedWriter) -> VersionKey | None:
    """Returns what the writers before a task have left for its date, in its run or in those that it
    has waited for, if one of them has replaced the dataset."""
    inputs = Inputs(db, writer.levels).before.get(writer.name, {}).values()
    own = max(inputs, key=lambda each: each.rank, default=None)
    if own is None or own.is_skipped or own.tick != writer.layer.date:
        return None
    return own.key if read_replacer(db, own.key) is not None and has_version(db, own.key) else None


def find_hidden_base(db: Database, writer: DatedWriter, now: int) -> VersionKey | None:
    """Returns the version that a writer builds on instead of the table, which is another date's."""
    own = None if writer.layer.replaces or writer.selectors else find_own_version(db, writer)
    return own if own and find_cover(db, writer.name, writer.layer, now) else None
