"""Reads how data has flowed from date to date, for the plans of repairs."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.schedules.date_flow import DateFlow, Output
from grampus.domain.schedules.outdated import PARTITIONS, Link, Success
from grampus.ledger.links.queries import read_downstream, read_links_of
from grampus.ledger.succeeded_ticks.tick_links import names_of
from grampus.storage.sqlite import Database

_WRITES = f"""
SELECT date, workflow, '{PARTITIONS}' || name || '/' || part, iif(outdates, top, '')
FROM dataset_partition WHERE name = ? AND line = '' AND part != '' AND date IS NOT NULL
"""
#: The runs in which a repair has made a workflow, or one of its tasks, succeed again.
_REPAIRED = """
SELECT t.tick, b.workflow, d.name, t.run FROM backfill b
CROSS JOIN backfill_tick t ON t.backfill = b.id CROSS JOIN data d ON d.name = ?2 AND d.tick = t.tick
WHERE b.workflow = ?1 AND b.selected = 'outdated' AND d.stamp > b.seq
"""
_RERUNS = """
SELECT r.id, b.workflow, t.tick FROM backfill b CROSS JOIN backfill_tick t ON t.backfill = b.id
CROSS JOIN run r ON r.id = t.run
WHERE b.seq >= (SELECT seq FROM backfill WHERE id = ?) AND b.selected = 'outdated' ORDER BY r.seq
"""


def read_flow(db: Database, workflows: Iterable[str]) -> DateFlow:
    """Covers everything downstream of the workflows. It is empty if that has no partitions."""
    names = set[str]()
    for workflow in workflows:
        if workflow not in names:
            names |= read_downstream(db, workflow)
    tables = {name for name in names if name.startswith(PARTITIONS)}
    links, outputs = list[Link](), list[Output]()
    for table in tables:
        outputs += map(Output._make, db.query(_WRITES, (table.removeprefix(PARTITIONS),)))
    for workflow in names - tables if tables else ():
        links += read_links_of(db, workflow)
        for name in names_of(db, workflow):
            outputs += map(Output._make, db.query(_REPAIRED, (workflow, name)))
    return DateFlow(links, outputs)


def read_reruns(db: Database, backfill: str) -> list[tuple[str, Success]]:
    """Returns the runs that have repaired outdated dates since a backfill began, in order."""
    return [(run, (workflow, tick)) for run, workflow, tick in db.query(_RERUNS, (backfill,))]
