"""Finds the later dates whose reload would change what a reader gets. Needs apply version 13.

Changes otherwise only outdate their own date and later ones, so repairs come to an end. This only
counts what a reader names without a pattern, and just one date has written. A circle then needs two
dates that each name the other's output.
"""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.datasets.partition_names import is_pattern
from grampus.domain.datasets.partition_selection import ABSENT, Viewpoint
from grampus.ledger.runs.dataset_rows import VersionKey
from grampus.ledger.runs.partition_rows import IN_VERSION, as_json
from grampus.storage.sqlite import Database

#: The names in ?4 that a single date after ?5 has written, but not in the workflow ?6. A name can
#: also be a folder. `only_writer` is set for a partition with no state from anywhere else.
_OF_ONE_LATER_DATE = f"""
SELECT n.value, min(p.date) FILTER (WHERE p.is_dated) AS its_date, min(p.first), iif(
    min(p.is_dated AND p.part = n.value) AND min(p.workflow) = max(p.workflow), min(p.workflow), ''
) AS only_writer
FROM json_each(?4) n CROSS JOIN dataset_partition p INDEXED BY sqlite_autoindex_dataset_partition_1
ON p.name = ?1 AND p.line = ?2 AND p.part >= n.value AND p.part < n.value || '0'
WHERE (p.part = n.value OR p.part > n.value || '/') AND p.first <= ?3 GROUP BY n.value
HAVING its_date > ?5 AND its_date = max(p.date) FILTER (WHERE p.is_dated)
AND NOT max(p.workflow = ?6) AND max(p.content > {ABSENT} AND {IN_VERSION}) ORDER BY n.value
"""


def find_later_dates(
    db: Database,
    key: VersionKey,
    selectors: Iterable[str],
    workflow: str,
    date: int,
    view: Viewpoint | None,
) -> list[tuple[str, int]]:
    """Returns selectors with their dates. `workflow`, `date` and `view` are the reader's."""
    names = as_json([each for each in selectors if not is_pattern(each)])
    rows = db.query(_OF_ONE_LATER_DATE, (*key, names, date, workflow))
    return [
        (name, later_date)
        for name, later_date, first_version, only_writer in rows
        if view is None or _gets_reload(view, only_writer, first_version)
    ]


def _gets_reload(view: Viewpoint, writer: str, first_version: int) -> bool:
    """A follower gets a later date only for a partition that has no state meant for it."""
    return writer in view.awaited and first_version > view.awaited[writer].version
