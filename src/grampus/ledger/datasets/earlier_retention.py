"""Finds the replaced partitions that readers need under the earlier data rules, for retention."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from grampus.domain.datasets.earlier_selection import Awaited, Viewpoint
from grampus.storage.sqlite import Database

#: The spans of the replaced states, with who wrote each, and who replaced it.
_REPLACED = """
SELECT s.first, s.last, p.workflow, coalesce(p.date, 0), w.workflow, w.tick FROM (
    SELECT first, last, min(part) AS part FROM dataset_partition
    INDEXED BY dataset_partition_by_last
    WHERE name = ?1 AND line = '' AND last IS NOT NULL AND content >= 0 GROUP BY last, first
) s CROSS JOIN dataset_partition p ON (p.name, p.line, p.part, p.first) = (?1, '', s.part, s.first)
LEFT JOIN dataset_write w ON w.name = ?1 AND w.version = s.last + 1
"""
_STARTED = """
SELECT DISTINCT v.viewpoint, u.version FROM run r CROSS JOIN partition_view v ON v.run = r.id
CROSS JOIN dataset_use u ON u.run = v.run AND u.idx = v.idx AND +u.name = v.name
WHERE r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING') AND v.name = ?
"""


def read_needed(db: Database, name: str, waiting: Iterable[Viewpoint]) -> set[int]:
    """A reader that has started keeps all that it may have selected. One that is `waiting` keeps
    what is meant for it, and has been replaced by a later date."""
    spans = {
        (msgspec.json.decode(view, type=Viewpoint).floor, version)
        for view, version in db.query(_STARTED, (name,))
    }
    views = {tuple(sorted(each.awaited.items())): each.awaited for each in waiting}.values()
    needed = set()
    for first, last, writer, date, replacer, its_date in (
        db.query(_REPLACED, (name,)) if spans or views else ()
    ):
        if any(floor <= last < version for floor, version in spans) or any(
            _is_later(awaited.get(replacer), its_date, last + 1)
            and not _is_later(awaited.get(writer), date, first)
            for awaited in views
        ):
            needed.add((first, last))
    sql = "SELECT max(version) FROM partitioned_version WHERE name = ? AND line = ''"
    return {db.value(f"{sql} AND version BETWEEN ? AND ?", (name, *span)) or 0 for span in needed}


def _is_later(awaited: Awaited | None, date: int, version: int) -> bool:
    return awaited is not None and date > awaited.date and version > awaited.version
