"""Reads the sizes of a table's partitions, its missing dates, and the schedule that loads it."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from grampus.domain.access.visible import Visible
from grampus.domain.datasets.periods import text_of
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.dataset_overview.gaps import read_gaps
from grampus.ledger.dataset_overview.loader import PRESENT, Loader, find_loader
from grampus.ledger.date_states.summary import current_states
from grampus.ledger.runs.partition_rows import as_json
from grampus.ledger.runs.queries.queries import RunQueries

_SIZES = f"""
SELECT json_group_object(p.part, c.size) FROM dataset_partition p
CROSS JOIN partition_content c ON c.id = p.content WHERE {PRESENT}
"""
_OUTDATED = f"""
SELECT p.part FROM dataset_partition p WHERE {PRESENT} AND p.is_dated
AND (p.workflow, p.date) IN (SELECT value ->> 0, value ->> 1 FROM json_each(?))
"""


class Strip(NamedTuple):
    sizes: dict[str, int]
    outdated: list[str]
    missing: list[str]
    loader: Loader | None


def read_strip(queries: RunQueries, name: str, visible: Visible) -> Strip:
    """Describes the latest version, which has to be partitioned."""
    db, states = queries.database, current_states(queries).dates.items()
    with db.transaction():
        sizes = msgspec.json.decode(db.value(_SIZES, (name,)), type=dict[str, int])
        dates = [(workflow_of(each), tick) for (each, tick), x in states if x.state == "outdated"]
        outdated = db.query(_OUTDATED, (name, as_json(dates))) if dates else []
        loader = find_loader(queries, name, visible)
    gaps = read_gaps(queries, visible, name).get(name)
    if gaps and gaps.loader and visible.has(workflow_of(gaps.loader.schedule)):
        loader = gaps.loader
    missing = [text_of(gaps.unit, each) for each in gaps.periods] if gaps else []
    return Strip(sizes, [part for (part,) in outdated], missing, loader)
