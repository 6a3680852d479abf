"""Tells a new partition that fills a gap from one that extends its table. Needs apply version 13.

A *series* consists of the folders in one parent whose names only differ in their numbers.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import msgspec

from grampus.domain.datasets.partition_names import NUMBERS_MARK
from grampus.ledger.runs.partition_rows import as_json
from grampus.storage.sqlite import Database

_POSITIONS = """
SELECT json_group_object(j.key, c.position)
FROM json_each(?2) j CROSS JOIN partition_content c ON c.id = j.value
WHERE NOT EXISTS (SELECT 1 FROM dataset_partition WHERE name = ?1 AND line = '' AND part = j.key)
"""
_LAST_POSITIONS = """
SELECT json_group_object(j.value, coalesce((
    SELECT c.position FROM partition_content c INDEXED BY partition_content_by_position
    CROSS JOIN dataset_partition p INDEXED BY dataset_partition_by_content
    ON p.content = c.id AND p.content > 0 AND p.line = '' AND p.last IS NULL
    WHERE c.name = ?1 AND c.position BETWEEN j.value AND j.value || char(0x10ffff)
    ORDER BY c.position DESC LIMIT 1
), '')) FROM json_each(?2) j
"""


def find_gaps(db: Database, name: str, new: Mapping[str, int], *, is_by_hand: bool) -> set[str]:
    """Returns the new partitions that the table has had before, or that come before one of their
    series. For a run by hand, any later name counts. `new` has the ID of each one's content."""
    positions = msgspec.json.decode(db.value(_POSITIONS, (name, as_json(new))), type=dict[str, str])
    places = [
        (part, series, folder)
        for part, position in positions.items()
        for series, folder in ([("", position)] if is_by_hand else _places_of(position))
    ]
    all_series = as_json(sorted({series for _, series, _ in places}))
    last = msgspec.json.decode(db.value(_LAST_POSITIONS, (name, all_series)), type=dict[str, str])
    late = {part for part, series, folder in places if folder < last[series][: len(folder)]}
    return late | (new.keys() - positions.keys())


def _places_of(position: str) -> Iterator[tuple[str, str]]:
    """Yields, for each level with numbers, how the positions of its series begin, and its own."""
    parent = ""
    for level in position.split("/"):
        text, _, numbers = level.partition(NUMBERS_MARK)
        if numbers:
            yield parent + text + NUMBERS_MARK, f"{parent}{level}/"
        parent += f"{level}/"
